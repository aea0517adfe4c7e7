"""Install flows in one atomic OpenFlow bundle, or in a series of bundles if the bridge is empty.

For speed, flow-mod messages of equal size are encoded together from one template. This is about three times
as fast as packing each message with `struct`.
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import chain, islice
from struct import pack, unpack_from
from sys import byteorder
from typing import NamedTuple

from os_ken.ofproto import ofproto_v1_4

from vswitchctl.drivers.openflow.channel import Channel, Reply
from vswitchctl.drivers.openflow.observed import FlowFailure
from vswitchctl.drivers.openflow.wire import (
    ATOMIC_ORDERED,
    BUFFER_BYTES,
    HEADER,
    VERSION,
    Bundle,
    MessageType,
    barrier,
    bundle_control,
)
from vswitchctl.errors import ApplyError
from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue
from vswitchctl.pipeline.cookies import MAGIC, MASK
from vswitchctl.runtime.memo import function_cache

# The OpenFlow commands that add and delete a flow (ofp_flow_mod_command). To change a flow, the driver
# overwrites it with an add command. The modify command is unsuitable, because it keeps the old counters and
# cookie.
_ADD = 0
_DELETE_STRICT = 4

_ANY = b"\xff" * 12
"""The encoded values OFP_NO_BUFFER, OFPP_ANY and OFPG_ANY, which every flow-mod contains."""

_MATCH_OFFSET = 48
"""The offset of the match from the start of a flow-mod message (OpenFlow 1.4.1 section 7.3.4.1)."""

_BUNDLE_HEADER_BYTES = 16
"""The size of the ofp_bundle_add_msg header before a bundled message (OpenFlow 1.4.1 section 7.3.9.6)."""

MAX_MESSAGE_BYTES = 0xFFFF
"""The maximum size of an OpenFlow message, whose length field has 16 bits."""

_MAX_SMALL_BATCH = 16
"""Up to this many flow-mods are encoded one at a time. Larger batches are encoded in bulk."""

Mod = tuple[FlowKey, FlowValue | None]
"""A change to one flow: (key, value) adds the flow, and (key, None) deletes it.

The key encodes the table, priority and match. The value encodes the rest of the flow.
"""

_XID_OFFSET = 4
"""The offset of the transaction ID (xid) in the header of every OpenFlow message."""

Shape = tuple[bool, int, int]
"""The key for grouping flow-mods by operation and size, so that each group can be encoded in bulk.

The tuple contains:

- whether the flow-mod is a deletion
- the number of bytes for the table, priority and match
- the number of bytes for the rest of the flow
"""


def sort_by_shape(mods: Iterable[Mod]) -> list[Mod]:
    """Sort flow-mods by size, so that they can be encoded in bulk. Additions come before deletions."""
    shapes: defaultdict[Shape, list[Mod]] = defaultdict(list)
    for mod in mods:
        key, value = mod
        # This is `_shape(mod)`, inlined because the loop runs for every flow.
        shapes[value is None, len(key), 0 if value is None else len(value)].append(mod)
    return [*shapes[shape] for shape in sorted(shapes)]


def _shape(mod: Mod) -> Shape:
    key, value = mod
    return (value is None, len(key), 0 if value is None else len(value))


def _runs(mods: Sequence[Mod]) -> Iterator[tuple[Shape, int, int]]:
    """Group flow-mods by operation (add or delete) and size.

    The list must already be sorted with `sort_by_shape`. Yield a tuple (sort key, start index, end index) for
    each group.
    """
    start = 0
    while start < len(mods):
        shape = _shape(mods[start])
        end = bisect_right(mods, shape, start, key=_shape)
        yield shape, start, end
        start = end


def message_length(mod: Mod) -> int:
    """Return the size in bytes of a flow-mod inside a bundle.

    A message above `MAX_MESSAGE_BYTES` cannot be sent.
    """
    return _length(_shape(mod))


def _length(shape: Shape) -> int:
    _, key_length, value_length = shape
    return _template_for(key_length, value_length).size + _BUNDLE_HEADER_BYTES


def flow_mods(mods: Sequence[Mod], xid: int, bundle: int | None) -> Iterator[bytearray]:
    """Encode flow-mod messages, and yield them as byte buffers.

    `mods` must already be sorted with `sort_by_shape`. The messages get consecutive transaction IDs, starting
    at `xid`. If a bundle ID is given, the messages are added to that OpenFlow bundle.
    """
    for (_, key_length, value_length), begin, end in _runs(mods):
        template = _template_for(key_length, value_length)
        batch_size = max(1, BUFFER_BYTES // template.size)
        for start in range(begin, end, batch_size):
            part = mods[start : min(start + batch_size, end)]
            yield template.pack(part, xid, bundle)
            xid += len(part)


class _Span(NamedTuple):
    """A range of bytes to copy from offset `start` of a flow to offset `to` of a flow-mod message."""

    to: int
    start: int
    length: int


class _FlowModTemplate:
    """A template for encoding many flow-mod messages of the same size.

    Pass `value_length=0` to build delete messages. These messages filter by vswitchctl's cookie prefix, so
    they cannot delete the flows of other programs.
    """

    def __init__(self, key_length: int, value_length: int) -> None:
        fields_length = key_length - 3  # The table and the priority precede the match fields in a key.
        # The cookie, the timeouts and the flags precede the instructions in a value.
        instructions_length = max(0, value_length - 14)
        # The match has a header of 4 bytes, and is padded to a multiple of 8 bytes.
        match_length = 4 + fields_length
        instructions_at = _MATCH_OFFSET + (match_length + 7) // 8 * 8
        self.size = instructions_at + instructions_length
        self._adds = value_length > 0
        self._key_spans = (
            _Span(to=24, start=0, length=1),  # The table.
            _Span(to=30, start=1, length=2),  # The priority.
            _Span(to=_MATCH_OFFSET + 4, start=3, length=fields_length),
        )
        self._value_spans = (
            _Span(to=8, start=0, length=8),  # The cookie.
            _Span(to=26, start=8, length=4),  # The idle and hard timeouts.
            _Span(to=44, start=12, length=2),  # The flags.
            _Span(to=instructions_at, start=14, length=instructions_length),
        )
        self._blank = self._build_blank(match_length)

    def _build_blank(self, match_length: int) -> bytes:
        """Return a message with only the fields that are the same for all flows of this template."""
        blank = bytearray(self.size)
        blank[25] = _ADD if self._adds else _DELETE_STRICT  # The command.
        blank[32:44] = _ANY  # The buffer, the output port and the output group.
        blank[_MATCH_OFFSET : _MATCH_OFFSET + 4] = pack(">HH", ofproto_v1_4.OFPMT_OXM, match_length)
        if not self._adds:
            blank[8:24] = pack(">QQ", MAGIC, MASK)  # The cookie and its mask.
        # A longer message is never sent, and its length would not fit into the header.
        if self.size <= MAX_MESSAGE_BYTES:
            blank[:_XID_OFFSET] = pack(">BBH", VERSION, MessageType.FLOW_MOD, self.size)
        return bytes(blank)

    def _bundle_header(self, bundle: int) -> bytes:
        """Return the header that adds one flow-mod to a bundle. Its xid is filled in later."""
        length = self.size + _BUNDLE_HEADER_BYTES
        return pack(">BBH4xI2xH", VERSION, MessageType.BUNDLE_ADD_MESSAGE, length, bundle, ATOMIC_ORDERED)

    def pack(self, mods: Sequence[Mod], xid: int, bundle: int | None) -> bytearray:
        """Encode flow-mods into one buffer, with consecutive transaction IDs that start at `xid`."""
        head = b"" if bundle is None else self._bundle_header(bundle)
        keys = b"".join([key for key, _ in mods])
        values = b"".join([value for _, value in mods if value])
        # Each source has the data of all flows in a row, with the spans to copy from each flow.
        sources: list[tuple[bytes, tuple[_Span, ...]]] = [(keys, self._key_spans)]
        if self._adds:
            sources.append((values, self._value_spans))
        xids = _encode_xids(xid, len(mods))
        xid_span = _Span(to=_XID_OFFSET, start=0, length=4)
        if head:  # The header of the bundle message, which precedes the flow-mod, repeats the xid.
            sources.append((xids, (xid_span._replace(to=_XID_OFFSET - _BUNDLE_HEADER_BYTES),)))
        sources.append((xids, (xid_span,)))
        buffer = bytearray((head + self._blank) * len(mods))
        fill = _fill_each if len(mods) <= _MAX_SMALL_BATCH else _fill_columns
        for source, spans in sources:
            for to, start, length in spans:
                # A span counts from the start of the flow-mod, so a negative offset lies in `head`.
                fill(buffer, source, len(mods), _Span(to + len(head), start, length))
        return buffer


def _encode_xids(first: int, count: int) -> bytes:
    numbers = array("I", range(first, first + count))
    if byteorder == "little":
        numbers.byteswap()
    return numbers.tobytes()


def _fill_columns(buffer: bytearray, source: bytes, count: int, span: _Span) -> None:
    """Copy the span into each of the `count` messages, with one strided assignment for each byte."""
    size = len(buffer) // count
    step = len(source) // count
    for offset in range(span.length):
        buffer[span.to + offset :: size] = source[span.start + offset :: step]


def _fill_each(buffer: bytearray, source: bytes, count: int, span: _Span) -> None:
    """Copy the span into each of the `count` messages, with one assignment for each message."""
    size = len(buffer) // count
    step = len(source) // count
    for number in range(count):
        to = number * size + span.to
        start = number * step + span.start
        buffer[to : to + span.length] = source[start : start + span.length]


@function_cache(maxsize=4096)
def _template_for(key_length: int, value_length: int) -> _FlowModTemplate:
    return _FlowModTemplate(key_length, value_length)


FLOWS_PER_BUNDLE = 500
"""The number of flows per OpenFlow bundle when flows are installed in an empty bridge.

