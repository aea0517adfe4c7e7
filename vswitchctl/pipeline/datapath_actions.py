"""Execute the datapath actions that a trace prints, to find the headers of each copy of its packet.

The lookups show only the final headers. See format_odp_action in lib/odp-util.c of Open vSwitch.
"""

import re
from collections.abc import Iterator

from vswitchctl.pipeline.datapath_text import HEADERS
from vswitchctl.pipeline.field_text import parse_pairs
from vswitchctl.pipeline.flow_descriptions import split_actions
from vswitchctl.runtime.differences import without_keys

TAG_FIELDS = ("dl_vlan", "dl_vlan_pcp")

_PUSH_VLAN = re.compile(r"push_vlan\((?:tpid=\w+,)?vid=(\d+),pcp=(\d)\)")
_SET = re.compile(r"set\((\w+)\((.*)\)\)")
_SETS_ADDRESSES = re.compile(r"set\((eth|ipv[46]|arp|tcp|udp|sctp)\(")
_TUNNEL_PORT = re.compile(r"tnl_push\(tnl_port\((\d+)\)")
_NO_MAC = "00:00:00:00:00:00"


def execute(actions: str, fields: dict[str, str]) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield each action that is no known change of headers, with the headers that it meets."""
    for action in split_actions(actions):
        if action.startswith("clone("):
            yield from execute(action.removeprefix("clone(").removesuffix(")"), fields)
        elif action.startswith("check_pkt_len("):  # Its last argument has the actions for a short packet.
            *_, short = split_actions(action.removeprefix("check_pkt_len(").removesuffix(")"))
            yield from execute(short.removeprefix("le(").removesuffix(")"), fields)
        elif tunnel := _TUNNEL_PORT.match(action):
            yield tunnel[1], fields
            return  # The userspace datapath continues with the outer packet.
        elif rewritten := _rewrite(action, fields):
            fields = rewritten
        else:
            yield action, fields


def list_copies(actions: str, fields: dict[str, str]) -> list[tuple[int, dict[str, str]]]:
    """Return the datapath port of each copy that leaves, and its headers without a VLAN tag.

    Return no copies if an action changes an address or a port in a form that is not understood.
    """
    copies = []
    for action, met in execute(actions, fields):
        if _SETS_ADDRESSES.match(action):
            return []
        if action.isdecimal():
            copies.append((int(action), without_keys(met, TAG_FIELDS)))
    return copies


def _rewrite(action: str, fields: dict[str, str]) -> dict[str, str] | None:
    """Return the headers after an action, or None unless it is a known change of headers."""
    if action == "pop_vlan":
        return without_keys(fields, TAG_FIELDS)
    tag = _PUSH_VLAN.fullmatch(action)
    if tag and "dl_vlan" not in fields:
        return fields | dict(zip(TAG_FIELDS, tag.groups(), strict=True))
    assignment = _SET.fullmatch(action)
    if assignment is None:
        return None
    changed = dict(fields)
    for part, text in parse_pairs(assignment[2]).items():
        value, _, mask = text.partition("/")
        names = fields.keys() & HEADERS.get((assignment[1], part), ())
        if part in ("tos", "tclass") and mask == "0xfc":
            changed["nw_tos"] = str(int(value, 0) & 0xFC)
        elif assignment[1] == "nd" and part in ("sll", "tll"):  # A message has only one of these options.
            changed = without_keys(changed, [f"nd_{part}"]) | (
                {} if value == _NO_MAC else {f"nd_{part}": value}
            )
        elif names and (not mask or (part, mask) == ("op", "0xff")):
            changed[names.pop()] = value
        else:
            return None
    return changed
