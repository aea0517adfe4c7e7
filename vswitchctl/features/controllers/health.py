"""Report whether a bridge is connected to its user's controller, which is all that the daemon can tell."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import PROBE_TIMEOUT, Check, HealthSnapshot
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.drivers.ovsdb.select import as_list, select
from vswitchctl.errors import Unreachable
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.topology.queries.controllers import controlled_bridges


def _connected_bridges(remote: str) -> set[str]:
    columns = {"Bridge": ("name", "controller"), "Controller": ("_uuid", "is_connected")}
    rows = select(remote, "Open_vSwitch", columns, PROBE_TIMEOUT)
    connected = {row["_uuid"] for row in rows["Controller"] if row["is_connected"]}
    return {row["name"] for row in rows["Bridge"] if connected.intersection(as_list(row["controller"]))}


def _remedy(controller: str, host: str) -> str:
    if controller.startswith("ssl:"):
        return f"Start the controller, and give Open vSwitch on host {host} a certificate: ovs-vsctl set-ssl"
    command = f"vswitchctl app run --listen {controller} APP.py"
    return f"Start the controller on host {host}, for example with: {command}"


def observe_controllers(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    bridges = {name: spec for name, spec in snapshot.last_pass.desired.ovs.bridges.items() if spec.controller}
    if not bridges:
        return
    try:
        connected = _connected_bridges(sources.settings().ovs_remote)
    except Unreachable:  # The health of Open vSwitch reports this.
        return
    for stored in snapshot.topologies:
        for name, node in controlled_bridges(stored.topology).items():
            if name not in bridges:
                continue
            owner = bridges[name].owner
            view = partial(Fault, kind="switch", name=name, topology=owner.topology, entity=owner.entity)
            if name in connected:
                reason = f"the controller {node.controller} decides what its bridges forward"
                yield view(severity=Health.UNCHECKED, reason=reason)
                continue
            yield view(
                severity=Health.DEGRADED,
                reason=f"bridge {name} is not connected to its controller {node.controller}, so it forwards "
                "only what its present flows allow",
                remedy=_remedy(node.controller or "", snapshot.host),
                source=stored.source(owner.entity),
                cause=f"controller:{snapshot.host}:{node.controller}",
            )


def _create(sources: HealthSources) -> FeatureHealth:
    return FeatureHealth(checks=(Check(partial(observe_controllers, sources), ("switch",)),))


HOOKS = HealthHooks(_create)
