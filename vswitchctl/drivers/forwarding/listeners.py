"""List the ports on which the host's own programs listen (proc_net_tcp.rst of Linux)."""

from __future__ import annotations

import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final, NamedTuple

LISTENING_STATES: Final = {"tcp": "0A", "udp": "07"}


class Listener(NamedTuple):
    protocol: str
    port: int
    is_root: bool


def find_listeners(addresses: Collection[IPv4Address | IPv6Address]) -> set[Listener]:
    """Return the TCP and UDP sockets that receive the packets for one of these addresses."""
    listeners = set()
    for protocol in LISTENING_STATES:
        for file in (protocol, f"{protocol}6"):
            for address, listener in _read(protocol, file):
                if address.is_unspecified or address in addresses:
                    listeners.add(listener)
    return listeners


def _read(protocol: str, file: str) -> Iterator[tuple[IPv4Address | IPv6Address, Listener]]:
    with suppress(FileNotFoundError), Path("/proc/thread-self/net", file).open() as lines:
        for columns in map(str.split, lines):
            if columns[3] == LISTENING_STATES[protocol]:
                text, _, port = columns[1].partition(":")
                words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
                address = ip_address(struct.pack(f"={len(words)}I", *words))
                mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
                yield mapped or address, Listener(protocol, int(port, 16), columns[7] == "0")
