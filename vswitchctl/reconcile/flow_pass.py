"""Flows and meters in one pass: each bridge is corrected in one bundle, and read back."""

from __future__ import annotations

from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from threading import Lock

from vswitchctl.drivers.openflow import ObservedFlows, OpenFlowDriver
from vswitchctl.drivers.openflow.driver import SESSION_TIMEOUT
from vswitchctl.errors import RetryableError, Unreachable
from vswitchctl.model.flow import FlowKey, FlowTable, PartedTable, cookie, table_id
from vswitchctl.model.meter import MeterTable, limits_packet_ins, supported_meters
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.pipeline.cookies import rule_number, without_rule
from vswitchctl.pipeline.tables import PUNT, RULE_TABLES
from vswitchctl.pipeline.zones import ZoneUse, zone_uses
from vswitchctl.reconcile.diff import diff
from vswitchctl.reconcile.flow_replica import FlowReplica
from vswitchctl.reconcile.passes import PassChanges
from vswitchctl.reconcile.protocol import Begin, Ovs
from vswitchctl.reconcile.reused_zones import Handover, Zones, one_of_each
from vswitchctl.time_scale import scaled

NEW_SECONDS = scaled(1.0)
"""Timeout for ovs-vswitchd to make new bridges, which takes it some milliseconds. `correct` waits longer."""

AT_ONCE = 8
"""Maximum number of bridges with flows that are corrected at the same time."""


