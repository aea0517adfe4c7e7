"""Say in a plan that a user's controller decides about traffic, and keep datapath IDs unique on a host."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.errors import Conflict
from vswitchctl.model.document.controllers import LOCAL_PORT_WARNING
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Bridge, Topology
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.planning.feature_hooks import HostChange, HostCheck, PlanHooks
from vswitchctl.topology.queries.controllers import controlled_bridges


def refuse_taken_dpids(check: HostCheck) -> None:
    for name, bridge in controlled_bridges(check.topology).items():
        for other, spec in check.ovs.owned.bridges.items():
            if spec.dpid and spec.dpid == bridge.dpid and spec.owner.topology != check.topology.name:
                raise Conflict(
                    f"bridge '{name}' cannot have the datapath ID {spec.dpid}, because bridge '{other}' of "
                    f"topology '{spec.owner.topology}' has it",
                    "choose another value for 'dpid'",
                )


def warn_of_controllers(topology: Topology, stored: Stored | None) -> Iterator[WarningView]:
    """Yield one warning for each controller in every plan that changes the topology."""
    if stored is not None and stored.topology == topology:
        return
    by_controller: dict[str, list[str]] = {}
    for name, bridge in controlled_bridges(topology).items():
        by_controller.setdefault(bridge.controller or "", []).append(name)
    for controller, names in by_controller.items():
        entity = Section.NODES.id(names[0])
        yield WarningView(
            code="own-controller",
            entity=entity,
            message=f"the controller {controller} decides what passes {', '.join(names)}, so any traffic "
            "that this plan lists for their endpoints is only possible. It can also affect the tracked "
            "connections of all tenants on its host",
        )
        if controller.startswith("tcp:"):
            yield WarningView(
                code="unprotected-controller",
                entity=entity,
                message=f"{controller}: {LOCAL_PORT_WARNING}",
                remedy="use a Unix socket or TLS",
            )


def list_handovers(change: HostChange) -> Iterator[InterruptionView]:
    """Yield an interruption for each bridge that stays, but gains or loses its controller."""
    if change.after is None:
        return
    old = change.before.topology
    new = change.after.topology
    controlled = controlled_bridges(new)
    gained_or_lost_controller = controlled_bridges(old).keys() ^ controlled.keys()
    for name in sorted(gained_or_lost_controller):
        if type(old.nodes.get(name)) is not Bridge or type(new.nodes.get(name)) is not Bridge:
            continue
        installer = "its controller" if name in controlled else "vswitchctl"
        yield InterruptionView(
            kind=InterruptionKind.RECREATED,
            entity=Section.NODES.id(name),
            message=f"recreates the ports of bridge '{name}' and deletes its flows, which stops the traffic "
            f"across it until {installer} has installed new flows",
        )


HOOKS = PlanHooks(
    refuse_on_host=refuse_taken_dpids, change_warnings=warn_of_controllers, interruptions=list_handovers
)
