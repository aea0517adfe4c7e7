"""Agree on an OpenFlow version by exchanging OFPT_HELLO (OpenFlow 1.5.1 sections 6.3.3 and 7.5.1)."""

import socket
from collections.abc import Collection
from struct import Struct
from typing import Final, get_args

from vswitchctl.model.document.controllers import OpenFlowVersion

VERSION_NAMES: Final[dict[int, str]] = dict(enumerate(get_args(OpenFlowVersion), start=1))
"""The name of each version, by its number in the header of a message."""

_HEADER: Final = Struct("!BBHI")
_BITMAP_ELEMENT: Final = Struct("!HHI")
_OFPT_HELLO: Final = 0
_OFPHET_VERSIONBITMAP: Final = 1


def encode_hello(versions: Collection[int]) -> bytes:
    """Offer the versions. Like Open vSwitch, omit the bitmap if the header alone says the same."""
    highest = max(versions)
    body = b""
    if len(versions) < highest:
        bitmap = sum(1 << version for version in versions)
        body = _BITMAP_ELEMENT.pack(_OFPHET_VERSIONBITMAP, _BITMAP_ELEMENT.size, bitmap)
    return _HEADER.pack(highest, _OFPT_HELLO, _HEADER.size + len(body), 0) + body


def read_hello(peer: socket.socket) -> set[int]:
    """Return the known versions that a peer offers, and read no further message. Raises OSError."""
    highest, kind, length, _xid = _HEADER.unpack(_read(peer, _HEADER.size))
    if kind != _OFPT_HELLO or length < _HEADER.size:
        raise ConnectionError("its first message is not an OpenFlow hello")
    body = _read(peer, length - _HEADER.size)
    while len(body) >= _BITMAP_ELEMENT.size:
        element, size, bitmap = _BITMAP_ELEMENT.unpack_from(body)
        if element == _OFPHET_VERSIONBITMAP:
            return {version for version in VERSION_NAMES if bitmap & (1 << version)}
        padded_size = max(8, (size + 7) // 8 * 8)
        body = body[padded_size:]
    return {number for number in VERSION_NAMES if number <= highest}


def _read(peer: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        chunk = peer.recv(size - len(data))
        if not chunk:
            raise ConnectionError("the connection was closed before the OpenFlow hello")
        data += chunk
    return data
