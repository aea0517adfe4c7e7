"""Define the results of a reconcile pass, and the interface for watchers that receive the results."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from vswitchctl.model.flow import FlowKey, FlowValue
from vswitchctl.model.group import GroupValue
from vswitchctl.model.meter import MeterValue
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.resources import DesiredState, ObservedNetlink, ObservedOvs, Owner, Remark
from vswitchctl.reconcile.diff import Delta
from vswitchctl.runtime.differences import without_keys


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a reconcile pass for one topology.

    - `generation` is the version of the topology that was compiled.
    - `verified` is true if the host's state was read back and matches the topology.
    - `failures` and `pending` explain why nodes or links have failed or are not ready yet.
    - `gone` is true if the topology is no longer declared for this host.
    - `remarks` holds notes that do not delay an apply, for example that a VM is not running.
    - `joined_nics` lists the VM NICs whose libvirt XML named one of the topology's networks at compile time.
    """

    generation: int
    verified: bool
    failures: Mapping[Owner, str]
    pending: Mapping[Owner, str]
    gone: bool = False
    remarks: Mapping[Owner, Remark] = field(default_factory=dict)
    joined_nics: tuple[JoinedNic, ...] = field(default=(), compare=False, repr=False)
    lacks_only_settings: bool = False
    """True if the devices and flows are verified, but a host setting is not applied."""
    manual_changes: Mapping[Owner, str] = field(default_factory=dict)
    """A user's changes in a sandbox. `verified` ignores them, because the daemon has nothing to do."""

    @property
    def is_awaited(self) -> bool:
        """Check whether everything that is pending ends by itself."""
        return all(owner in self.remarks and self.remarks[owner].is_awaited for owner in self.pending)


def parts(outcomes: Mapping[str, Outcome]) -> tuple[frozenset[str], Mapping[str, str]]:
    """Return which topologies may still exist on this host, and which could not be deleted.

    The result is a set of topology names and a mapping of {topology name: deletion error}.
    """
    gone = {
        name: outcome
        for name, outcome in outcomes.items()
        if outcome.gone and (outcome.verified or outcome.failures)
    }
    failed = {
        name: next(iter(outcome.failures.values())) for name, outcome in gone.items() if outcome.failures
    }
    return frozenset(outcomes.keys() - gone.keys()), failed


def outcomes(
    intent: Intent,
    last: Mapping[str, Outcome],
    failures: Mapping[Owner, str],
    pending: Mapping[Owner, str],
    remarks: Mapping[Owner, Remark],
) -> dict[str, Outcome]:
    """Return the result of a reconcile pass for each topology.

    A deleted topology is included until all its resources have been removed.
    """
    results = {}
    for name, stored in intent.items():
        own_remarks = {owner: remark for owner, remark in remarks.items() if owner.topology == name}
        failed = {owner: remark.reason for owner, remark in own_remarks.items() if remark.status == "failed"}
        failed |= _filter_by_topology(name, failures)
        waiting = without_keys(_filter_by_topology(name, pending), failed)
        verified = not failed and not waiting
        results[name] = Outcome(
            stored.generation, verified, failed, waiting, remarks=own_remarks, joined_nics=stored.joined_nics
        )
    gone = {name for name, outcome in last.items() if not (outcome.gone and outcome.verified)}
    gone |= {owner.topology for owner in (*failures, *pending)}
    for name in sorted(gone - intent.keys()):
        leftovers = _filter_by_topology(name, failures)
        waiting = _filter_by_topology(name, pending)
        verified = not leftovers and not waiting
        results[name] = Outcome(0, verified, failures=leftovers, pending=waiting, gone=True)
    return results


def with_manual_changes(results: dict[str, Outcome], changes: Mapping[Owner, str]) -> dict[str, Outcome]:
    if not changes:
        return results
    return {
        name: replace(outcome, manual_changes=_filter_by_topology(name, changes))
        for name, outcome in results.items()
    }


def _filter_by_topology(topology: str, reasons: Mapping[Owner, str]) -> dict[Owner, str]:
    return {owner: text for owner, text in reasons.items() if owner.topology == topology}


@dataclass(slots=True)
class PassChanges:
    """The differences that a reconcile pass found, and the changes that the pass attempted.

    - `found` is the state of Open vSwitch at the start of the pass.
    - `flows`, `meters` and `groups` list the differences from the desired state of each bridge.
    - `flow_mods` counts the flow modifications that were sent to each bridge.

    Incremental flow updates are not listed in `flows`, because they contain no unexpected differences.
    """

    found: ObservedOvs | None = None
    changes: list[Change] = field(default_factory=list)
    flows: list[tuple[str, Delta[FlowKey, FlowValue]]] = field(default_factory=list)
    meters: list[tuple[str, Delta[int, MeterValue]]] = field(default_factory=list)
    groups: list[tuple[str, Delta[int, GroupValue]]] = field(default_factory=list)
    flow_mods: dict[str, int] = field(default_factory=lambda: defaultdict(int))

    @property
    def has_differences(self) -> bool:
        return bool(self.changes or self.flows or self.meters or self.groups)

    def sent(self, bridge: str, count: int) -> None:
        self.flow_mods[bridge] += count


@dataclass(frozen=True, slots=True)
class PassStep:
    """The progress of a running pass: the step's name, and the numbers of finished and total changes."""

    done: int = 0
    total: int = 0
    name: str = "idle"


@dataclass(frozen=True, slots=True)
class Pass:
    """The result of one reconcile pass, with the state read from Open vSwitch, Linux and libvirt.

    If the state could not be read, the field `stale` holds the error message.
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
    foreign_flows: Mapping[str, int] = field(default_factory=dict)
    """The number of other programs' flows on each bridge that has any."""
    intent: Intent = field(default_factory=dict, repr=False)
    """The topologies from which the pass started."""
    views: Intent = field(default_factory=dict, repr=False)
    """The `StoredView` of each of these topologies."""
    edited_while_stopped: frozenset[str] = frozenset()
    """The topologies of which an earlier daemon last reported another generation than this one first saw."""
    changed_at: float = 0.0
    """The Unix time at which this pass, or else the last one with changes, had made its first change."""


class Watcher:
    """The base class for observers of the reconcile loop.

    The callbacks run in the loop's thread, so they must return quickly and must not raise exceptions.
    """

    def begins(self) -> None:
        """Handle the start of a reconcile pass. The pass sees the facts that this callback submits."""

    def before_edit(self) -> None:
        """Handle an edit of the topologies, before the pass changes anything."""

    def step(self, step: PassStep) -> None:
        """Handle the start of a new step in the running reconcile pass."""

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Handle the end of a reconcile pass.

        The arguments `before` and `after` are the results of the previous pass and this pass. Other threads
        may see the new result before this callback runs.
        """

    def hangs(self) -> None:
        """Handle the report that the reconcile loop hangs. This method runs in the watchdog's thread."""
