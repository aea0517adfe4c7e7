"""Run a program in a named network namespace.

The module's arguments are NAMESPACE RESOLV_CONF [HOSTS_LINE...] -- COMMAND...
"""

import os
import re
import signal
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NoReturn

from vswitchctl.drivers.netns import enter
from vswitchctl.drivers.syscalls import MS_BIND, MS_REC, MS_SLAVE, mount, unmount
from vswitchctl.errors import UserError

_HOSTS: Final = Path("/etc/hosts")
_RESOLV_CONF: Final = Path("/etc/resolv.conf")
_NSSWITCH: Final = Path("/etc/nsswitch.conf")
_NSCD_SOCKET: Final = Path("/var/run/nscd/socket")

_LOCAL_SOURCES: Final = ("files", "myhostname")
"""These sources of nsswitch.conf(5) ask no service of the host, unlike 'resolve' and 'mdns'."""


def become(namespace: str, command: Sequence[str], resolv_conf: str, hosts: Sequence[str]) -> NoReturn:
    """Replace this process with a program, which sees /sys and /etc as ip-netns(8) describes.

    The program also sees the lines `hosts` in /etc/hosts, and `resolv_conf` unless that text is empty.
    """
    enter(namespace)
    os.unshare(os.CLONE_NEWNS)
    mount("", "/", flags=MS_SLAVE | MS_REC)
    mount(namespace, "/sys", "sysfs")
    _cover_files(dict(_resolver_files(resolv_conf, hosts)))
    for file in Path("/etc/netns", namespace).glob("*"):
        mount(str(file), f"/etc/{file.name}", flags=MS_BIND)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which the program would inherit.
        signal.signal(number, signal.SIG_DFL)
    # env(1) reports a program that cannot be run, with the exit codes of a shell.
    os.execv("/usr/bin/env", ["env", "--", *command])  # noqa: S606


def _resolver_files(resolv_conf: str, hosts: Sequence[str]) -> Iterator[tuple[Path, bytes]]:
    """Yield the files that make the C library resolve names inside the namespace."""
    if hosts:
        own_lines = "".join(f"{line}\n" for line in hosts).encode()
        yield _HOSTS, own_lines + (_HOSTS.read_bytes() if _HOSTS.exists() else b"")
    if resolv_conf:
        yield _RESOLV_CONF, resolv_conf.encode()
        if _NSSWITCH.exists():
            yield _NSSWITCH, re.sub(rb"(?m)^\s*hosts:.*", _without_host_services, _NSSWITCH.read_bytes())
    if _NSCD_SOCKET.exists():  # nscd would answer from the host's files.
        yield _NSCD_SOCKET, b""


def _without_host_services(line: re.Match[bytes]) -> bytes:
    sources = [source for source in _LOCAL_SOURCES if source.encode() in line[0]]
    return " ".join(["hosts:", *sources, "dns"]).encode()


def _cover_files(contents: dict[Path, bytes]) -> None:
    """Mount other contents over some files. They are kept in memory until the mount namespace ends."""
    with TemporaryDirectory() as directory:
        mount("tmpfs", directory, "tmpfs")
        try:
            for file, content in contents.items():
                if not file.exists():
                    problem = f"the command may not resolve names, because the host has no {file}"
                    sys.stderr.write(f"warning: {problem}; create that file, even if it stays empty\n")
                    continue
                cover = Path(directory, file.name)
                cover.write_bytes(content)
                cover.chmod(0o644)
                mount(str(cover), str(file), flags=MS_BIND)
        finally:
            unmount(directory)


if __name__ == "__main__":
    separator = sys.argv.index("--")
    try:
        become(sys.argv[1], sys.argv[separator + 1 :], resolv_conf=sys.argv[2], hosts=sys.argv[3:separator])
    except (UserError, OSError) as error:
        sys.exit(f"error: {error}")
