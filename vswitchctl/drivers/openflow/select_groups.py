"""Read and change the groups of vswitchctl through a short connection that speaks OpenFlow 1.5.

Only that version can name the hash of a select group, and a connection cannot mix versions. The session of a
bridge stays with OpenFlow 1.4, in which the flows are encoded.

The parsers check every length field, because the switch is not trusted.
"""

import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from struct import Struct, pack
from typing import Any, Final

from os_ken.ofproto import ofproto_v1_5 as ofp

from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT
from vswitchctl.drivers.openflow.observed import MalformedReplyError, records
from vswitchctl.drivers.openflow.os_ken_overrides import BufferedUnixSocket
from vswitchctl.drivers.openflow.program import error_text
from vswitchctl.drivers.openflow.session import Transports
from vswitchctl.drivers.openflow.wire import GROUP_MOD_XIDS, HEADER
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.model.group import OUR_GROUPS, GroupTable, GroupValue

MAX_REPLY_BYTES: Final = 16 * 2**20
"""The switch may send this much on one connection, which is enough for 100,000 groups with two buckets."""

_DESCRIPTION = Struct(">HBxIH6x")
"""The length, type, ID and length of the buckets in ofp_group_desc (OpenFlow 1.5.1 section 7.3.5.10)."""

_VALUE = Struct(">B5xH6x")
"""The type and the length of the buckets, with which a `GroupValue` begins."""

_MULTIPART = Struct(">HH4x")
_LAST_XID: Final = 1
_OPENFLOW_15: Final = ofp.OFP_VERSION


@dataclass(frozen=True, slots=True)
class ObservedGroups:
    """The groups of a bridge: those with an ID of vswitchctl, and the number of all others."""

    owned: GroupTable = field(default_factory=dict)
    foreign: int = 0


class GroupConnection:
    """An OpenFlow 1.5 connection to one bridge. Its methods raise OSError and MalformedReplyError."""

    def __init__(self, bridge: str, sock: Any) -> None:
        self._bridge = bridge
        self._sock = sock
        self._deadline = time.monotonic() + REPLY_TIMEOUT
        self._remaining_bytes = MAX_REPLY_BYTES

    def greet(self) -> None:
        """Agree on the version. Raises ApplyError if the bridge does not allow it."""
        self._sock.sendall(_message(ofp.OFPT_HELLO, 0))
        hello = self._receive()
        if hello[0] < _OPENFLOW_15:
            raise ApplyError(
                "the bridge does not allow OpenFlow 1.5, so its paths of equal cost cannot share the load",
                f"add OpenFlow15 to the column 'protocols' of bridge '{self._bridge}'",
            )

    def read(self) -> dict[int, GroupValue]:
        """Return the groups that have an ID of vswitchctl."""
        request = _MULTIPART.pack(ofp.OFPMP_GROUP_DESC, 0) + pack(">I4x", ofp.OFPG_ALL)
        groups: dict[int, GroupValue] = {}
        for kind, _, reply in self._exchange(_message(ofp.OFPT_MULTIPART_REQUEST, 0, request)):
            if kind == ofp.OFPT_ERROR:
                raise ApplyError(f"bridge '{self._bridge}' refused to list its groups: {error_text(reply)}")
            if kind == ofp.OFPT_MULTIPART_REPLY:
                groups.update(_parse_groups(reply[HEADER.size + _MULTIPART.size :]))
        return groups

    def write(self, put: GroupTable, present: Collection[int], remove: Collection[int]) -> dict[int, str]:
        """Add, modify and delete groups, and return the error for each group that the switch refused."""
        number_by_xid: Mapping[int, int] = dict(zip(GROUP_MOD_XIDS, [*put, *remove], strict=False))
        messages = []
        for xid, number in number_by_xid.items():
            if number in put:
                command = ofp.OFPGC_MODIFY if number in present else ofp.OFPGC_ADD
                messages.append(_group_mod(xid, command, number, put[number]))
            else:
                messages.append(_group_mod(xid, ofp.OFPGC_DELETE, number, bytes(_VALUE.size)))
        refused = {}
        for kind, xid, reply in self._exchange(b"".join(messages)):
            if kind == ofp.OFPT_ERROR and xid in number_by_xid:
                refused[number_by_xid[xid]] = error_text(reply)
        return refused

    def _exchange(self, requests: bytes) -> Iterator[tuple[int, int, bytes]]:
        """Send requests, and yield the type, the xid and the bytes of each reply."""
        self._sock.sendall(requests + _message(ofp.OFPT_BARRIER_REQUEST, _LAST_XID))
        while True:
            reply = self._receive()
            _version, kind, _length, xid = HEADER.unpack_from(reply)
            if kind == ofp.OFPT_BARRIER_REPLY:
                return
            yield kind, xid, reply

    def _receive(self) -> bytes:
        header = self._read_bytes(HEADER.size)
        _version, _kind, length, _xid = HEADER.unpack(header)
        self._remaining_bytes -= length
        if length < HEADER.size or self._remaining_bytes < 0:
            raise MalformedReplyError("a message is too short, or the reply is too long")
        return header + self._read_bytes(length - HEADER.size)

    def _read_bytes(self, count: int) -> bytes:
        data = bytearray()
        while len(data) < count:
            time_left = self._deadline - time.monotonic()
            if time_left <= 0:
                raise TimeoutError("timed out")
            self._sock.settimeout(time_left)
            part = self._sock.recv(count - len(data))
            if not part:
                raise ConnectionResetError("the switch closed the connection")
            data += part
        return bytes(data)


@contextmanager
def group_connection(transports: Transports, bridge: str) -> Iterator[GroupConnection]:
    """Connect to a bridge for the duration of the `with` block. Raises Unreachable or ApplyError."""
    try:
        with closing(transports.connect(bridge)) as sock:
            # The timeout of a buffered socket does not apply to receiving.
            plain = sock.unbuffered if isinstance(sock, BufferedUnixSocket) else sock
            connection = GroupConnection(bridge, plain)
            connection.greet()
            yield connection
    except (OSError, MalformedReplyError) as error:
        raise Unreachable(f"cannot read or change the groups of bridge '{bridge}': {error}") from error


def _message(kind: int, xid: int, body: bytes = b"") -> bytes:
    return HEADER.pack(_OPENFLOW_15, kind, HEADER.size + len(body), xid) + body


def _group_mod(xid: int, command: int, number: int, value: GroupValue) -> bytes:
    """Encode an ofp_group_mod (OpenFlow 1.5.1 section 7.3.4.3)."""
    kind, buckets_length = _VALUE.unpack_from(value)
    head = pack(">HBxIH2xI", command, kind, number, buckets_length, ofp.OFPG_BUCKET_ALL)
    return _message(ofp.OFPT_GROUP_MOD, xid, head + value[_VALUE.size :])


def _parse_groups(body: bytes) -> Iterator[tuple[int, GroupValue]]:
    for start, end, header in records(body, _DESCRIPTION, "ofp_group_desc"):
        _length, kind, number, buckets_length = header
        if number in OUR_GROUPS:
            yield number, _VALUE.pack(kind, buckets_length) + body[start + _DESCRIPTION.size : end]
