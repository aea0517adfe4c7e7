"""List the ports on which the host's own programs listen (proc_net_tcp.rst of Linux)."""

import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final, NamedTuple

LISTENING_STATES: Final = {"tcp": "0A", "udp": "07"}
"""The kernel's states TCP_LISTEN and TCP_CLOSE in hexadecimal. An unconnected UDP socket has the latter."""

_LOCAL_ADDRESS_COLUMN: Final = 1
_STATE_COLUMN: Final = 3
_UID_COLUMN: Final = 7


class Listener(NamedTuple):
    protocol: str
    port: int
    is_root: bool
    version: int = 4


def find_listeners(addresses: Collection[IPv4Address | IPv6Address], version: int = 4) -> set[Listener]:
    """Return the TCP and UDP sockets that receive the packets for one of these addresses.

    A socket on `::` may also receive IPv4, which the kernel does not show.
    """
    listeners = set()
    for protocol in LISTENING_STATES:
        for file in (protocol, f"{protocol}6"):
            for address, listener in _read(protocol, file):
                takes_any = address.is_unspecified and address.version in (version, 6)
                if takes_any or address in addresses:
                    listeners.add(listener._replace(version=version))
    return listeners


def _read(protocol: str, file: str) -> Iterator[tuple[IPv4Address | IPv6Address, Listener]]:
    """Yield the listening sockets of a file.

    On a little-endian host, the line of root's TCP socket on 127.0.0.1:53 begins like this:

    sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid
     0: 0100007F:0035 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0
    """
    with suppress(FileNotFoundError), Path("/proc/thread-self/net", file).open() as lines:
        for columns in map(str.split, lines):
            if columns[_STATE_COLUMN] != LISTENING_STATES[protocol]:
                continue
            hex_address, _, hex_port = columns[_LOCAL_ADDRESS_COLUMN].partition(":")
            is_root = columns[_UID_COLUMN] == "0"
            yield _parse_address(hex_address), Listener(protocol, int(hex_port, 16), is_root)


def _parse_address(text: str) -> IPv4Address | IPv6Address:
    """Parse an address, which the kernel prints as 32-bit numbers that it reads in the host's byte order."""
    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    address = ip_address(struct.pack(f"={len(words)}I", *words))
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address
