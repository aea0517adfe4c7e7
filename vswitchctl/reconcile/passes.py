"""Result of a reconcile pass: outcomes, differences found, changes made; interface of its watchers. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field

from vswitchctl.model.flow import FlowKey, FlowValue
from vswitchctl.model.meter import MeterValue
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.members import Member
from vswitchctl.model.state.resources import DesiredState, ObservedNetlink, ObservedOvs, Owner, Remark
from vswitchctl.reconcile.diff import Delta


@dataclass(frozen=True, slots=True)
class Outcome:
    """What the last pass achieved for one topology.

    generation: the one that was compiled. verified: read back and found as declared.
    failures / pending: entity -> reason. gone: the topology is no longer in the intent.
    remarks: notes that nothing waits for, such as on a virtual machine that does not run.
    members: the NICs that had joined the topology by a network's name when it was compiled.
    """

    generation: int
    verified: bool
    failures: Mapping[Owner, str]
    pending: Mapping[Owner, str]
    gone: bool = False
    remarks: Mapping[Owner, Remark] = field(default_factory=dict)
    members: tuple[Member, ...] = field(default=(), compare=False, repr=False)


def parts(outcomes: Mapping[str, Outcome]) -> tuple[frozenset[str], Mapping[str, str]]:
    """Topologies that have a part here, or may have; and removed ones -> why something of them is left."""
    gone = {name: one for name, one in outcomes.items() if one.gone and (one.verified or one.failures)}
    failed = {name: next(iter(one.failures.values())) for name, one in gone.items() if one.failures}
    return frozenset(outcomes.keys() - gone.keys()), failed


def outcomes(
    intent: Intent,
    last: Mapping[str, Outcome],
    failures: Mapping[Owner, str],
    pending: Mapping[Owner, str],
    remarks: Mapping[Owner, Remark],
) -> dict[str, Outcome]:
    """The outcome of each topology of the intent, and of removed ones until all of them is gone."""
    found = {}
    for name, stored in intent.items():
        own = {owner: one for owner, one in remarks.items() if owner.topology == name}
        failed = {owner: one.reason for owner, one in own.items() if one.status == "failed"}
        failed |= _of(name, failures)
        waiting = {owner: text for owner, text in _of(name, pending).items() if owner not in failed}
        verified = not failed and not waiting
        found[name] = Outcome(
            stored.generation, verified, failed, waiting, remarks=own, members=stored.members
        )
    gone = {name for name, outcome in last.items() if not (outcome.gone and outcome.verified)}
    gone |= {owner.topology for owner in failures}
    for name in sorted(gone - intent.keys()):
        left = _of(name, failures)
        found[name] = Outcome(0, verified=not left, failures=left, pending={}, gone=True)
    return found


def _of(topology: str, reasons: Mapping[Owner, str]) -> dict[Owner, str]:
    return {owner: text for owner, text in reasons.items() if owner.topology == topology}


@dataclass(slots=True)
class PassChanges:
    """What a pass found when it began, and the changes that it tried.

    flows, meters: bridge -> differences, for bridges that were compared as a whole. Where only the changed
    parts were compared, nothing else differed. flow_mods: bridge -> number sent.
    """

    found: ObservedOvs | None = None
    changes: list[Change] = field(default_factory=list)
    flows: list[tuple[str, Delta[FlowKey, FlowValue]]] = field(default_factory=list)
    meters: list[tuple[str, Delta[int, MeterValue]]] = field(default_factory=list)
    flow_mods: dict[str, int] = field(default_factory=lambda: defaultdict(int))

    def sent(self, bridge: str, count: int) -> None:
        self.flow_mods[bridge] += count


@dataclass(frozen=True, slots=True)
class PassStep:
    """Progress of the current pass: changes done of total, and the current step."""

    done: int = 0
    total: int = 0
    name: str = "idle"


@dataclass(frozen=True, slots=True)
class Pass:
    """The result of one pass over the host.

    stale: why the outside could not be read, '' where it could. changes: number made or tried.
    ovs, netlink, domains: as last read; None before the first successful read.
    """

    number: int = 0
    outcomes: Mapping[str, Outcome] = field(default_factory=dict)
    desired: DesiredState = field(default_factory=DesiredState)
    stale: str = ""
    changes: int = 0
    seconds: float = 0.0
    ovs: ObservedOvs | None = None
    netlink: ObservedNetlink | None = None
    domains: ObservedDomains | None = None


class Watcher:
    """Callbacks of the loop, called in its thread: they must be quick, and raise nothing."""

    def step(self, step: PassStep) -> None:
        """The pass under way has begun another step."""

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Handle the end of a pass. The loop's snapshot already contains `after`."""

    def hangs(self) -> None:
        """Handle the start of a hang. Unlike the other methods, this method runs in the watchdog's thread."""
