"""Record the path that a traced packet takes through the flows."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.diagnostics.tracing.translations import Translation
from vswitchctl.pipeline.registers import Bits
from vswitchctl.pipeline.trace_text import Output, TraceStep


class ConntrackLookup(NamedTuple):
    """The zone, the ct_state and the ct_mark of one conntrack lookup.

    `known` is true if the result comes from an existing conntrack entry.
    """

    zone: int
    state: str
    mark: int
    known: bool


class Exit(NamedTuple):
    """A record of a traced packet leaving a bridge through a port.

    `tag` is the numeric ID of the packet's network. `destination` is the packet's destination IP address.
    """

    bridge: str
    port: int
    step: int
    tag: int
    destination: str


class Crossing(NamedTuple):
    """A packet's hop from one bridge to the next, over a veth pair, a tunnel or a physical LAN."""

    exit: Exit
    bridge: str
    port: int


@dataclass
class Walk:
    """The path of a traced packet. The path branches wherever the packet is copied.

    A step is one OpenFlow table lookup, and is identified by its index in `steps`.

    - `before` has the predecessor of each step, or -1 for the first step.
    - `ends` has the last step of each branch that stops inside a bridge.
    - `outputs` has the port, VLAN tag and VNI of each step that sends the packet out.
    - `crossings` has the hops between bridges, keyed by the first step after the hop.
    - `mirror_ports` has the mirror output ports that dropped the packet, keyed by step.
    - `unresolved` lists the IP addresses whose MAC address the switch has not learned yet.
    - `is_cut_off` is true if some branches were not traced, so receivers may be missing.

    Three fields are keyed by the name of a receiver:

    - `reached` has the step that sent the packet to the receiver.
    - `arrived` has the headers with which the packet arrived.
    - `exits` has all packet copies that were sent to the receiver.

    Three fields describe connection tracking:

    - `commits` has the conntrack zones that store the connection.
    - `zone` is the conntrack zone that the packet had passed earlier.
    - `translations` lists the NAT translations in order.
    """

    steps: list[TraceStep] = field(default_factory=list)
    before: list[int] = field(default_factory=list)
    reached: dict[str, int] = field(default_factory=dict)
    ends: list[int] = field(default_factory=list)
    asked: list[ConntrackLookup] = field(default_factory=list)
    commits: set[int] = field(default_factory=set)
    zone: int = 0
    translations: list[Translation] = field(default_factory=list)
    arrived: dict[str, dict[str, str]] = field(default_factory=dict)
    exits: dict[str, list[Exit]] = field(default_factory=dict)
    crossings: dict[int, Crossing] = field(default_factory=dict)
    unresolved: list[str] = field(default_factory=list)
    mirror_ports: dict[int, str] = field(default_factory=dict)
    outputs: dict[int, Output] = field(default_factory=dict)
    is_cut_off: bool = False

    def way_to(self, step: int) -> list[int]:
        """Return the indexes of the steps from the start of the path to `step`, in order."""
        steps = []
        while step >= 0:
            steps.append(step)
            step = self.before[step]
        return steps[::-1]

    def arrive(self, end: str, exit_: Exit, fields: dict[str, str]) -> None:
        """Record that a copy of the packet with these headers was sent to the endpoint or node `end`."""
        self.reached.setdefault(end, exit_.step)
        self.arrived.setdefault(end, fields)
        self.exits.setdefault(end, []).append(exit_)

    def register(self, bits: Bits, step: int) -> int:
        """Return the value of a register after a step, from the latest flow that set or matched it."""
        while step >= 0:
            value = _register_value(bits, (*reversed(self.steps[step].actions), self.steps[step].match))
            if value is not None:
                return value
            step = self.before[step]
        return 0


_NUMBER = r"(0x[0-9a-f]+|\d+)"
_MATCH = re.compile(rf"(?:^|,)(reg\d+)={_NUMBER}(?:/{_NUMBER})?")
_SET_FIELD = re.compile(rf"set_field:{_NUMBER}(?:/{_NUMBER})?->(reg\d+)$")
_LOAD = re.compile(rf"load:{_NUMBER}->(reg\d+)\[(?:(\d+)(?:\.\.(\d+))?)?\]$")
"""A trace prints a write to a register as either `set_field` or `load` (ovs-actions(7))."""

_ALL_BITS = "0xffffffff"


def _register_value(bits: Bits, texts: Iterable[str]) -> int | None:
    for text in texts:
        for name, value, mask in _register_uses(text) if bits.field.name in text else ():
            if name == bits.field.name and mask & bits.mask == bits.mask:
                return (value & bits.mask) >> bits.offset
    return None


def _register_uses(text: str) -> Iterator[tuple[str, int, int]]:
    """Return the name, the value and the mask of each register in a match or an action."""
    for name, value, mask in _MATCH.findall(text):
        yield name, int(value, 0), int(mask or _ALL_BITS, 0)
    for value, mask, name in _SET_FIELD.findall(text):
        yield name, int(value, 0), int(mask or _ALL_BITS, 0)
    for value, name, first, last in _LOAD.findall(text):
        low, high = int(first or 0), int(last or first or 31)
        yield name, int(value, 0) << low, (2 << high) - (1 << low)
