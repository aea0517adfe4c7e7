"""Update the flows, meters and groups of all bridges during a reconcile pass.

The flows of each bridge are changed in one OpenFlow bundle, and then read back for verification.

A conntrack zone that passes to another interface or router must be flushed first. Until then the zone is
"waiting", and the flows that use it are blocked. A bridge is "settled" once it has exactly the desired flows,
and "held" while its topology fails to compile.
"""

from collections.abc import Callable, Collection, Hashable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache
from itertools import chain
from threading import Lock

from vswitchctl.drivers.openflow import ObservedFlows, OpenFlowDriver
from vswitchctl.drivers.openflow.driver import SESSION_TIMEOUT
from vswitchctl.errors import ApplyError, RetryableError, Unreachable
from vswitchctl.model.flow import FlowKey, FlowTable, PartedTable, cookie, table_id
from vswitchctl.model.group import GroupTable
from vswitchctl.model.meter import MeterTable, limits_packet_ins, supported_meters
from vswitchctl.model.state.counters import FinalCount
from vswitchctl.model.state.holders import BridgeHolders
from vswitchctl.model.state.resources import DesiredState, Owner, PortKey
from vswitchctl.pipeline.cookies import rule_number, without_rule
from vswitchctl.pipeline.groups import uses_group
from vswitchctl.pipeline.tables import OUTSIDE_TABLES, PUNT, RULE_TABLES
from vswitchctl.pipeline.zones import ZoneUse, zone_uses
from vswitchctl.reconcile.diff import diff
from vswitchctl.reconcile.flow_replica import FlowReplica
from vswitchctl.reconcile.manual_changes import ManualChanges, Table
from vswitchctl.reconcile.passes import PassChanges
from vswitchctl.reconcile.protocol import Begin, Ovs
from vswitchctl.reconcile.released_state import ReleasedState
from vswitchctl.reconcile.reused_zones import Handover, Zones, pick_bridge_per_datapath
from vswitchctl.runtime.bridge_requests import ask_bridges
from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.similar_names import list_some

NEW_BRIDGE_TIMEOUT = scaled(1.0)
"""The number of seconds to wait for a new bridge to appear before installing its flows.

Creating a bridge normally takes milliseconds. After a timeout, a later step of the reconcile pass tries again
and waits longer.
"""


_COUNTED_TABLES = RULE_TABLES | OUTSIDE_TABLES


def _deleted_rule_cookies(removed: FlowTable, added: FlowTable) -> set[int]:
    """Return the cookies of the ACL rules and outside counters whose flows are being deleted."""
    cookies = {cookie(value) for key, value in removed.items() if table_id(key) in _COUNTED_TABLES}
    rule_cookies = {flow_cookie for flow_cookie in cookies if rule_number(flow_cookie)}
    if rule_cookies:
        rule_cookies -= {cookie(value) for value in added.values()}
    return rule_cookies


