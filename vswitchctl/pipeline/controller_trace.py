"""Parse the output of `ofproto/trace` for a bridge of a user's controller.

The lookups do not list the ports of FLOOD or NORMAL, or the headers of each copy, so these come from the
datapath actions (format_odp_action in lib/odp-util.c).
"""

import re
from dataclasses import dataclass, field

from vswitchctl.pipeline.datapath_actions import TAG_FIELDS, execute
from vswitchctl.pipeline.field_text import parse_pairs
from vswitchctl.pipeline.trace_text import RULE, TraceStep, headers, step_of, text_after
from vswitchctl.runtime.differences import only_keys

_HASH_MASK = re.compile(r"^Megaflow: .*dp_hash=\w+/(\w+)", re.MULTILINE)
_WITHOUT_EFFECT = re.compile(r"drop|meter\(|set\(skb_|.*\bsFlow\(")
_INVALID_TTL = "controller(reason=2,"
"""`dec_ttl` discards a packet with OFPR_INVALID_TTL, which a controller gets only if it has asked for it."""

_MAX_HASHES = 256
"""A select group tells at most this many hashes apart (ofproto/ofproto-dpif.c)."""

BLOCKED_INPUT = "the controller has blocked the input port"

_REASONS = {
    "Nonexistent output port": "the output port does not exist",
    "skipping output to input port": "the flow that matches sends the packet back out of its input port, "
    "which a switch refuses unless the action names IN_PORT. Check that flow's port and priority",
    "OFPPC_NO_FWD": "the controller has blocked the output port",
    "STP not in forwarding state": "spanning tree blocks the output port",
    "no live bucket": "the group has no live bucket",
    "Translation failed": "the lookups in its tables do not end",
    "No match.": "no flow matches the packet",
}
"""The reason for a drop, by the remark that reveals it (ofproto/ofproto-dpif-xlate.c)."""


@dataclass
class Handling:
    """The lookups and the results of one packet on one bridge.

    - `unknown` is the datapath action at which the parser has stopped, if any.
    - `hashes` is the number of hashes that its select groups tell apart.
    - `copies` has the datapath port and the headers of each copy that leaves.
    - `to_controller` has the headers of the copy that goes to the controller, if any.
    - `examined` has the fields of the megaflow, which are all that can have mattered.
    """

    steps: list[TraceStep]
    hashes: int
    drop_reason: str
    copies: list[tuple[int, dict[str, str]]] = field(default_factory=list)
    to_controller: dict[str, str] = field(default_factory=dict)
    examined: set[str] = field(default_factory=set)
    unknown: str = ""


def parse_handling(bridge: str, text: str, packet_out: TraceStep | None = None) -> Handling:
    """Parse a trace. In that of a packet-out, the actions before any lookup go to the given step."""
    hash_mask = _HASH_MASK.search(text)
    reasons = (reason for remark, reason in _REASONS.items() if remark in text)
    handling = Handling(
        steps=_parse_lookups(bridge, text, packet_out) or [TraceStep(bridge, 0, "", None, 0, ())],
        hashes=min(int(hash_mask[1], 0) + 1, _MAX_HASHES) if hash_mask else 1,
        drop_reason=next(
            reasons, f"the {'packet-out' if packet_out else 'flow'} sends the packet to no link"
        ),
        examined=set(headers(text_after("Megaflow: ", text) or "")),
    )
    first = handling.steps[0]
    if first.priority is not None and not first.actions:  # OFPPC_NO_RECV skips them without a remark.
        handling.drop_reason = BLOCKED_INPUT
    flow = text_after("Flow: ", text) or ""
    actions = text_after("Datapath actions: ", text) or "?"
    _execute(handling, actions, headers(flow) | only_keys(parse_pairs(flow), TAG_FIELDS))
    return handling


def _parse_lookups(bridge: str, text: str, packet_out: TraceStep | None) -> list[TraceStep]:
    steps: list[TraceStep] = []
    if packet_out:
        steps.append(packet_out)
        text = text.partition("---\n")[2]  # The name of the bridge is underlined.
    step_by_indent: dict[int, int] = {}
    for line in text.partition("\nFinal flow:")[0].splitlines():
        action = line.strip()
        if rule := RULE.match(line):
            steps.append(step_of(bridge, rule))
        elif action.startswith("bridge(") and steps:  # Another program has added a patch port.
            break
        elif steps and action and not action.startswith(("->", ">>")):
            # After a resubmit, the actions of the calling flow continue at their earlier indentation.
            indent = line.index(action)
            if not steps[-1].actions:
                step_by_indent[indent] = len(steps) - 1
            number = step_by_indent.get(indent, len(steps) - 1)
            steps[number] = steps[number]._replace(actions=(*steps[number].actions, action))
    return steps


def _execute(handling: Handling, actions: str, entering: dict[str, str]) -> None:
    for action, fields in execute(actions, entering):
        if action.isdecimal():
            handling.copies.append((int(action), fields))
        elif _INVALID_TTL in action:
            handling.drop_reason = "the TTL of the packet runs out"
        elif action.startswith(("userspace(", "sample(")) and "controller(" in action:
            handling.to_controller = fields
        elif not _WITHOUT_EFFECT.match(action):
            handling.unknown = action
            return
