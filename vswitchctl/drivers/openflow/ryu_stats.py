"""Read a bridge in the JSON shapes that Ryu's ofctl_rest has for OpenFlow 1.3.

os-ken's `ofctl` modules produce the shapes. Most replies of the daemon's OpenFlow 1.4 sessions have the
layout of version 1.3, except that ports and queues keep some fields in properties (OpenFlow 1.4.1 appendix
B.14.1).
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from struct import Struct
from types import SimpleNamespace
from typing import Any, NamedTuple

from os_ken.lib import ofctl_v1_3, ofctl_v1_4
from os_ken.lib.ofctl_utils import str_to_int
from os_ken.ofproto import ofproto_v1_3 as ofp
from os_ken.ofproto import ofproto_v1_3_parser as parser
from os_ken.ofproto import ofproto_v1_4, ofproto_v1_4_parser

from vswitchctl.drivers.openflow.channel import REPLY_TIMEOUT, Channel
from vswitchctl.drivers.openflow.dump_portions import (
    Portion,
    count_flows,
    portions,
    request_portions,
    split_tables,
)
from vswitchctl.drivers.openflow.groups import Bucket, read_groups
from vswitchctl.drivers.openflow.observed import MalformedReplyError, records
from vswitchctl.drivers.openflow.program import error_text
from vswitchctl.drivers.openflow.session import PROTOCOL_ERRORS
from vswitchctl.drivers.openflow.wire import VERSION, MessageType, message
from vswitchctl.errors import ApplyError, NotFound, UserError
from vswitchctl.model.views.switch_stats import FLOW_KINDS, StatsFilter
from vswitchctl.runtime.memo import function_cache

Entry = dict[str, Any]

_PROTOCOL = SimpleNamespace(ofproto=ofp, ofproto_parser=parser)
"""os-ken's ProtocolDesc refuses version 1.3 in a process whose sessions use only version 1.4."""

_FLOW = Struct(">HBxIIHHHH4xQQQ2xH")
"""The start of ofp_flow_stats, up to the length of its match."""
_FLOW_KEYS = (
    "length", "table_id", "duration_sec", "duration_nsec", "priority", "idle_timeout", "hard_timeout",
    "flags", "cookie", "packet_count", "byte_count",
)  # fmt: skip
_FLOW_REQUEST = Struct(">HH4xB3xII4xQQ")
"""The multipart type and flags, followed by ofp_flow_stats_request up to its match."""
_TLV = Struct(">HH")
"""The type and the length with which a match, an instruction and an action begin."""


class _Datapath:
    """Stands in for os-ken's Datapath, and answers each request of an `ofctl` function at once."""

    id = 0

    def __init__(self, channel: Channel, version: int) -> None:
        self.ofproto = ofproto_v1_4 if version == VERSION else ofp
        self.ofproto_parser = ofproto_v1_4_parser if version == VERSION else parser
        self._channel = channel
        self._waiters: dict[int, dict[int, Any]] = {}

    def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return function(self, self._waiters, *arguments)[str(self.id)]

    def set_xid(self, request: Any) -> None:
        request.set_xid(self._channel.reserve(1).start)

    def send_msg(self, request: Any) -> None:
        done, replies = self._waiters[self.id].pop(request.xid)
        request.serialize()
        # The first byte is the protocol version, which must match the session's version.
        self._channel.send([bytes([VERSION]) + request.buf[1:]])
        for kind, xid, data in self._channel.replies(request.xid, REPLY_TIMEOUT):
            if kind == MessageType.ERROR:
                raise UserError(f"bridge '{self._channel.bridge}' refused the request: {error_text(data)}")
            version = self.ofproto.OFP_VERSION
            try:
                replies.append(self.ofproto_parser.msg_parser(self, version, kind, len(data), xid, data))
            except PROTOCOL_ERRORS as error:
                raise MalformedReplyError(str(error)) from error
        done.set()


