"""Detect drift: changes that other programs make to vswitchctl's devices, flows, meters and groups.

A resource has drifted if it used to be correct and is now wrong, although its desired state has not changed.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Any, NamedTuple

from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue, cookie
from vswitchctl.model.group import GroupValue
from vswitchctl.model.meter import MeterValue
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.pipeline.cookies import RULE_BITS, is_blocked
from vswitchctl.reconcile.diff import Delta
from vswitchctl.reconcile.passes import Pass, PassChanges

MAX_LISTED_RESOURCES = 5
"""A drift message lists at most this many affected resources for each node or link."""


@dataclass(frozen=True, slots=True)
class Drift:
    """The changes that other programs made to the devices, flows and meters of one topology object."""

    owner: Owner
    what: tuple[str, ...]
    bridges: frozenset[str] = frozenset()

    @property
    def text(self) -> str:
        listed = list(self.what[:MAX_LISTED_RESOURCES])
        more = len(self.what) - MAX_LISTED_RESOURCES
        if more > 0:
            listed.append(f"and {more} more")
        return "; ".join(listed)


class _Difference(NamedTuple):
    """One finding. `what` describes it, and `resource` names the device if it concerns one."""

    owner: Owner
    what: str
    bridge: str = ""
    resource: str = ""


def find_drift(before: Pass, after: Pass, pass_changes: PassChanges) -> tuple[Drift, ...]:
    """Return the changes that other programs made between two reconcile passes, in detection order."""
    if not before.outcomes or not pass_changes.has_differences:
        return ()
    differences = (
        *_find_device_drift(before.desired, after.desired, pass_changes.changes),
        *_find_flow_drift(before.desired, after.desired, pass_changes.flows),
        *_find_meter_drift(before.desired, after.desired, pass_changes.meters),
        *_find_group_drift(before.desired, after.desired, pass_changes.groups),
    )
    by_owner: dict[Owner, list[_Difference]] = defaultdict(list)
    for difference in differences:
        if settled(before, difference.owner):
            by_owner[difference.owner].append(difference)
    drifts = []
    for owner, items in by_owner.items():
        # Report each device once. Findings about flows and meters are told apart by their text.
        last_of_each_resource = {item.resource or item.what: item.what for item in items}
        bridges = frozenset(item.bridge for item in items if item.bridge)
        drifts.append(Drift(owner, tuple(last_of_each_resource.values()), bridges))
    return tuple(drifts)


def settled(done: Pass, owner: Owner) -> bool:
    """Check whether a node, link or other topology object was in sync after a reconcile pass."""
    outcome = done.outcomes.get(owner.topology)
    return (
        outcome is not None
        and not outcome.gone
        and owner not in outcome.failures
        and owner not in outcome.pending
    )


def healed(drift: Drift, after: Pass) -> bool:
    """Check whether a reconcile pass has repaired the drift, or the affected object was deleted."""
    if after.stale:
        return False
    if drift.owner.topology not in after.outcomes:
        return True
    bridges = (after.desired.ovs.bridges.get(name) for name in drift.bridges)
    owners = {drift.owner, *(spec.owner for spec in bridges if spec is not None)}
    outcome = after.outcomes[drift.owner.topology]
    return not any(owner in outcome.failures or owner in outcome.pending for owner in owners)


def _find_device_drift(
    old_desired: DesiredState, new_desired: DesiredState, changes: Iterable[Change]
) -> Iterator[_Difference]:
    for change in changes:
        before = declared_resources(old_desired, change.kind)
        after = declared_resources(new_desired, change.kind)
        if before.get(change.key) == after.get(change.key):
            # If a port is removed and added again, only the last change is reported.
            resource = f"{change.kind} {change.name}"
            yield _Difference(change.owner, f"{resource}: {change.reason}", resource=resource)


def declared_resources(desired: DesiredState, kind: Kind) -> Mapping[Any, object]:
    netlink = desired.netlink
    ovs = desired.ovs
    by_kind: dict[Kind, Mapping[Any, object]] = {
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
    return by_kind[kind]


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
_METER_OR_GROUP = {
    "missing": "{name} of bridge {bridge} is missing",
    "altered": "{name} of bridge {bridge} differs from the expected configuration",
    "not declared": "{name} of bridge {bridge} is not declared",
}


def _find_flow_drift(
    old_desired: DesiredState,
    new_desired: DesiredState,
    deltas: Sequence[tuple[str, Delta[FlowKey, FlowValue]]],
) -> Iterator[_Difference]:
    for bridge, delta in deltas:
        before = old_desired.flows.get(bridge)
        after = new_desired.flows.get(bridge)
        if before is None or after is None or bridge not in new_desired.ovs.bridges:
            continue
        # Find the flows whose desired content has changed, so that they are not mistaken for drift.
        old_flows: FlowTable = {}
        new_flows: FlowTable = {}
        if before is not after:
            old_flows, new_flows = after.changed_since(before)
        for drift_kind, values in _drifted_flow_values(delta, old_flows, new_flows):
            counts = Counter(map(_cookie_prefix, values))
            for prefix, count in counts.items():
                owner_cookie = int.from_bytes(prefix, "big") << RULE_BITS
                owner = (
                    new_desired.cookies.get(owner_cookie)
                    or old_desired.cookies.get(owner_cookie)
                    or new_desired.ovs.bridges[bridge].owner
                )
                messages = _ONE_FLOW if count == 1 else _SEVERAL_FLOWS
                text = messages[drift_kind].format(count=count, bridge=bridge)
                yield _Difference(owner, text, bridge)


_cookie_prefix = itemgetter(slice(0, 8 - RULE_BITS // 8))
"""Extract the leading bytes of a flow's cookie, which identify the flow's node, link or ACL.

