"""Record the path that a traced packet takes through the flows."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import NamedTuple

from vswitchctl.diagnostics.tracing.portless_nat import Obstacle
from vswitchctl.diagnostics.tracing.translations import Translation
from vswitchctl.pipeline.registers import Bits
from vswitchctl.pipeline.tables import Table
from vswitchctl.pipeline.trace_text import Output, TraceStep
from vswitchctl.runtime.app_record import PacketIn

Command = tuple[str, ...]
"""A `Command` holds the name and the arguments of a command to ovs-vswitchd."""

NO_STEP = -1
"""The index that stands for no step, such as the parent of the first step."""


class ConntrackLookup(NamedTuple):
    """The zone, the ct_state and the ct_mark of one conntrack lookup.

    `known` is true if the result comes from an existing conntrack entry.
    """

    zone: int
    state: str
    mark: int
    known: bool


class Egress(NamedTuple):
    """The bridge and the switch port through which a traced packet leaves.

    `tag` identifies the packet's virtual network. `destination` is the packet's destination IP address.
    """

    bridge: str
    port: int
    step: int
    tag: int
    destination: str


class Crossing(NamedTuple):
    """A packet's hop from one bridge to the next, over a veth pair, a tunnel or a physical LAN."""

    exit: Egress
    bridge: str
    port: int


class Choice(NamedTuple):
    """A bridge's choice among equal paths, by the hash that the packet got on `entry_bridge`.

    On the bridge of a controller, `lookups` tell the outcomes apart.
    """

    entry_bridge: str
    buckets: int
    lookups: tuple[TraceStep, ...] = ()


class Unanswered(NamedTuple):
    """An undeclared address that a router has not resolved, and the endpoints that may answer for it."""

    address: str
    step: int
    ends: frozenset[str]


class Ending(IntEnum):
    """The ways in which a copy ends on the bridge of a controller, the most telling first.

    A copy for the controller ends with RAISED, HANDLED or UNOBSERVED if `app run` can be asked about it.
    """

    UNKNOWN = auto()
    RAISED = auto()
    HANDLED = auto()
    UNOBSERVED = auto()
    CONTROLLER = auto()
    LOST = auto()
    LOOP = auto()
    DROPPED = auto()
    IGNORED = auto()


class Stop(NamedTuple):
    """The end of a copy, with the `receiver` that ignores it or the `crossing` on which it is lost."""

    ending: Ending
    step: int
    reason: str = ""
    receiver: str = ""
    crossing: Crossing | None = None


@dataclass
class Walk:
    """The path of a traced packet, stored as a tree that branches wherever the packet is copied.

    Each item of `steps` is one OpenFlow table lookup. The remaining fields refer to a step by its index.

    - `before` gives the parent of each step, or `NO_STEP` for the first step.
    - `ends` lists the steps at which the packet stops inside a bridge.
    - `reached` maps each receiver to the step that delivered the packet.
    - `arrived` maps each receiver to the headers with which the packet arrives.
    - `asked` lists the conntrack lookups, and `commits` the zones in which the connection is committed.
    - `zone` is the conntrack zone of a live drop, and `translations` lists the changes made by NAT.
    - `exits` maps each receiver to the switch ports through which the packet leaves for it.
    - `outputs` maps a step to the output action that it runs.
    - `unresolved` describes the neighbours, next hops and virtual IPs whose MAC addresses are not learned.
    - `unanswered` is set if the path depends on the machine that will answer for an undeclared address.
    - `mirror_ports` maps a step to the output port of a mirror, at which the switch drops the packet.
    - `crossings` maps the first step on a new bridge to the hop that led there.
    - `unfollowed` maps a step to an action whose effect is unknown, so receivers may be missing.
    - `undecided` maps an uplink to the reason why the trace cannot tell which host receives the frame next.
    - `choices` has the steps that choose among equal paths, and `equal_ports` has all of their options.
    - `controlled` has the lookups on the bridges of a controller. Their items in `steps` have only the bridge
      and the entering packet, so that nothing takes their tables, registers or cookies for ours.
    - `stops` lists the copies that end on such bridges, and `forwarded` has the step, the next bridge and the
      packet of those that cross a link.
    - `packet_ins` has what an app did with a real packet like the one that a step sends to it.
    - `examined` has the fields that each bridge of a controller may have looked at.
    - `obstacle` is set if the path ends at a limit of NAT.
    - `is_cut_off` is true if the trace is incomplete, so receivers may be missing.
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
    exits: dict[str, list[Egress]] = field(default_factory=dict)
    crossings: dict[int, Crossing] = field(default_factory=dict)
    unresolved: list[str] = field(default_factory=list)
    unanswered: Unanswered | None = None
    mirror_ports: dict[int, str] = field(default_factory=dict)
    outputs: dict[int, Output] = field(default_factory=dict)
    unfollowed: dict[int, str] = field(default_factory=dict)
    undecided: dict[str, str] = field(default_factory=dict)
    choices: dict[int, Choice] = field(default_factory=dict)
    equal_ports: dict[int, set[tuple[str, int]]] = field(default_factory=dict)
    controlled: dict[int, TraceStep] = field(default_factory=dict)
    stops: list[Stop] = field(default_factory=list)
    forwarded: list[tuple[int, tuple[str, str]]] = field(default_factory=list)
    packet_ins: dict[int, PacketIn] = field(default_factory=dict)
    examined: dict[str, set[str]] = field(default_factory=dict)
    obstacle: Obstacle | None = None
    is_cut_off: bool = False
    port_bits: int = 0
    """The bits of the transport ports on which the path depends."""

    def way_to(self, step: int) -> list[int]:
        """Return the indexes of the steps from the start of the path to `step`, in order."""
        steps = []
        while step >= 0:
            steps.append(step)
            step = self.before[step]
        return steps[::-1]

    def passes(self, table: Table) -> bool:
        """Check whether any copy of the packet passes a table."""
        return any(step.table == table.id for step in self.steps)

    def arrive(self, end: str, exit_: Egress, fields: dict[str, str]) -> None:
        """Record that the packet was delivered. `end` is the name of the receiver."""
        self.reached.setdefault(end, exit_.step)
        self.arrived.setdefault(end, fields)
        self.exits.setdefault(end, []).append(exit_)

    def register(self, bits: Bits, step: int) -> int:
        """Return the value that an OpenFlow register has after the given step of the trace."""
        while step >= 0:
            current = self.steps[step]
            # The last action that writes the register wins. Without one, the match may show the value.
            latest_first = (*reversed(current.actions), current.match)
            value = _register_value(bits, latest_first)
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
        if bits.field.name not in text:
            continue
        for name, value, mask in _register_uses(text):
            covers_all_bits = (mask & bits.mask) == bits.mask
            if name == bits.field.name and covers_all_bits:
                return (value & bits.mask) >> bits.offset
    return None


def _register_uses(text: str) -> Iterator[tuple[str, int, int]]:
    """Return the name, the value and the mask of each register in a match or an action."""
    for name, value, mask in _MATCH.findall(text):
        yield name, int(value, 0), int(mask or _ALL_BITS, 0)
    for value, mask, name in _SET_FIELD.findall(text):
        yield name, int(value, 0), int(mask or _ALL_BITS, 0)
    for value, name, first, last in _LOAD.findall(text):
        # The range is written as [FIRST..LAST], as [FIRST] for one bit, or as [] for all 32 bits.
        low = int(first or 0)
        high = int(last or first or 31)
        bits_up_to_high = (1 << (high + 1)) - 1
        bits_below_low = (1 << low) - 1
        yield name, int(value, 0) << low, bits_up_to_high - bits_below_low