With small bundles, the switch can process one bundle while the driver sends the next. Bundles of 4,000 flows
are 10% slower.
"""

_XIDS_PER_BUNDLE = FLOWS_PER_BUNDLE + 2
"""A bundle needs a transaction ID for its open request, for each flow, and for its commit request."""

SORT_BATCH_SIZE = 8 * FLOWS_PER_BUNDLE
"""The number of flows that are sorted by size at a time. Sorting speeds up their encoding."""

MAX_BUNDLE_ATTEMPTS = 5
"""The maximum number of attempts to commit an OpenFlow bundle.

Each retry leaves out the flows that the switch rejected. If the last attempt fails too, the driver sends the
remaining flows without a bundle.
"""

Refused = dict[int, str]
"""A mapping from the index of a refused flow-mod to the switch's error message."""


_TOO_LONG = "the flow does not fit into an OpenFlow message, which is limited to 64 kB"


def program(
    channel: Channel,
    add: FlowTable,
    remove: Collection[FlowKey],
    timeout: float,
    progress: Callable[[int], None],
    blank: bool = False,
) -> list[FlowFailure]:
    """Add and delete flows on a bridge, and return the flows that the switch refused.

    If the bridge has no flows yet, pass `blank=True` to use a faster method.

    Raises Unreachable if the session is lost, and ApplyError if the switch refuses an entire bundle.
    """
    mods: Iterable[Mod] = chain(add.items(), ((key, None) for key in remove))
    failures: list[FlowFailure] = []
    if blank:
        fill = _InitialFill(channel, mods, len(add) + len(remove))
        failures = fill.run(timeout, progress)
        mods = fill.held_back
    sendable, too_long = _split_sendable(mods)
    failures += too_long + _commit_with_retries(channel, sendable, timeout)
    progress(len(sendable) + len(too_long))
    return failures


def _split_sendable(unsorted: Iterable[Mod]) -> tuple[list[Mod], list[FlowFailure]]:
    """Separate the flows that fit into an OpenFlow message from the flows that are too long.

    Return two lists: the flow-mods that fit, sorted by size, and an error for each oversized flow.
    """
    mods = sort_by_shape(unsorted)
    if all(_length(shape) <= MAX_MESSAGE_BYTES for shape, _, _ in _runs(mods)):
        return mods, []
    failures = [FlowFailure(mod[0], _TOO_LONG) for mod in mods if message_length(mod) > MAX_MESSAGE_BYTES]
    return [mod for mod in mods if message_length(mod) <= MAX_MESSAGE_BYTES], failures