class _Reader(NamedTuple):
    """Reads one kind of statistics, and takes up to `max_numbers` (of a port, a queue, a meter or a group).

    A kind with a `filter_key` is read completely and then filtered, as only OpenFlow 1.5 can select an entry.
    """

    read: Callable[..., Any]
    max_numbers: int = 0
    filter_key: str = ""


def _read_same_layout(function: Callable[..., Any], channel: Channel, *numbers: int | None) -> Any:
    return _Datapath(channel, ofp.OFP_VERSION).call(function, *numbers)


def _read_with_properties(
    function: Callable[..., Any], channel: Channel, *numbers: int | None
) -> list[Entry]:
    """Parse the reply as version 1.4, and convert it."""
    entries = _Datapath(channel, VERSION).call(function, *numbers)
    return [_without_properties(entry) for entry in entries]


def _read_queue_config(channel: Channel, port: int | None = None) -> list[Entry]:
    """Return the one entry that OpenFlow 1.3 has for the port in the request, or for the port ANY."""
    queues = _Datapath(channel, VERSION).call(ofctl_v1_4.get_queue_desc, port)
    asked = ofctl_v1_3.UTIL.ofp_port_to_user(ofp.OFPP_ANY if port is None else port)
    return [{"port": asked, "queues": [_describe_queue(queue) for queue in queues]}]


def _describe_groups(channel: Channel) -> list[Entry]:
    """Replace os-ken's get_group_desc, which fails if it cannot decode one action of a bucket."""
    entries = []
    for group in read_groups(channel, REPLY_TIMEOUT):
        buckets = [_describe_bucket(bucket) for bucket in group.buckets]
        entries.append({"type": group.type.upper(), "group_id": group.number, "buckets": buckets})
    return entries


def _describe_bucket(bucket: Bucket) -> Entry:
    return {
        "weight": bucket.weight,
        "watch_port": ofp.OFPP_ANY if bucket.watch_port is None else bucket.watch_port,
        "watch_group": ofp.OFPG_ANY if bucket.watch_group is None else bucket.watch_group,
        "actions": _action_list(bucket.actions),
    }


def _without_properties(entry: Entry) -> Entry:
    for part in entry.pop("properties"):
        if part["type"] == "ETHERNET":
            entry |= part
    return {key: value for key, value in entry.items() if key not in ("type", "length")}


def _describe_queue(queue: Entry) -> Entry:
    rates = [{"property": part["type"], "rate": part["rate"]} for part in queue["properties"]]
    return {"port": queue["port_no"], "queue_id": queue["queue_id"], "properties": rates}


_READERS = {
    "desc": _Reader(partial(_read_same_layout, ofctl_v1_3.get_desc_stats)),
    "table": _Reader(partial(_read_same_layout, ofctl_v1_3.get_table_stats)),
    "tablefeatures": _Reader(partial(_read_same_layout, ofctl_v1_3.get_table_features)),
    "meter": _Reader(partial(_read_same_layout, ofctl_v1_3.get_meter_stats), max_numbers=1),
    "meterconfig": _Reader(partial(_read_same_layout, ofctl_v1_3.get_meter_config), max_numbers=1),
    "meterfeatures": _Reader(partial(_read_same_layout, ofctl_v1_3.get_meter_features)),
    "group": _Reader(partial(_read_same_layout, ofctl_v1_3.get_group_stats), max_numbers=1),
    "groupdesc": _Reader(_describe_groups, max_numbers=1, filter_key="group_id"),
    "groupfeatures": _Reader(partial(_read_same_layout, ofctl_v1_3.get_group_features)),
    "role": _Reader(partial(_read_same_layout, ofctl_v1_3.get_role)),
    "port": _Reader(partial(_read_with_properties, ofctl_v1_4.get_port_stats), max_numbers=1),
    "portdesc": _Reader(
        partial(_read_with_properties, ofctl_v1_4.get_port_desc), max_numbers=1, filter_key="port_no"
    ),
    "queue": _Reader(partial(_read_with_properties, ofctl_v1_4.get_queue_stats), max_numbers=2),
    "queueconfig": _Reader(_read_queue_config, max_numbers=1),
}


