"""Describe the Open vSwitch bridges of this host, including the flows that no topology explains."""

from collections import Counter
from collections.abc import Iterator

from vswitchctl.diagnostics.inventory.views import Statuses
from vswitchctl.errors import RetryableError
from vswitchctl.model.flow import PartedTable
from vswitchctl.model.group import GroupTable
from vswitchctl.model.views.inventory import BridgeView
from vswitchctl.pipeline.app import is_third_party
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.bridge_requests import ask_bridges


def ovs_bridge_views(loop: LoopHandle, topology: str | None = None) -> Iterator[BridgeView]:
    """Yield the bridges of this host and of its remote switches, optionally only those of one topology."""
    last_pass = loop.snapshot().last_pass
    desired = last_pass.desired
    states = Statuses(last_pass)
    ports = Counter(key.bridge for key in desired.ovs.ports)
    bridges = {
        name: bridge
        for name, bridge in sorted(desired.ovs.bridges.items())
        if topology in (None, bridge.owner.topology)
    }
    counts = ask_bridges(lambda name: _read_counts(loop, name, desired.groups.get(name, {})), bridges)
    for name, bridge in bridges.items():
        status, reason = states.of(bridge.owner)
        view = BridgeView(
            name=name,
            kind="bridge",
            topology=bridge.owner.topology,
            datapath=bridge.datapath_type,
            controlled=bool(bridge.controller),
            ports=ports[name],
            third_party_apps=_third_party_apps(desired.flows.get(name, PartedTable({}))),
            status=status,
            reason=reason,
        )
        yield view.model_copy(update=counts[name])


def _third_party_apps(flows: PartedTable) -> tuple[str, ...]:
    return tuple(app for app, parts in flows.apps.items() if is_third_party(app) and any(parts.values()))


def _read_counts(loop: LoopHandle, bridge: str, desired_groups: GroupTable) -> dict[str, int | str]:
    """Return the fields of `BridgeView` that come from the switch, as far as it replies."""
    fields: dict[str, int | str] = {}
    try:
        switch = loop.at(bridge)
        is_passive = switch.openflow.is_passive(bridge)
        if is_passive:
            switch.openflow.reach(bridge)  # A new bridge reports its ID when its session begins.
        dpid = switch.openflow.datapath_id(bridge)
        fields["dpid"] = "" if dpid is None else f"{dpid:016x}"
        if is_passive:
            fields["flows"] = sum(switch.openflow.counters(bridge, ()).flows.values())
            fields["foreign_groups"] = 0
            return fields
        flows = switch.flows(bridge)
        fields["flows"] = len(flows.owned)
        fields["foreign_flows"] = len(flows.foreign)
        groups = switch.openflow.read_groups(bridge)
        altered = sum(value != desired_groups.get(number) for number, value in groups.owned.items())
        fields["foreign_groups"] = groups.foreign + altered
    except RetryableError as error:
        fields["read_error"] = error.message
    return fields
