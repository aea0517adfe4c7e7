"""Refuse an SCTP port forward on a datapath that would open all SCTP ports of its target."""

from vswitchctl.changes.feature_hooks import HostCheck
from vswitchctl.compiler.wiring_builder import datapath_type
from vswitchctl.errors import Conflict
from vswitchctl.model.datapath_limits import SCTP_PORTS
from vswitchctl.model.document.nat import Forward
from vswitchctl.model.document.nodes import Bridge
from vswitchctl.model.document.topology import Topology


def refuse_sctp_forwards(check: HostCheck) -> None:
    """Raise Conflict for a new forward. A stored one keeps working, and blocks no other change."""
    added = _list_sctp_forwards(check.whole_topology)
    if check.stored is not None:
        stored = _list_sctp_forwards(check.stored)
        added = [entry for entry in added if entry not in stored]
    if not added:
        return
    bridges = (node for node in check.topology.nodes.values() if type(node) is Bridge)
    datapaths = {datapath_type(bridge, check.facts) for bridge in bridges}
    if any(SCTP_PORTS.applies(datapath, check.read_ovs_version()) for datapath in datapaths):
        router, forward = added[0]
        raise Conflict(
            f"routers/{router}: the forward of SCTP port {forward.port} would let its clients reach every "
            f"SCTP port of the target, because {SCTP_PORTS.reason}",
            SCTP_PORTS.remedy,
        )


def _list_sctp_forwards(topology: Topology) -> list[tuple[str, Forward]]:
    found = []
    for name, router in topology.routers.items():
        found += [(name, forward) for forward in router.forwards if forward.protocol == "sctp"]
    return found