def read_stats(channel: Channel, kind: str, numbers: Sequence[int | None]) -> Any:
    """Return what /stats/KIND has for a bridge. `numbers` selects a port, a queue, a meter or a group."""
    reader = _READERS.get(kind)
    if reader is None:
        known = ", ".join(sorted([*_READERS, "switches", *FLOW_KINDS, "aggregateflow"]))
        raise NotFound(f"OpenFlow 1.3 has no statistics named '{kind}'", f"use one of these: {known}")
    if len(numbers) > reader.max_numbers:
        raise NotFound(f"the path has too many parts for /stats/{kind}", "remove the last part")
    if not reader.filter_key:
        return reader.read(channel, *numbers)
    entries = reader.read(channel)
    wanted = numbers[0] if numbers else None
    return [entry for entry in entries if wanted in (None, entry[reader.filter_key])]


class FlowSelection:
    """Reads the flows that pass a filter. The constructor raises UserError if the filter is invalid."""

    def __init__(self, wanted: StatsFilter) -> None:
        self._wanted = wanted
        numbers = ofctl_v1_3.UTIL
        self._match = bytearray()
        try:
            match = ofctl_v1_3.to_match(_PROTOCOL, dict(wanted.match))
            match.serialize(self._match, 0)
            # A negative priority means that the filter accepts every priority.
            self._priority = str_to_int(wanted.priority)
            self._port = numbers.ofp_port_from_user(wanted.out_port)
            self._group = numbers.ofp_group_from_user(wanted.out_group)
            mask = str_to_int(wanted.cookie_mask)
            table = numbers.ofp_table_from_user(wanted.table_id)
            self._whole = Portion(table, str_to_int(wanted.cookie) & mask, mask)
            self._request(0, *self._whole)  # Encoding a request detects numbers that are out of range.
        except Exception as error:  # The converters of os-ken and netaddr share no base class.
            raise UserError(
                f"the filter has an invalid value: {error}", "write each value as ofctl_rest expects it"
            ) from error
        if len(match.items()) != len(wanted.match):  # os-ken skips an unknown field.
            raise UserError(
                f"one of these match fields is unknown or given twice: {', '.join(wanted.match)}",
                "use the field names of OpenFlow 1.3, such as in_port, eth_type and ipv4_dst",
            )

    def _request(self, xid: int, table: int, cookie: int, mask: int) -> bytes:
        head = _FLOW_REQUEST.pack(ofp.OFPMP_FLOW, 0, table, self._port, self._group, cookie, mask)
        return message(MessageType.MULTIPART_REQUEST, xid, head + self._match)

    def aggregate(self, channel: Channel) -> Any:
        if self._priority >= 0:
            raise UserError("aggregateflow cannot filter by priority", "use /stats/flow instead")
        datapath = _Datapath(channel, ofp.OFP_VERSION)
        return datapath.call(ofctl_v1_3.get_aggregate_flow_stats, self._wanted.model_dump())

    def flows(self, channel: Channel) -> Iterator[Entry]:
        """Read the flows at once, and return an iterator that converts them without the channel."""
        wanted = self._select_portions(channel)
        try:
            bodies = list(request_portions(channel, wanted, REPLY_TIMEOUT, self._request))
        except ApplyError as error:
            raise UserError(error.message, "give each field its prerequisites, such as eth_type") from error
        return self._convert(bodies)

    def _select_portions(self, channel: Channel) -> list[Portion]:
        """Divide the bridge's flows into portions, and narrow each one to the filter's table and cookie."""
        table, cookie, mask = self._whole
        counts = count_flows(channel, REPLY_TIMEOUT)
        candidates = portions(counts) if table == ofp.OFPTT_ALL else split_tables(counts, [table])
        wanted = []
        for part in candidates:
            # Skip a portion if it requires another value than the filter in some bit of the cookie.
            conflicting_bits = (part.cookie ^ cookie) & part.mask & mask
            if not conflicting_bits:
                wanted.append(Portion(part.table, part.cookie | cookie, part.mask | mask))
        return wanted

    def _convert(self, bodies: list[bytes]) -> Iterator[Entry]:
        for body in bodies:
            for start, end, (*values, match_length) in records(body, _FLOW, "ofp_flow_stats"):
                flow = dict(zip(_FLOW_KEYS, values, strict=True))
                if self._priority < 0 or flow["priority"] == self._priority:
                    # `_FLOW` ends with the header of the match, which `match_length` includes.
                    # The instructions follow the match, at the next multiple of 8 bytes.
                    match_start = start + _FLOW.size - _TLV.size
                    flow["match"] = _match(body[start + _FLOW.size : match_start + match_length])
                    padded_length = (match_length + 7) // 8 * 8
                    flow["actions"] = _actions(body[match_start + padded_length : end])
                    yield flow


