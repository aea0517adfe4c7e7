"""Runs real DHCP and DNS clients in a namespace."""

import re
from pathlib import Path

from tests.support.commands import run


def script(directory: Path) -> tuple[Path, Path]:
    """What clients call with a lease in its environment, and the file where it writes that down."""
    program, said = directory / "lease", directory / "said"
    program.write_text(f'#!/bin/sh\n{{ echo "event=$1$reason"; env; }} >>{said}\n')
    program.chmod(0o755)
    said.touch()
    return program, said


def leased(namespace: str, directory: Path) -> dict[str, str]:
    program, said = script(directory)
    options = ("-n", "-q", "-t", "60", "-T", "1", "-O", "mtu", "-O", "search", "-O", "staticroutes")
    run("ip", "netns", "exec", namespace, "busybox", "udhcpc", "-i", "eth0", *options, "-s", str(program))
    return dict(re.findall(r"^(\w+)=(.*)$", said.read_text().partition("event=bound")[2], re.M))


def answer(namespace: str, name: str, server: str) -> str:
    return run("ip", "netns", "exec", namespace, "busybox", "nslookup", name, server, check=False)
