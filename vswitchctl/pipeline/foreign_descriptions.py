"""Translate a flow of a user's controller from ovs-ofctl syntax into plain words.

Only ports are shown by name, because tables, registers and marks mean what the controller makes them mean.
Whatever has no shorter description keeps the syntax of ovs-ofctl.
"""

import re

from vswitchctl.pipeline.flow_descriptions import Names, field_words, split_actions

_OWN_MEANING = ("reg", "metadata", "ct_mark")
"""The pipeline gives its own meaning to the fields whose names begin like this."""

_PHRASES = {
    "in_port|IN_PORT": "out by the input port",
    "NORMAL": "switch normally",
    "FLOOD": "flood",
    "ALL": "out by all other ports",
    "LOCAL": "out by port LOCAL",
    r"CONTROLLER(:65535)?|controller\(reason=\)": "send to the controller",
    r"CONTROLLER:(\d+)": r"send to the controller (max_len \1)",
    r"goto_table:(\d+)": r"then table \1",
    r"resubmit\(,(\d+)\)": r"look up the packet in table \1",
    r"(group|meter):(\d+)": r"apply \1 \2",
    r"set_queue:(\d+)": r"use queue \1",
    "push_vlan:0x8100": "add a VLAN tag",
    "push_vlan:0x88a8": "add an 802.1ad tag",
    "pop_vlan|strip_vlan": "remove VLAN tag",
    "push_mpls:0x8847": "add an MPLS label",
    r"pop_mpls:(\w+)": r"remove an MPLS label (Ethertype \1)",
    "dec_ttl": "decrement TTL",
    "dec_mpls_ttl": "decrement MPLS TTL",
    r"mod_nw_ttl:(\d+)": r"set TTL to \1",
    r"set_mpls_ttl\((\d+)\)": r"set MPLS TTL to \1",
    "--. Executing action set:": "run the action set",
    "clear_actions": "clear the action set",
    r"write_metadata:(\S+)": r"set metadata to \1",
    r"(?:set_field|load):(\S+)->(\S+?)(?:\[\])?": r"set \2 to \1",
}
"""The words for each pattern of an action."""

_PATTERNS = tuple((re.compile(pattern), words) for pattern, words in _PHRASES.items())

_NESTING = {"write_actions": "add to the action set", "clone": "a copy"}
_SET_VLAN = re.compile(r"set_field:(\w+)->vlan_vid")
_VLAN_ID_MASK = 0xFFF


def foreign_match_words(text: str, names: Names) -> str:
    """Translate a match into words, such as 'in by h1:eth0, IPv4, to 10.0.0.2'."""
    words = []
    for part in split_actions(text):
        name, _, value = part.partition("=")
        words.append(f"{name} {value}" if name.startswith(_OWN_MEANING) else field_words(name, value, names))
    return ", ".join(words) or "anything"


def foreign_action_words(text: str, names: Names) -> str:
    """Translate actions into words, such as 'decrement TTL, out by h2:eth0'."""
    return ", ".join(_action_words(action, names) for action in split_actions(text))


def _action_words(action: str, names: Names) -> str:
    port = action.removeprefix("output:")
    if port.isdecimal():
        return f"out by {names.ports.get(int(port), f'port {port}')}"
    kind, _, inner = action.removesuffix(")").partition("(")
    if kind in _NESTING:
        return f"{_NESTING[kind]} ({foreign_action_words(inner, names)})"
    vlan = _SET_VLAN.fullmatch(action)
    if vlan:
        return f"set VLAN to {int(vlan[1], 0) & _VLAN_ID_MASK}"
    for pattern, words in _PATTERNS:
        match = pattern.fullmatch(action)
        if match:
            return match.expand(words)
    return action
