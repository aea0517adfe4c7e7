"""Namespaces that the topology does not declare, behind a Linux bridge or an uplink."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.commands import inside, run
from tests.support.scenarios.acl import ANSWERED


@contextmanager
def outsider(name: str, device: str, address: str, master: str | None = None) -> Iterator[None]:
    """A machine of somebody else's: a namespace whose other end is `device` on this host."""
    run("ip", "netns", "add", name)
    try:
        run("ip", "link", "add", device, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", device, "up", *(["master", master] if master else []))
        inside("ethtool", "-K", "eth0", "tx", "off", namespace=name)
        inside("ip", "addr", "add", address, "dev", "eth0", namespace=name)
        inside("ip", "link", "set", "eth0", "up", namespace=name)
        yield
    finally:
        run("ip", "link", "del", device, check=False)
        run("ip", "netns", "del", name)


def reaches(namespace: str, address: str, patience: float = ANSWERED, interval: float = 0.2) -> bool:
    """By one packet of two: the first may be lost while the other end is not known."""
    ping = ("ping", "-c", "1", "-i", str(interval), "-w", f"{patience:.0f}", address)  # to the first answer
    return re.search(r"icmp_seq=[12] ttl", inside(*ping, namespace=namespace, check=False)) is not None