def _match(data: bytes) -> Entry:
    """Convert a match field by field, because os-ken is slow and many flows share a field."""
    fields: Entry = {}
    while len(data) >= _TLV.size:
        end = _TLV.size + data[3]  # The last byte of an OXM header is the length of the value.
        fields |= _match_field(data[:end])
        data = data[end:]
    return fields


@function_cache(maxsize=4096)
def _match_field(field: bytes) -> Entry:
    try:
        match = parser.OFPMatch.parser(_TLV.pack(ofp.OFPMT_OXM, _TLV.size + len(field)) + field, 0)
        return dict(ofctl_v1_3.match_to_str(match))
    except Exception:  # noqa: BLE001 - for a field of an unexpected length, os-ken raises a bare Exception
        return _describe_unknown_field(field)


def _describe_unknown_field(field: bytes) -> Entry:
    """Name a field by its numbers, and give its value in hexadecimal (OpenFlow 1.4.1 section 7.2.2)."""
    oxm_class = int.from_bytes(field[:2])
    number, has_mask = divmod(field[2], 2)
    owner, value = field[:2], field[4:]
    if oxm_class == ofp.OFPXMC_EXPERIMENTER:
        owner, value = field[4:8], field[8:]
    half = len(value) // 2
    parts = [value[:half], value[half:]] if has_mask else [value]
    return {f"field_{owner.hex()}_{number}": "/".join(f"0x{part.hex()}" for part in parts)}


@function_cache(maxsize=4096)
def _actions(instructions: bytes) -> list[Any]:
    texts: list[Any] = []
    for start, end, (kind, _) in records(instructions, _TLV, "ofp_instruction", length_index=1):
        instruction = instructions[start:end]
        actions = instruction[ofp.OFP_INSTRUCTION_ACTIONS_SIZE :]
        if kind == ofp.OFPIT_APPLY_ACTIONS:
            texts += _action_list(actions)
        elif kind == ofp.OFPIT_WRITE_ACTIONS and actions:
            texts.append({"WRITE_ACTIONS": _action_list(actions)})
        else:
            texts += ofctl_v1_3.actions_to_str([parser.OFPInstruction.parser(instruction, 0)])
    return texts


def _action_list(actions: bytes) -> list[str]:
    found = records(actions, _TLV, "ofp_action", length_index=1)
    return [_action(actions[start:end]) for start, end, _ in found]


@function_cache(maxsize=4096)
def _action(action: bytes) -> str:
    try:
        return str(ofctl_v1_3.action_to_str(parser.OFPAction.parser(action, 0)))
    except PROTOCOL_ERRORS:  # os-ken does not know every extension of Open vSwitch.
        return "UNKNOWN"