class _InitialFill:
    """Installs flows in an empty bridge quickly, using several OpenFlow bundles.

    A partly programmed bridge could lack a deny rule, so it must not forward packets. Every packet starts in
    table 0 (OpenFlow 1.4.1 section 5.1). The flows of table 0 are therefore collected in `held_back`, for the
    caller to install at the end.
    """

    def __init__(self, channel: Channel, mods: Iterable[Mod], count: int) -> None:
        self.held_back: list[Mod] = []
        self._channel = channel
        self._unsent = self._defer_table_zero(mods) if count > FLOWS_PER_BUNDLE else iter(mods)
        self._xids = channel.reserve((count // FLOWS_PER_BUNDLE + 1) * _XIDS_PER_BUNDLE + 1)
        # The keys and the values of each bundle that has been sent, for a retry.
        self._sent_bundles: list[tuple[Sequence[FlowKey], Sequence[FlowValue | None]]] = []
        self._failures: list[FlowFailure] = []

    def _defer_table_zero(self, mods: Iterable[Mod]) -> Iterator[Mod]:
        for mod in mods:
            key, _ = mod
            if key[0] == 0:  # The first byte of a key is the table number.
                self.held_back.append(mod)
            else:
                yield mod

    def run(self, timeout: float, progress: Callable[[int], None]) -> list[FlowFailure]:
        """Install the flows in a series of OpenFlow bundles, and return the flows that were refused.

        Any bundle that fails is retried at the end.
        """
        self._channel.send(self._stream())
        progress(len(self._failures))
        for number in sorted(self._await_bundles(timeout, progress)):
            keys, values = self._sent_bundles[number]
            mods = list(zip(keys, values, strict=True))
            self._failures += _commit_with_retries(self._channel, mods, timeout)
            progress(len(mods))
        return self._failures

    def _await_bundles(self, timeout: float, progress: Callable[[int], None]) -> set[int]:
        """Report each committed bundle to `progress`, and return the numbers of the bundles that failed."""
        failed: set[int] = set()
        for reply in self._channel.replies(self._xids[-1], timeout):
            number, position = divmod(reply.xid - self._xids.start, _XIDS_PER_BUNDLE)
            answers_commit = position == _XIDS_PER_BUNDLE - 1
            if reply.kind == MessageType.ERROR and number < len(self._sent_bundles):
                failed.add(number)
            elif reply.kind == MessageType.BUNDLE_CONTROL and answers_commit and number not in failed:
                keys, _ = self._sent_bundles[number]
                progress(len(keys))
        return failed

    def _stream(self) -> Iterator[bytes | bytearray]:
        """Yield each OpenFlow bundle as bytes. After the last bundle, yield a barrier request."""
        while batch := list(islice(self._unsent, SORT_BATCH_SIZE)):
            mods, too_long = _split_sendable(batch)
            self._failures += too_long
            for start in range(0, len(mods), FLOWS_PER_BUNDLE):
                yield self._messages(mods[start : start + FLOWS_PER_BUNDLE])
        yield barrier(self._xids[-1])

    def _messages(self, mods: Sequence[Mod]) -> bytes:
        """Encode the next bundle as an open request, the flow-mods and a commit request."""
        xid = self._xids[len(self._sent_bundles) * _XIDS_PER_BUNDLE]
        self._sent_bundles.append(([key for key, _ in mods], [value for _, value in mods]))
        bundle = xid  # The xid of the open request also serves as the bundle's ID.
        open_request = bundle_control(xid, bundle, Bundle.OPEN_REQUEST)
        commit_request = bundle_control(xid + FLOWS_PER_BUNDLE + 1, bundle, Bundle.COMMIT_REQUEST)
        return b"".join((open_request, *flow_mods(mods, xid + 1, bundle), commit_request))


class _BundleXids(NamedTuple):
    """The transaction IDs of one bundle. That of the open request also serves as the bundle's ID."""

    open_request: int
    first_flow: int
    final_request: int
    barrier: int


def _reserve_bundle_xids(channel: Channel, flow_count: int) -> _BundleXids:
    xids = channel.reserve(flow_count + 3)
    return _BundleXids(open_request=xids[0], first_flow=xids[1], final_request=xids[-2], barrier=xids[-1])


def _list_failures(mods: Sequence[Mod], refused: Refused) -> list[FlowFailure]:
    failures = []
    for position, reason in sorted(refused.items()):
        key, _ = mods[position]
        failures.append(FlowFailure(key, reason))
    return failures


def _commit_with_retries(channel: Channel, mods: Sequence[Mod], timeout: float) -> list[FlowFailure]:
    failures: list[FlowFailure] = []
    for _ in range(MAX_BUNDLE_ATTEMPTS):
        if not mods:
            return failures
        refused, committed = _try_bundle(channel, mods, timeout)
        failures += _list_failures(mods, refused)
        if committed:
            return failures
        mods = [mod for position, mod in enumerate(mods) if position not in refused]
    refused = _send_unbundled(channel, mods, timeout)
    return failures + _list_failures(mods, refused)


def rehearse(channel: Channel, flows: FlowTable, timeout: float) -> list[FlowFailure]:
    """Do a dry run of installing the flows, and return the flows that the switch refuses.

    The flows are sent in OpenFlow bundles that are never committed. Raises Unreachable if the session is
    lost, and ApplyError if the switch does not support bundles.
    """
    mods = sort_by_shape([mod for mod in flows.items() if message_length(mod) <= MAX_MESSAGE_BYTES])
    refused: list[FlowFailure] = []
    for start in range(0, len(mods), FLOWS_PER_BUNDLE):
        part = mods[start : start + FLOWS_PER_BUNDLE]
        xids = _reserve_bundle_xids(channel, len(part))
        bundle = xids.open_request
        channel.send([bundle_control(xids.open_request, bundle, Bundle.OPEN_REQUEST)])
        channel.send(flow_mods(part, xids.first_flow, bundle))
        discard_request = bundle_control(xids.final_request, bundle, Bundle.DISCARD_REQUEST)
        channel.send([discard_request + barrier(xids.barrier)])
        replies = channel.replies(xids.barrier, timeout)
        refused += _list_failures(part, _collect_errors(channel, xids.first_flow, len(part), replies))
    return refused


def _try_bundle(channel: Channel, mods: Sequence[Mod], timeout: float) -> tuple[Refused, bool]:
    """Send one OpenFlow bundle. Return the refused flows and whether the commit succeeded.

    The function reads replies only at the end, because a busy switch is slow to reply. A small bundle is sent
    in a single write to avoid thread switches.
    """
    xids = _reserve_bundle_xids(channel, len(mods))
    bundle = xids.open_request
    commit_xid = xids.final_request
    stream: Iterator[bytes | bytearray] = chain(
        [bundle_control(xids.open_request, bundle, Bundle.OPEN_REQUEST)],
        flow_mods(mods, xids.first_flow, bundle),
        [bundle_control(commit_xid, bundle, Bundle.COMMIT_REQUEST) + barrier(xids.barrier)],
    )
    channel.send([b"".join(stream)] if len(mods) <= FLOWS_PER_BUNDLE else stream)
    replies = list(channel.replies(xids.barrier, timeout))
    committed = any(reply.kind == MessageType.BUNDLE_CONTROL and reply.xid == commit_xid for reply in replies)
    return _collect_errors(channel, xids.first_flow, len(mods), iter(replies)), committed


def _send_unbundled(channel: Channel, mods: Sequence[Mod], timeout: float) -> Refused:
    """Send flow-mods without a bundle, so that the switch accepts or refuses each flow separately."""
    if not mods:
        return {}
    xids = channel.reserve(len(mods) + 1)
    channel.send(flow_mods(mods, xids[0], None))
    channel.send([barrier(xids[-1])])
    return _collect_errors(channel, xids[0], len(mods), channel.replies(xids[-1], timeout))


def _collect_errors(channel: Channel, first: int, count: int, replies: Iterator[Reply]) -> Refused:
    """Map the index of each refused flow-mod to the switch's error message.

    Raises ApplyError if the switch refused the bundle without refusing any particular flow.
    """
    refused: Refused = {}
    bundle_error = ""
    for reply in replies:
        if reply.kind == MessageType.ERROR:
            if 0 <= reply.xid - first < count:
                refused[reply.xid - first] = error_text(reply.data)
            else:
                bundle_error = error_text(reply.data)
    if bundle_error and not refused:
        raise ApplyError(f"bridge '{channel.bridge}' refused an OpenFlow bundle: {bundle_error}")
    return refused


def error_text(data: bytes) -> str:
    """Format an OFPT_ERROR message with OpenFlow's names, such as 'OFPET_BAD_ACTION OFPBAC_BAD_OUT_PORT'."""
    if len(data) < HEADER.size + 4:
        return "the switch sent a truncated error message"
    kind, code = unpack_from(">HH", data, HEADER.size)
    if kind == ofproto_v1_4.OFPET_EXPERIMENTER:
        return f"Open vSwitch extension error {code} (see ovs-vswitchd.log for details)"
    return f"{ofproto_v1_4.ofp_error_type_to_str(kind)} {ofproto_v1_4.ofp_error_code_to_str(kind, code)}"