The extraction must be fast, because it may run for 100,000 flows.
"""


def _drifted_flow_values(
    delta: Delta[FlowKey, FlowValue], old_flows: FlowTable, new_flows: FlowTable
) -> Iterator[tuple[str, Iterable[FlowValue]]]:
    """Yield the flows that other programs changed, grouped as 'missing', 'altered' or 'not declared'.

    Flows that vswitchctl itself is updating are skipped.
    """
    # vswitchctl itself blocks and unblocks flows, so that is not drift.
    altered = {
        key: wanted
        for key, (found, wanted) in delta.change.items()
        if not is_blocked(cookie(found)) and not is_blocked(cookie(wanted))
    }
    flows_by_kind = {"missing": delta.add, "altered": altered, "not declared": delta.remove}
    for drift_kind, flows in flows_by_kind.items():
        if not old_flows and not new_flows:  # No desired flow has changed, so no flow is skipped.
            yield drift_kind, flows.values()
        else:
            not_updated = (value for key, value in flows.items() if old_flows.get(key) == new_flows.get(key))
            yield drift_kind, not_updated


def _find_meter_drift(
    old_desired: DesiredState, new_desired: DesiredState, deltas: Sequence[tuple[str, Delta[int, MeterValue]]]
) -> Iterator[_Difference]:
    for bridge, delta in deltas:
        if bridge not in new_desired.ovs.bridges:
            continue
        before = old_desired.meters.get(bridge, {})
        after = new_desired.meters.get(bridge, {})
        for drift_kind, meter_id in _classify_differences(delta):
            if before.get(meter_id) == after.get(meter_id):
                owner = new_desired.meter_owners.get(
                    (bridge, meter_id), new_desired.ovs.bridges[bridge].owner
                )
                text = _METER_OR_GROUP[drift_kind].format(name=f"meter {meter_id}", bridge=bridge)
                yield _Difference(owner, text, bridge)


def _find_group_drift(
    old_desired: DesiredState, new_desired: DesiredState, deltas: Sequence[tuple[str, Delta[int, GroupValue]]]
) -> Iterator[_Difference]:
    for bridge, delta in deltas:
        if bridge not in new_desired.ovs.bridges:
            continue
        before = old_desired.groups.get(bridge, {})
        after = new_desired.groups.get(bridge, {})
        for drift_kind, number in _classify_differences(delta):
            if before.get(number) == after.get(number):
                text = _METER_OR_GROUP[drift_kind].format(name=f"group {number}", bridge=bridge)
                yield _Difference(new_desired.ovs.bridges[bridge].owner, text, bridge)


def _classify_differences(delta: Delta[int, bytes]) -> Iterator[tuple[str, int]]:
    """Yield the ID of each wrong meter or group, after the label 'missing', 'altered' or 'not declared'."""
    yield from (("missing", number) for number in delta.add)
    yield from (("altered", number) for number in delta.change)
    yield from (("not declared", number) for number in delta.remove)