class FlowPass:
    """Brings the flows and meters of a host's bridges to their desired state."""

    def __init__(
        self,
        openflow: OpenFlowDriver,
        replica: FlowReplica,
        zones: Zones,
        begin: Begin,
        on_step: Callable[[str], None] = lambda _: None,
    ) -> None:
        """`on_step` is called with a description before each step that waits for a bridge."""
        self._on_step = on_step
        self.replica = replica
        self.pass_changes = PassChanges()
        self.failures: dict[Owner, str] = {}
        self._openflow = openflow
        self._zones = zones
        self._begin = begin
        self._handover = Handover(zones)
        self._desired = DesiredState()
        self._existing: frozenset[str] = frozenset()
        self._there: list[str] = []
        self._flushing = Lock()
        self._unanswered: set[str] = set()
        self._former: dict[str, tuple[PartedTable, ObservedFlows]] = {}
        """Flows that bridges had before this pass changed them, while nothing has failed there; and the read
        that they were equal to: a later one may have changes of others."""

    def fill(self, desired: DesiredState, new: Collection[str], existing: Collection[str]) -> None:
        """Make the flows of new bridges while their ports' devices are made.

        `correct` retries what fails, and reports the error.
        """
        self._plan(desired, {*existing, *new})
        self._reach(NEW_SECONDS)
        self._correct([bridge for bridge in self._answering() if bridge in new])
        self._handover = Handover(self._zones)
        self._unanswered.clear()
        self.failures.clear()

    def correct_ahead(
        self, desired: DesiredState, bridges: Collection[str], existing: Collection[str]
    ) -> None:
        """Correct these bridges while Open vSwitch opens their new ports. existing: others that there are."""
        self._plan(desired, {*existing, *bridges})
        for bridge in bridges:
            try:
                self._meter(bridge)
                self._flow(bridge)
            except RetryableError:  # `correct` retries it, and reports the error
                self._former.pop(bridge, None)

    def correct(self, desired: DesiredState, bridges: Collection[str]) -> None:
        """Correct every bridge that is desired and exists. bridges: those that exist."""
        self._plan(desired, bridges)
        self._reach(SESSION_TIMEOUT)
        self._correct(self._answering())
        for bridge in self._answering():
            self._on(bridge, self._unmeter)

    def _reach(self, timeout: float) -> None:
        """Wait for sessions with all bridges, and learn which zones they use."""
        bridges = [*self._there, *self._held_without_flows()]
        self._openflow.connect(bridges)
        self.replica.keep(bridges)
        for bridge, error in self._openflow.reach_all(bridges, timeout).items():
            self._is_silent(bridge, error)
        for bridge in bridges:
            if bridge not in self._unanswered:
                self._on(bridge, self._look)

    def _held(self) -> list[str]:
        """Return the bridges of topologies that do not compile."""
        faults, bridges = self._desired.faults, self._desired.ovs.bridges
        if not faults:
            return []
        return [name for name in self._existing & bridges.keys() if bridges[name].owner.topology in faults]

    def _held_without_flows(self) -> list[str]:
        """Return the held bridges whose flows are not changed. They still need a session for packet-ins."""
        return [bridge for bridge in self._held() if bridge not in self._desired.flows]

    def _keep_held_zones_closed(self) -> None:
        """Prevent interfaces from getting a conntrack zone that the flows of a held bridge still use."""
        for held in self._held():
            if held in self._unanswered:  # `_old_users` names this bridge.
                continue
            used = {zone for zone, _ in zone_uses(self.replica.flows(held).owned)}
            for bridge, uses in list(self._handover.waiting.items()):
                if bridge != held and any(zone in used for zone, _ in uses):
                    del self._handover.waiting[bridge]
                    topology = self._desired.ovs.bridges[held].owner.topology
                    reason = (
                        f"a required conntrack zone is still used by topology '{topology}'. That topology "
                        "cannot release the zone, because the topology cannot be compiled"
                    )
                    self._bridge_failed(bridge, reason)

    def _plan(self, desired: DesiredState, existing: Collection[str]) -> None:
        self._desired = desired
        self._existing = frozenset(existing)
        self._there = sorted(name for name in desired.flows if name in self._existing)

    def _correct(self, bridges: Collection[str]) -> None:
        """Correct meters, then the flows of several bridges at once: each waits for the same ovs-vswitchd."""
        for bridge in bridges:
            self._on(bridge, self._meter)
        bridges = [one for one in bridges if one not in self._unanswered]
        changed = [one for one in bridges if self.replica.settled(one) is not self._desired.flows[one]]
        if len(changed) < 2:
            for bridge in changed:
                self._on(bridge, self._flow)
            return
        with ThreadPoolExecutor(min(len(changed), AT_ONCE), "flows") as threads:
            for _ in threads.map(lambda bridge: self._on(bridge, self._flow), changed):
                continue  # raises what one of them raised

    def _on(self, bridge: str, do: Callable[[str], None]) -> None:
        self._on_step(f"waiting for bridge '{bridge}'")
        try:
            do(bridge)
        except RetryableError as error:
            self._is_silent(bridge, error)

    def _is_silent(self, bridge: str, error: RetryableError) -> None:
        self._unanswered.add(bridge)
        self._bridge_failed(bridge, str(error))

    def _look(self, bridge: str) -> None:
        self._zones.learn_users(bridge, self.replica.flows(bridge).owned)

    def _flow(self, bridge: str) -> None:
        observed, target = self.replica.flows(bridge), self._desired.flows[bridge]
        settled = self.replica.settled(bridge)
        if settled is target:
            return
        if settled is not None:
            self._former[bridge] = settled, observed
            self.replica.unsettle(bridge)  # until they are right: a pass may fail, or be cut short
        before, read = self._former.get(bridge, (None, None))
        if before is not None and read is observed:
            if self._flow_parts(bridge, target, before, observed):
                self.replica.settle(bridge, target)
                return
            observed = self.replica.flows(bridge)  # they may be right, read whole after many changes
        whole = target.whole
        if observed.owned != whole:
            is_open = self._open_new(bridge, self._zones.given(whole, observed.owned))
            desired = whole if is_open else self._handover.closed(bridge, whole, observed.owned)
            self._make(bridge, desired, observed.owned, observed.foreign, whole=True)
            if desired is not whole or self.replica.flows(bridge).owned != desired:
                return
        self.replica.settle_whole(bridge, target)

    def _flow_parts(
        self, bridge: str, target: PartedTable, before: PartedTable, observed: ObservedFlows
    ) -> bool:
        """Correct only flows in parts that differ from `before`, which is what is there.

        False where they are not right after that, or where the whole bridge has to be compared.
        """
        was, now = target.changed_since(before)
        taken = (key for key in now if key not in was and (key in observed.owned or key in observed.foreign))
        if any(taken) or not self._open_new(bridge, self._zones.given(now, was)):
            return False
        self._make(bridge, now, was, {})
        found = self.replica.flows(bridge)
        return found is observed and all(
            found.owned.get(key) == now.get(key) for key in was.keys() | now.keys()
        )

    def _make(
        self, bridge: str, desired: FlowTable, there: FlowTable, foreign: FlowTable, *, whole: bool = False
    ) -> None:
        """Turn observed into desired flows in one bundle, and read back. whole: both are the bridge's."""
        taken = desired.keys() & foreign.keys()
        for key in taken:
            self._flow_failed(
                bridge,
                key,
                desired,
                (
                    "a flow of another program has the same match and priority as a flow that vswitchctl "
                    "must install"
                ),
            )
        delta = diff(desired, there)
        add = delta.add
        if delta.change or taken:
            add = {key: wanted for key, (_, wanted) in delta.change.items()}
            add |= {key: wanted for key, wanted in delta.add.items() if key not in taken}
        if not add and not delta.remove:
            return
        if whole:
            self.pass_changes.flows.append((bridge, delta))
        self.pass_changes.sent(bridge, len(add) + len(delta.remove))
        progress = self._begin(f"flows of {bridge}", len(add) + len(delta.remove))
        # Hit counts are kept for rules that no port of the bridge has any more.
        left = {cookie(value) for key, value in delta.remove.items() if table_id(key) in RULE_TABLES}
        counted = {one for one in left if rule_number(one)}
        if counted:
            counted -= {cookie(value) for value in add.values()}
        former = (there for there, _ in delta.change.values())
        try:
            refused = self._openflow.apply(
                bridge, add, list(delta.remove), progress, counted, blank=whole and not there
            )
            values = chain(add.values(), delta.remove.values(), former)
            found = self.replica.read_back(bridge, chain(add, delta.remove), values)
        except RetryableError:  # it may have made them all the same, or make them yet
            self.replica.forget(bridge)
            raise
        for failure in refused:
            self._flow_failed(bridge, failure.key, desired, failure.message)
        changed = chain(add, delta.remove)
        wrong = found != desired and any(found.get(key) != desired.get(key) for key in changed)
        if wrong and not refused and not taken:
            self._bridge_failed(
                bridge, "the flows on the bridge differ from the flows that the daemon has just installed"
            )

    def _meter(self, bridge: str) -> None:
        """Add and change meters, before flows refer to them."""
        observed = self.replica.meters(bridge)
        delta = diff(supported_meters(self._desired.meters.get(bridge, {}), observed.most), observed.owned)
        put = delta.add | {one: wanted for one, (_, wanted) in delta.change.items()}
        if delta:
            self.pass_changes.meters.append((bridge, delta))
        if put:
            self._apply_meters(bridge, put, delta.change, ())
        if any(map(limits_packet_ins, delta.add)):
            self._bind_packet_in_meters(bridge)

    def _bind_packet_in_meters(self, bridge: str) -> None:
        """Write the flows of table punt again, so that they use the meters that were just added.

        Open vSwitch looks up the meter of a controller action only when the flow is added, and keeps the flow
        when the meter is deleted (ofproto_fix_controller_action in ofproto/ofproto.c).
        """
        flows = {key: value for key, value in self.replica.flows(bridge).owned.items() if key[0] == PUNT.id}
        if flows:
            progress = self._begin(f"flows of {bridge}", len(flows))
            for failure in self._openflow.apply(bridge, flows, [], progress):
                self._flow_failed(bridge, failure.key, flows, failure.message)

    def _unmeter(self, bridge: str) -> None:
        """Remove meters, once no flow refers to them."""
        desired, observed = self._desired.meters.get(bridge, {}), self.replica.meters(bridge).owned
        unused = observed.keys() - desired.keys()
        if unused:
            self._apply_meters(bridge, {}, (), unused)

    def _apply_meters(
        self, bridge: str, put: MeterTable, there: Collection[int], remove: Collection[int]
    ) -> None:
        progress = self._begin(f"meters of {bridge}", len(put) + len(remove))
        self.replica.forget_meters(bridge)  # before: without an answer, it may have made them all the same
        refused = self._openflow.apply_meters(bridge, put, there, sorted(remove))
        progress(len(put) + len(remove))
        for one, reason in refused.items():
            owner = self._desired.meter_owners.get((bridge, one))
            self._bridge_failed(bridge, f"the switch refused meter {one}: {reason}", owner)
        back = self.replica.meters(bridge).owned
        wrong = [one for one, wanted in put.items() if one not in refused and back.get(one) != wanted]
        if wrong:
            self._bridge_failed(
                bridge,
                (
                    "these meters on the bridge differ from the meters that the daemon has just installed: "
                    f"{wrong}"
                ),
            )

    def _open_new(self, bridge: str, given: Collection[ZoneUse]) -> bool:
        """Whether its flows may lead into these zones now: where no interface had them before, flush them.

        False until the flows of every bridge were read once, for these may lead into the zones, too.
        """
        with self._flushing:
            uses = self._zones.not_flushed(given)
            if not uses:
                return True
            if self._zones.had_another(uses) or not self._zones.seen.issuperset(self._existing):
                return False
            try:
                self._flush(uses, [bridge])
            except RetryableError:  # `open_zones` retries it, and reports the error
                return False
        return True

    def _flush(self, uses: Collection[ZoneUse], bridges: Collection[str]) -> None:
        """Flush the zones on every datapath, and record their interfaces. Raises Unreachable, ApplyError.

        bridges: those that are to lead into them.
        """
        specs = self._desired.ovs.bridges
        datapaths = {name: specs[name].datapath_type for name in self._answering()}
        if not {specs[name].datapath_type for name in bridges} <= set(datapaths.values()):
            raise Unreachable(
                "cannot reuse a conntrack zone yet: the zone must first be flushed through a bridge, "
                "but no bridge on the zone's datapath replies"
            )
        for bridge in one_of_each(datapaths):
            self._openflow.flush_zones(bridge, sorted(zone for zone, _ in uses))
        self._zones.flushed(uses)

    def open_zones(self, ovs: Ovs) -> None:
        """Flush the conntrack zones that got another interface, and open them to it.

        Comes after removals, so that bridges which go have taken the old interface's flows with them.
        """
        if self._handover.waiting:
            self._keep_held_zones_closed()
        waiting = sorted(self._handover.waiting)
        if not waiting:
            return
        uses = self._zones.not_flushed(self._handover.uses())  # another bridge may lead into one by now
        try:
            for bridge in sorted(self._left(ovs) - self._zones.seen):
                self._zones.learn_users(bridge, self._openflow.read_apart(bridge).owned)
            hindrance = self._old_users(ovs) if self._zones.had_another(uses) else ""
            if hindrance:
                raise Unreachable(f"cannot reuse a conntrack zone yet: {hindrance}")
            self._flush(uses, waiting)
        except RetryableError as error:
            for bridge in (one for one in waiting if one not in self._unanswered):  # it said why
                self._bridge_failed(bridge, str(error))
            return
        for bridge in waiting:
            self._on(bridge, self._flow)

    def _answering(self) -> list[str]:
        return [bridge for bridge in self._there if bridge not in self._unanswered]

    def _old_users(self, ovs: Ovs) -> str:
        """Bridges that may still have flows of a zone's former interface, '' where none."""
        left = self._left(ovs) | self._unanswered
        return ", ".join(
            f"bridge '{name}' may still have flows that use the old conntrack zone" for name in sorted(left)
        )

    def _left(self, ovs: Ovs) -> set[str]:
        """Bridges that are not declared any more, and could not be removed."""
        return ovs.read().owned.bridges.keys() - self._desired.ovs.bridges.keys()

    def _flow_failed(self, bridge: str, key: FlowKey, desired: FlowTable, reason: str) -> None:
        owner = self._desired.cookies.get(without_rule(cookie(desired[key]))) if key in desired else None
        self._bridge_failed(bridge, reason, owner)

    def _bridge_failed(self, bridge: str, reason: str, owner: Owner | None = None) -> None:
        """owner: the entity that failed; None: the bridge itself."""
        self._former.pop(bridge, None)
        self.failures[owner or self._desired.ovs.bridges[bridge].owner] = f"bridge '{bridge}': {reason}"
