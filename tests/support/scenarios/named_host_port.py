"""Let the daemon find the port of a shared NIC in the host's network configuration."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run

_DIRECTORY = Path("/usr/lib/systemd/network")


@contextmanager
def named_host_port(port: str = "eth0-host") -> Iterator[None]:
    """Add a file for systemd-networkd, which exists only in the mount namespace of the tests."""
    run("mount", "-t", "tmpfs", "tmpfs", str(_DIRECTORY))
    try:
        (_DIRECTORY / "50-shared.network").write_text(f"[Match]\nName={port}\n[Network]\nDHCP=ipv4\n")
        yield
    finally:
        run("umount", str(_DIRECTORY))
