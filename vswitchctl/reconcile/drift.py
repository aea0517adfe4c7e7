"""Drift: resources that were changed from outside vswitchctl, as a pass found them. Pure.

A resource has drifted where it was as declared after the pass before, its declaration is the same, and it
differs. A difference because the intent changed, or a fact such as a port's number, is no drift; nor is what
could not be made yet.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Any, NamedTuple

from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue
from vswitchctl.model.meter import MeterValue
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.pipeline.cookies import RULE_BITS
from vswitchctl.reconcile.diff import Delta
from vswitchctl.reconcile.passes import Pass, PassChanges

SHOWN = 5
"""Maximum number of an entity's resources that are named one by one."""


@dataclass(frozen=True, slots=True)
class Drift:
    """An entity that has drifted. what: each resource, with what was wrong. bridges: with drifted flows."""

    owner: Owner
    what: tuple[str, ...]
    bridges: frozenset[str] = frozenset()

    @property
    def text(self) -> str:
        more = len(self.what) - SHOWN
        return "; ".join([*self.what[:SHOWN], *([f"and {more} more"] if more > 0 else [])])


class _Found(NamedTuple):
    owner: Owner
    what: str
    bridge: str = ""
    resource: str = ""


def find_drift(before: Pass, after: Pass, pass_changes: PassChanges) -> tuple[Drift, ...]:
    """Every entity that had drifted when the later pass began, in the order in which the pass found it."""
    if not before.outcomes or not (pass_changes.changes or pass_changes.flows or pass_changes.meters):
        return ()
    seen = (
        *_devices(before.desired, after.desired, pass_changes.changes),
        *_flows(before.desired, after.desired, pass_changes.flows),
        *_meters(before.desired, after.desired, pass_changes.meters),
    )
    of: dict[Owner, list[_Found]] = defaultdict(list)
    for found in seen:
        if settled(before, found.owner):
            of[found.owner].append(found)
    return tuple(
        Drift(
            owner,
            tuple({one.resource or one.what: one.what for one in found}.values()),
            frozenset(one.bridge for one in found if one.bridge),
        )
        for owner, found in of.items()
    )


def settled(done: Pass, owner: Owner) -> bool:
    """Whether an entity was as declared after a pass."""
    outcome = done.outcomes.get(owner.topology)
    return (
        outcome is not None
        and not outcome.gone
        and owner not in outcome.failures
        and owner not in outcome.pending
    )


def healed(drift: Drift, after: Pass) -> bool:
    """Whether what had drifted is as declared after a pass, or is not declared any more."""
    if after.stale:
        return False
    if drift.owner.topology not in after.outcomes:
        return True
    bridges = (after.desired.ovs.bridges.get(name) for name in drift.bridges)
    owners = {drift.owner, *(spec.owner for spec in bridges if spec is not None)}
    outcome = after.outcomes[drift.owner.topology]
    return not any(owner in outcome.failures or owner in outcome.pending for owner in owners)


def _devices(was: DesiredState, now: DesiredState, changes: Iterable[Change]) -> Iterator[_Found]:
    for change in changes:
        before, after = _declared(was, change.kind), _declared(now, change.kind)
        if before.get(change.key) == after.get(change.key):
            # Of a port that is taken out and put in again only the last change is reported.
            resource = f"{change.kind} {change.name}"
            yield _Found(change.owner, f"{resource}: {change.reason}", resource=resource)


def _declared(desired: DesiredState, kind: Kind) -> Mapping[Any, object]:
    netlink, ovs = desired.netlink, desired.ovs
    of: dict[Kind, Mapping[Any, object]] = {
        Kind.NAMESPACE: netlink.namespaces,
        Kind.LINUX_BRIDGE: netlink.linux_bridges,
        Kind.VETH: netlink.veths,
        Kind.TAP: netlink.taps,
        Kind.TUN: netlink.tuns,
        Kind.UNDERLAY: netlink.underlays,
        Kind.HOST_PORT: netlink.host_ports,
        Kind.BRIDGE: ovs.bridges,
        Kind.PORT: ovs.ports,
    }
    return of[kind]


_WORDS = "missing", "altered", "not declared"
_ONE_FLOW = {
    "missing": "1 flow of bridge {bridge} is missing",
    "altered": "1 flow of bridge {bridge} differs from the expected flow",
    "not declared": "bridge {bridge} has 1 extra flow that is not declared in any topology",
}
_SEVERAL_FLOWS = {
    "missing": "{count} flows of bridge {bridge} are missing",
    "altered": "{count} flows of bridge {bridge} differ from the expected flows",
    "not declared": "bridge {bridge} has {count} extra flows that are not declared in any topology",
}
_METER = {
    "missing": "meter {meter} of bridge {bridge} is missing",
    "altered": "meter {meter} of bridge {bridge} differs from the expected configuration",
    "not declared": "meter {meter} of bridge {bridge} is not declared",
}


def _flows(
    was: DesiredState, now: DesiredState, deltas: Sequence[tuple[str, Delta[FlowKey, FlowValue]]]
) -> Iterator[_Found]:
    for bridge, delta in deltas:
        before, after = was.flows.get(bridge), now.flows.get(bridge)
        if before is None or after is None or bridge not in now.ovs.bridges:
            continue
        # Equal parts may be different objects. A flow that is in neither side has not changed.
        gone, come = ({}, {}) if before is after else after.changed_since(before)
        for word, values in _values(delta, gone, come):
            counts = Counter(map(_OWNERS_BYTES, values))
            for prefix, count in counts.items():
                number = int.from_bytes(prefix, "big") << RULE_BITS
                owner = now.cookies.get(number) or was.cookies.get(number) or now.ovs.bridges[bridge].owner
                text = (_ONE_FLOW if count == 1 else _SEVERAL_FLOWS)[word].format(count=count, bridge=bridge)
                yield _Found(owner, text, bridge)


_OWNERS_BYTES = itemgetter(slice(0, 8 - RULE_BITS // 8))
"""The owner's bytes of a flow's value: the cookie without its rule number. There may be 100,000 flows."""


def _values(
    delta: Delta[FlowKey, FlowValue], gone: FlowTable, come: FlowTable
) -> Iterator[tuple[str, Iterable[FlowValue]]]:
    """(what is wrong, values of flows), without flows that a change of the intent explains."""
    changed = {key: wanted for key, (_, wanted) in delta.change.items()}
    for word, flows in zip(_WORDS, (delta.add, changed, delta.remove), strict=True):
        if not gone and not come:
            yield word, flows.values()
        else:
            yield word, (value for key, value in flows.items() if gone.get(key) == come.get(key))


def _meters(
    was: DesiredState, now: DesiredState, deltas: Sequence[tuple[str, Delta[int, MeterValue]]]
) -> Iterator[_Found]:
    for bridge, delta in deltas:
        if bridge not in now.ovs.bridges:
            continue
        before, after = was.meters.get(bridge, {}), now.meters.get(bridge, {})
        for word, one, _ in _of(delta):
            if before.get(one) == after.get(one):
                owner = now.meter_owners.get((bridge, one), now.ovs.bridges[bridge].owner)
                yield _Found(owner, _METER[word].format(meter=one, bridge=bridge), bridge)


def _of(delta: Delta[Any, Any]) -> Iterator[tuple[str, Any, Any]]:
    """(what is wrong, key, observed or desired value)."""
    missing, altered, strange = _WORDS
    yield from ((missing, key, value) for key, value in delta.add.items())
    yield from ((altered, key, wanted) for key, (_, wanted) in delta.change.items())
    yield from ((strange, key, value) for key, value in delta.remove.items())