class FlowPass:
    """Brings the flows and meters of a host's bridges to their desired state."""

    def __init__(
        self,
        openflow: OpenFlowDriver,
        replica: FlowReplica,
        zones: Zones,
        begin: Begin,
        on_step: Callable[[str], None] = lambda _: None,
        manual: ManualChanges | None = None,
    ) -> None:
        """Prepare the flow updates of one reconcile pass.

        `on_step` is called with a description before each step that waits for a bridge.
        """
        self._on_step = on_step
        self.replica = replica
        self.manual = manual or ManualChanges()
        self.pass_changes = PassChanges()
        self.failures: dict[Owner, str] = {}
        self.pending: dict[Owner, str] = {}
        self.openflow = openflow
        self._zones = zones
        self._begin = begin
        self._handover = Handover(zones)
        self._desired = DesiredState()
        self._existing: frozenset[str] = frozenset()
        # The existing bridges that belong to a user's controller. The pass leaves their flows alone.
        self._controlled: set[str] = set()
        self._bridges: list[str] = []
        self._flushing = Lock()
        self._unreachable_bridges: set[str] = set()
        self._without_groups: set[str] = set()
        """The bridges whose groups could not be updated."""
        self._previous_flows: dict[str, tuple[PartedTable, ObservedFlows]] = {}
        """The (desired, observed) flows of each bridge, used as the baseline for incremental updates.

        A baseline becomes invalid if an update fails or if the flows are read from the switch again.
        """

    def fill(self, desired: DesiredState, new: Collection[str], existing: Collection[str]) -> None:
        """Install the flows of new bridges while the kernel is still creating their port devices.

        Failures are ignored, because a later step of the reconcile pass retries the flows and reports the
        errors.
        """
        self._set_targets(desired, {*existing, *new})
        self._connect_bridges(NEW_BRIDGE_TIMEOUT)
        self._update_bridges([bridge for bridge in self._reachable_bridges() if bridge in new])
        self._handover = Handover(self._zones)
        self._unreachable_bridges.clear()
        self.failures.clear()

    def correct_ahead(
        self, desired: DesiredState, bridges: Collection[str], existing: Collection[str]
    ) -> None:
        """Update the meters and flows of bridges early, while Open vSwitch is still opening new ports.

        The argument `existing` must list all managed bridges, so that the method can tell which conntrack
        zones are in use.
        """
        self._set_targets(desired, {*existing, *bridges})
        self._recheck_lost_zones()
        ask_bridges(self._try_update_bridge, [bridge for bridge in bridges if bridge not in self._controlled])

    def _try_update_bridge(self, bridge: str) -> None:
        try:
            self._update_meters(bridge)
            self._update_groups(bridge)
            self._update_flows(bridge)
        except RetryableError:  # The regular flow update retries later and reports any error.
            self._previous_flows.pop(bridge, None)

    def switch_over(self, before: DesiredState, after: DesiredState) -> None:
        """Redirect the traffic of a migrated VM, before the pass has read the host.

        The facts behind both states may be outdated by now. So that only the VM's location changes, the
        bridges must have exactly the flows of `before`, and `after` must need no further conntrack zone.
        Otherwise, the change is left to `correct`.
        """
        if self.replica.dirty() or before.flows.keys() != after.flows.keys():
            return
        changed = []
        for bridge, installed in before.flows.items():
            old, new = after.flows[bridge].changed_since(installed)
            if self.replica.settled(bridge) is not installed or self._zones.not_flushed(zone_uses(new)):
                return
            if old != new:
                changed.append(bridge)
        self.correct_ahead(after, changed, before.ovs.bridges)

    def correct(self, desired: DesiredState, bridges: Collection[str]) -> None:
        """Bring the meters and flows of the existing `bridges` to their desired state."""
        self._set_targets(desired, bridges)
        self._connect_bridges(SESSION_TIMEOUT)
        self._update_bridges(self._reachable_bridges())
        for bridge in self._reachable_bridges():
            self._run_step(bridge, self._delete_unused_meters)
            self._run_step(bridge, self._delete_unused_groups)

    def _connect_bridges(self, timeout: float) -> None:
        """Wait for OpenFlow sessions with all bridges, and learn which conntrack zones they use."""
        bridges = [*self._bridges, *self._held_without_flows()]
        self.openflow.connect([*bridges, *self._controlled])
        self.replica.keep(bridges)
        for bridge, error in self.openflow.reach_all(bridges, timeout).items():
            self._mark_unreachable(bridge, error)
        for bridge in bridges:
            if bridge not in self._unreachable_bridges:
                self._run_step(bridge, self._learn_zone_users)

    def _held_bridges(self) -> list[str]:
        """Return the bridges of topologies that do not compile."""
        faults = self._desired.faults
        bridges = self._desired.ovs.bridges
        if not faults:
            return []
        return [name for name in self._existing & bridges.keys() if bridges[name].owner.topology in faults]

    def _held_without_flows(self) -> list[str]:
        """Return the bridges whose desired flows are unknown because their topology fails to compile.

        The daemon leaves their flows unchanged, but still connects to them to receive packet-in messages.
        """
        return [bridge for bridge in self._held_bridges() if bridge not in self._desired.flows]

    def _keep_held_zones_closed(self) -> set[int]:
        """Return and report the waiting zones that a topology still uses although it does not compile."""
        kept = set[int]()
        for held in self._held_bridges():
            # Skip unreachable bridges, because no conntrack zone is reused while a bridge is unreachable.
            if held in self._unreachable_bridges:
                continue
            used = {zone for zone, _ in zone_uses(self.replica.flows(held).owned)}
            for bridge, uses in self._handover.waiting.items():
                zones = used.intersection(zone for zone, _ in uses)
                if bridge != held and zones:
                    kept |= zones
                    topology = self._desired.ovs.bridges[held].owner.topology
                    reason = (
                        f"a required conntrack zone is still used by topology '{topology}'. That topology "
                        "cannot release the zone, because the topology cannot be compiled"
                    )
                    self.record_failure(bridge, reason)
        return kept

    def _recheck_lost_zones(self) -> None:
        """Request a full update of the bridges whose flows may use a zone that their user has lost.

        An incremental update would miss these flows if the zone's new holder has the same name.
        """
        if not self._zones.to_block:
            return
        for bridge, spec in self._desired.ovs.bridges.items():
            if spec.owner.topology in self._zones.to_block:
                self.replica.unsettle(bridge)
                self._previous_flows.pop(bridge, None)
        self._zones.to_block.clear()

    def _set_targets(self, desired: DesiredState, existing: Collection[str]) -> None:
        """Record the desired state, and decide which of the existing bridges the next step updates."""
        self._desired = desired
        controlled = {name for name, spec in desired.ovs.bridges.items() if spec.controller}
        self.openflow.set_passive(controlled)
        self._controlled = controlled.intersection(existing)
        self._existing = frozenset(existing) - controlled
        self._bridges = sorted(name for name in desired.flows if name in self._existing)

    def _update_bridges(self, bridges: Collection[str]) -> None:
        """Update the bridges. Those with new flows wait for ovs-vswitchd at the same time."""
        self._recheck_lost_zones()
        changed = []
        for bridge in bridges:
            if self.replica.settled(bridge) is self._desired.flows[bridge]:
                self._update_bridge(bridge)
            else:
                changed.append(bridge)
        ask_bridges(self._update_bridge, changed, few=1)

    def _update_bridge(self, bridge: str) -> None:
        for step in (self._update_meters, self._update_groups, self._update_flows):
            if bridge not in self._unreachable_bridges:
                self._run_step(bridge, step)

    def _run_step(self, bridge: str, step: Callable[[str], None]) -> None:
        self._on_step(f"waiting for bridge '{bridge}'")
        try:
            step(bridge)
        except RetryableError as error:
            self._mark_unreachable(bridge, error)

    def _mark_unreachable(self, bridge: str, error: RetryableError) -> None:
        self._unreachable_bridges.add(bridge)
        self.record_failure(bridge, str(error))

    def _learn_zone_users(self, bridge: str) -> None:
        self._zones.learn_users(bridge, self.replica.flows(bridge).owned)

    def _keep_manual[K: Hashable, V](
        self, bridge: str, noun: str, wanted: dict[K, V], observed: Mapping[K, V]
    ) -> dict[K, V]:
        """Return the flows, meters or groups to install. That is `wanted` itself without manual changes."""
        if not self.manual.is_enabled:
            return wanted
        kept = self.manual.overlay(self._table(bridge, noun), wanted, observed)
        return wanted if kept is None else kept

    def _note_installed(self, bridge: str, flows: PartedTable) -> None:
        if self.manual.is_enabled:
            self.manual.note_installed(self._table(bridge, "flow"), flows.whole)

    def _table(self, bridge: str, noun: str) -> Table:
        session = self.openflow.ask(bridge, lambda channel: channel)
        return Table(self._desired.ovs.bridges[bridge].owner, bridge, noun, session)

    def _update_flows(self, bridge: str) -> None:
        observed = self.replica.flows(bridge)
        target = self._desired.flows[bridge]
        settled = self.replica.settled(bridge)
        if settled is target:
            self._note_installed(bridge, target)
            return
        if settled is not None:
            self._previous_flows[bridge] = settled, observed
            # Mark the bridge as out of sync first, in case the flow update fails or is interrupted.
            self.replica.unsettle(bridge)
        # An incremental update is possible only if the cached flows have not changed since the baseline.
        baseline, baseline_observed = self._previous_flows.get(bridge, (None, None))
        if baseline is not None and baseline_observed is observed:
            if self._update_changed_flows(bridge, target, baseline, observed):
                self._handover.waiting.pop(bridge, None)
                self.replica.settle(bridge, target)
                self._note_installed(bridge, target)
                return
            # Fetch the flows again, because the incremental update may have replaced the cache entry.
            observed = self.replica.flows(bridge)
        self._update_all_flows(bridge, target, observed)

    def _update_all_flows(self, bridge: str, target: PartedTable, observed: ObservedFlows) -> None:
        """Compare all flows of a bridge with `target`, and install the differences."""
        whole = target.whole
        uses = zone_uses(whole)
        self._prepare_unused_zones(bridge, uses)
        desired = self._handover.closed(bridge, whole, uses)
        desired = self._keep_manual(bridge, "flow", desired, observed.owned)
        # Both return another object if some flows are blocked until a zone is flushed, or are kept.
        has_other_flows = desired is not whole
        if has_other_flows or observed.owned != whole:
            self._install_flows(bridge, desired, observed.owned, observed.foreign, whole=True)
            if has_other_flows or self.replica.flows(bridge).owned != desired:
                return
        self.replica.settle_whole(bridge, target)

    def _update_changed_flows(
        self, bridge: str, target: PartedTable, before: PartedTable, observed: ObservedFlows
    ) -> bool:
        """Update a bridge incrementally, sending only the differences between `before` and `target`.

        Returns False if the caller must fall back to a full update.
        """
        old, new = target.changed_since(before)
        for key in new:
            if key not in old and (key in observed.owned or key in observed.foreign):
                return False  # The bridge already has a flow that should be new.
        if not self._prepare_unused_zones(bridge, zone_uses(new)):
            return False
        self._install_flows(bridge, new, old, foreign={})
        installed = self.replica.flows(bridge)
        return installed is observed and all(
            installed.owned.get(key) == new.get(key) for key in old.keys() | new.keys()
        )

    def _install_flows(
        self, bridge: str, desired: FlowTable, existing: FlowTable, foreign: FlowTable, *, whole: bool = False
    ) -> None:
        """Install a bridge's desired flows in one OpenFlow bundle, and verify the result.

        Only the differences from the installed flows (`existing`) are sent. `whole` is true if the tables
        contain all flows of the bridge, and false for an incremental update.
        """
        conflicts = desired.keys() & foreign.keys()
        for key in conflicts:
            self._flow_failed(
                bridge,
                key,
                desired,
                (
                    "a flow of another program has the same match and priority as a flow that vswitchctl "
                    "must install"
                ),
            )
        delta = diff(desired, existing)
        add = delta.add
        if delta.change or conflicts:  # Adding a flow replaces the one with the same key.
            add = {key: wanted for key, (_, wanted) in delta.change.items()}
            add |= without_keys(delta.add, conflicts)
        if bridge in self._without_groups:
            # A flow with a missing group would fail the bundle. Without it, traffic takes the first path.
            postponed = {key for key, value in add.items() if uses_group(value)}
            add = without_keys(add, postponed)
            outdated = {key: existing[key] for key in postponed & existing.keys()}
            delta = replace(delta, remove=delta.remove | outdated)
        if not add and not delta.remove:
            return
        if whole:
            self.pass_changes.flows.append((bridge, delta))
        self.pass_changes.sent(bridge, len(add) + len(delta.remove))
        progress = self._begin(f"flows of {bridge}", len(add) + len(delta.remove))
        counted = _deleted_rule_cookies(removed=delta.remove, added=add)
        old_values = (old_value for old_value, _ in delta.change.values())
        try:
            refused = self.openflow.apply(
                bridge, add, list(delta.remove), progress, counted, blank=whole and not existing
            )
            values = chain(add.values(), delta.remove.values(), old_values)
            installed = self.replica.read_back(bridge, chain(add, delta.remove), values)
        # Discard the cached flows, because the switch may apply the changes despite the error.
        except RetryableError:
            self.replica.forget(bridge)
            raise
        for failure in refused:
            self._flow_failed(bridge, failure.key, desired, failure.message)
        changed = chain(add, delta.remove)
        wrong = installed != desired and any(installed.get(key) != desired.get(key) for key in changed)
        if wrong and not refused and not conflicts and bridge not in self._without_groups:
            self.record_failure(
                bridge, "the flows on the bridge differ from the flows that the daemon has just installed"
            )

    def _wanted_meters(self, bridge: str) -> MeterTable:
        observed = self.replica.meters(bridge)
        supported = supported_meters(self._desired.meters.get(bridge, {}), observed.most)
        return self._keep_manual(bridge, "meter", dict(supported), observed.owned)

    def _wanted_groups(self, bridge: str) -> GroupTable:
        desired = self._desired.groups.get(bridge, {})
        return self._keep_manual(bridge, "group", dict(desired), self.replica.groups(bridge))

    def _update_meters(self, bridge: str) -> None:
        """Add and update the meters of a bridge. A meter must exist before a flow refers to it."""
        observed = self.replica.meters(bridge)
        delta = diff(self._wanted_meters(bridge), observed.owned)
        updates = delta.add | {meter_id: wanted for meter_id, (_, wanted) in delta.change.items()}
        if delta:
            self.pass_changes.meters.append((bridge, delta))
        if updates:
            self._apply_meters(bridge, put=updates, present=delta.change, remove=())
        if any(map(limits_packet_ins, delta.add)):
            self._bind_packet_in_meters(bridge)

    def _bind_packet_in_meters(self, bridge: str) -> None:
        """Reinstall the flows that send packets to the controller, so that they use newly added meters.

        Open vSwitch binds a controller action to its meter only when the flow is added
        (ofproto_fix_controller_action in ofproto/ofproto.c).
        """
        installed = self.replica.flows(bridge).owned
        flows = {key: value for key, value in installed.items() if table_id(key) == PUNT.id}
        if flows:
            progress = self._begin(f"flows of {bridge}", len(flows))
            for failure in self.openflow.apply(bridge, flows, [], progress):
                self._flow_failed(bridge, failure.key, flows, failure.message)

    def _delete_unused_meters(self, bridge: str) -> None:
        """Delete the unwanted meters of a bridge, after the flows have stopped referring to them."""
        desired = self._desired.meters.get(bridge, {})
        observed = self.replica.meters(bridge).owned
        unused = observed.keys() - desired.keys() - self._wanted_meters(bridge).keys()
        if unused:
            self._apply_meters(bridge, put={}, present=(), remove=unused)

    def _apply_meters(
        self, bridge: str, put: MeterTable, present: Collection[int], remove: Collection[int]
    ) -> None:
        progress = self._begin(f"meters of {bridge}", len(put) + len(remove))
        # Discard the cached meters first, because the switch may apply the changes without replying.
        self.replica.forget_meters(bridge)
        refused = self.openflow.apply_meters(bridge, put, present, sorted(remove))
        progress(len(put) + len(remove))
        for meter, reason in refused.items():
            owner = self._desired.meter_owners.get((bridge, meter))
            self.record_failure(bridge, f"the switch refused meter {meter}: {reason}", owner)
        installed = self.replica.meters(bridge).owned
        wrong = [
            meter for meter, wanted in put.items() if meter not in refused and installed.get(meter) != wanted
        ]
        if wrong:
            self.record_failure(
                bridge,
                (
                    "these meters on the bridge differ from the meters that the daemon has just installed: "
                    f"{wrong}"
                ),
            )

    def _update_groups(self, bridge: str) -> None:
        """Add and repair the groups of a bridge. A group must exist before a flow refers to it."""
        self._without_groups.discard(bridge)
        try:
            desired = self._wanted_groups(bridge)
            delta = diff(desired, self.replica.groups(bridge))
            if delta:
                self.pass_changes.groups.append((bridge, delta))
            if delta.change:  # The repair changes the forwarding, although no flow changes.
                self.pass_changes.sent(bridge, len(delta.change))
            if delta.add or delta.change:
                updates = {number: desired[number] for number in (*delta.add, *delta.change)}
                self._apply_groups(bridge, put=updates, present=delta.change, remove=())
        except ApplyError as error:  # The flows must still be updated, because an ACL may have changed.
            self._without_groups.add(bridge)
            self.record_failure(bridge, str(error))

    def _delete_unused_groups(self, bridge: str) -> None:
        """Delete the unwanted groups of a bridge, after the flows have stopped referring to them."""
        if bridge in self._without_groups or bridge in self._unreachable_bridges:
            return
        unused = self.replica.groups(bridge).keys() - self._wanted_groups(bridge).keys()
        if unused:
            self._apply_groups(bridge, put={}, present=(), remove=sorted(unused))

    def _apply_groups(
        self, bridge: str, put: GroupTable, present: Collection[int], remove: Collection[int]
    ) -> None:
        """Change groups and read them back. Raises Unreachable, or ApplyError if the result is wrong."""
        progress = self._begin(f"groups of {bridge}", len(put) + len(remove))
        # Discard the cached groups first, because the switch may apply the changes without replying.
        self.replica.forget_groups(bridge)
        refused = self.openflow.apply_groups(bridge, put, present, remove)
        progress(len(put) + len(remove))
        installed = self.replica.groups(bridge)
        for number in (*put, *remove):
            if number in refused:
                raise ApplyError(f"the switch refused group {number}: {refused[number]}")
            if installed.get(number) != put.get(number):
                raise ApplyError(f"group {number} differs from the group that the daemon has just installed")

    def _prepare_unused_zones(self, bridge: str, given: Collection[ZoneUse]) -> bool:
        """Try to flush the conntrack zones that a bridge is about to use. Return True on success.

        Nothing is flushed if the flows of another interface might still use one of the zones.
        """
        with self._flushing:
            uses = self._zones.not_flushed(given)
            if not uses:
                return True
            # An early flush needs zones without a former user, and knowledge of every bridge's flows.
            if self._zones.had_another(uses) or not self._zones.seen.issuperset(self._existing):
                return False
            if self._zones.grantable(uses) != uses:
                return False
            try:
                self._flush(uses, [bridge])
            except RetryableError:  # `open_zones()` retries the conntrack flush later.
                return False
        return True

    def _flush(self, uses: Collection[ZoneUse], bridges: Collection[str]) -> None:
        """Flush conntrack zones on every datapath, and record which interface now owns each zone.

        `bridges` names the bridges that will use the zones. Raises Unreachable or ApplyError.
        """
        specs = self._desired.ovs.bridges
        datapaths = {name: specs[name].datapath_type for name in self._reachable_bridges()}
        needed_datapaths = {specs[name].datapath_type for name in bridges}
        if not needed_datapaths.issubset(datapaths.values()):
            raise Unreachable(
                "cannot reuse a conntrack zone yet: the zone must first be flushed through a bridge, "
                "but no bridge on the zone's datapath replies"
            )
        for bridge in pick_bridge_per_datapath(datapaths):
            whole_zones = []
            for zone, user in sorted(uses):
                outdated = self._zones.outdated_connections((zone, user), datapaths[bridge])
                if outdated is None:
                    whole_zones.append(zone)
                else:
                    self.openflow.flush_connections(bridge, outdated)
            self.openflow.flush_zones(bridge, whole_zones)
        self._zones.flushed(uses)

    def read_final_counts(self, ports: Mapping[PortKey, int]) -> None:
        """Read the counters of ports before they are removed. A bridge that does not reply loses them."""
        queue = self.openflow.final_counts
        read = cache(self.openflow.counters)
        with suppress(RetryableError):
            for port, number in ports.items():
                if queue.is_wanted and self.openflow.connected(port.bridge):
                    counts = read(port.bridge, ())
                    queue.append(
                        FinalCount(port.name, counts.ports.get(number, ()), counts.moment, ends=False)
                    )

    def updated_bridges(self) -> set[str]:
        """Return the bridges on which this pass has installed the flows of the current topologies."""
        return set(self._reachable_bridges()).difference(self._held_bridges())

    def clear_released_state(self, bridge: str, released: BridgeHolders, current: BridgeHolders) -> bool:
        """Delete what a bridge has learned or counted for former holders. Return True on success."""
        state = ReleasedState(self.openflow, self.replica, bridge, released, current)
        self._run_step(bridge, lambda _: state.clear())
        if bridge in self._unreachable_bridges:
            self.replica.forget(bridge)
        return bridge not in self._unreachable_bridges

    def open_zones(self, ovs: Ovs) -> None:
        """Flush the conntrack zones that have passed to new holders, and install their flows.

        Each interface or router that stays blocked is reported. Delete obsolete bridges before calling this
        method, because their flows may still use the zones.
        """
        if self._handover.waiting:
            self._flush_waiting_zones(ovs)
        for bridge, uses in sorted(self._handover.waiting.items()):
            self._report_blocked(bridge, uses)

    def _flush_waiting_zones(self, ovs: Ovs) -> None:
        held_zones = self._keep_held_zones_closed()
        waiting = sorted(self._handover.waiting)
        try:
            for bridge in sorted(self._leftover_bridges(ovs) - self._zones.seen):
                self._zones.learn_users(bridge, self.openflow.read_apart(bridge).owned)
            # A zone that was flushed for one bridge is not flushed again, because it may be in use already.
            grantable = self._zones.grantable(self._handover.uses())
            uses = {(zone, user) for zone, user in grantable if zone not in held_zones}
            blocker = self._describe_zone_blockers(ovs) if self._zones.had_another(uses) else ""
            if blocker:
                raise Unreachable(f"cannot reuse a conntrack zone yet: {blocker}")
            if uses:
                self._flush(uses, waiting)
        except RetryableError as error:
            # Record the error only for reachable bridges, as unreachable bridges already have an error.
            for bridge in waiting:
                if bridge not in self._unreachable_bridges:
                    self.record_failure(bridge, str(error))
            return
        for bridge in waiting:
            self._run_step(bridge, self._update_flows)

    def _report_blocked(self, bridge: str, uses: Collection[ZoneUse]) -> None:
        """Record why the flows of these users stay blocked on a bridge.

        A tenant can read the status of its interfaces, so only the bridge's error may name other objects.
        """
        bridge_owner = self._desired.ovs.bridges[bridge].owner
        unflushed = list[str]()
        for zone, user in sorted(uses):
            owner = self._desired.cookies.get(user, bridge_owner)
            if self._zones.is_contested((zone, user)):
                reason = (
                    f"{owner.label} is blocked, because another interface or router on this host has the "
                    f"same conntrack zone {zone}. To assign a free zone, apply the topology's file again"
                )
                self.record_failure(bridge, reason, owner)
            else:
                self.pending[owner] = f"{owner.label} is blocked until conntrack zone {zone} has been flushed"
                unflushed.append(owner.label)
        if unflushed:
            cause = self.failures.get(bridge_owner, f"bridge '{bridge}': a conntrack zone is not flushed yet")
            self.failures[bridge_owner] = f"{cause}. This blocks {list_some(unflushed)}"

    def _reachable_bridges(self) -> list[str]:
        return [bridge for bridge in self._bridges if bridge not in self._unreachable_bridges]

    def _describe_zone_blockers(self, ovs: Ovs) -> str:
        """Return a message naming the bridges that block the reuse of conntrack zones, or ''.

        Unreachable bridges and leftover bridges block reuse, because their old flows may still use the zones.
        """
        bridges = self._leftover_bridges(ovs) | self._unreachable_bridges
        return ", ".join(
            f"bridge '{name}' may still have flows that use the old conntrack zone"
            for name in sorted(bridges)
        )

    def _leftover_bridges(self, ovs: Ovs) -> set[str]:
        """Return the bridges that are no longer declared but could not be deleted."""
        return ovs.read().owned.bridges.keys() - self._desired.ovs.bridges.keys()

    def _flow_failed(self, bridge: str, key: FlowKey, desired: FlowTable, reason: str) -> None:
        owner = self._desired.cookies.get(without_rule(cookie(desired[key]))) if key in desired else None
        self.record_failure(bridge, reason, owner)

    def record_failure(self, bridge: str, reason: str, owner: Owner | None = None) -> None:
        """Record a failed bridge update as an error of `owner`, or of the bridge if `owner` is None."""
        self._previous_flows.pop(bridge, None)
        self.failures[owner or self._desired.ovs.bridges[bridge].owner] = f"bridge '{bridge}': {reason}"
