"""Read the link states of uplinks. The features judge them, each for its own kind of uplink.

On a remote switch, a disabled device is reported as having no carrier.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.diagnostics.health.underlay_layout import UplinkPlace, list_layouts, read_switch
from vswitchctl.drivers.netlink.link_state import read_link_states
from vswitchctl.model.document.placement import is_switch
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.link_verdicts import PortVerdict, Symptom
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.model.views.health import Blockage, Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.graph.physical_lans import networks_of
from vswitchctl.topology.graph.splits import networks_with_detour
from vswitchctl.topology.queries.infrastructure import infrastructure
from vswitchctl.topology.similar_names import list_some

UplinkJudge = Callable[[UplinkPlace, Mapping[str, LinkState], ObservedOvs | None], Fault]


def observe_uplinks(
    loop: LoopHandle, snapshot: HealthSnapshot, judge: UplinkJudge, *, bonded: bool
) -> Iterator[Fault]:
    """Judge the bonds or the plain uplinks of this host and of the remote switches that it manages."""
    for stored, layout in list_layouts(snapshot):
        for uplink in layout.uplinks.values():
            # Skip an uplink that has no port yet, because the sync status reports that problem.
            has_port = uplink.host == snapshot.host and uplink.port in snapshot.last_pass.desired.ovs.ports
            if has_port and uplink.node.bonded == bonded:
                ovs = read_switch(loop, stored, uplink.place)
                fault = _observe_uplink(uplink, ovs, judge)
                verdict = loop.snapshot().verdicts.by_port.get(uplink.device_port)
                if verdict == PortVerdict(Symptom.SILENT) and fault.severity is not Health.DOWN:
                    fault = _silent_uplink(stored, uplink)
                yield fault._replace(source=uplink.source(stored))


def _silent_uplink(stored: Stored, uplink: UplinkPlace) -> Fault:
    devices = "+".join(uplink.node.interfaces)
    return uplink_view(uplink)(
        severity=Health.DOWN,
        reason=f"uplink {devices} of host {uplink.host} has a carrier but gets no reply from the LAN, which "
        f"works for other hosts. {describe_detour(stored, uplink, set(networks_of(uplink.node)))}",
        remedy=f"Check that the port of the physical switch that connects to host {uplink.host} ({devices}) "
        "forwards in both directions and allows the topology's VLANs. Also check the cable and the NIC.",
        blocks=uplink_blocks(uplink),
    )


def describe_detour(stored: Stored, uplink: UplinkPlace, networks: set[str]) -> str:
    """Say whether the traffic of the networks in which an uplink is at fault gets around it."""
    without_detour = networks - networks_with_detour(stored, uplink.name)
    if without_detour:
        return f"No other path leads to the LAN in these networks: {list_some(sorted(without_detour))}"
    links = wires(infrastructure(stored.topology), stored.failed)
    if all(links.is_down(uplink.port.bridge, uplink.name, network) for network in networks):
        return "Its traffic takes a detour"
    return "Traffic cannot avoid it until the intent database has recorded the failure"


def _observe_uplink(uplink: UplinkPlace, ovs: ObservedOvs | None, judge: UplinkJudge) -> Fault:
    if not is_switch(uplink.place):
        return judge(uplink, read_link_states(uplink.node.interfaces), ovs)
    if ovs is not None and uplink.device_port in ovs.owned.ports:
        return judge(uplink, _remote_states(uplink, ovs), ovs)
    reason = (
        f"the state of uplink {uplink.name} is unknown, because vswitchctl could not read the "
        f"uplink's port from switch {uplink.place}"
    )
    return uplink_view(uplink)(Health.UNCHECKED, reason)


def _remote_states(uplink: UplinkPlace, ovs: ObservedOvs) -> dict[str, LinkState]:
    """Read the link states of an uplink's NICs from the OVSDB of a remote switch.

    A NIC that is administratively down is reported as NO_CARRIER.
    """
    bond = ovs.bonds.get(uplink.device_port)
    if bond is not None:
        return {member.name: LinkState.UP if member.up else LinkState.NO_CARRIER for member in bond.members}
    if uplink.device_port not in ovs.down:
        state = LinkState.UP
    elif ovs.down[uplink.device_port]:  # The port has worked before, so it has only lost its link.
        state = LinkState.NO_CARRIER
    else:
        state = LinkState.MISSING
    return dict.fromkeys(uplink.node.interfaces, state)


def uplink_view(uplink: UplinkPlace) -> partial[Fault]:
    """Return a function that builds health reports with the uplink's name and ports filled in."""
    networks = [network for network in (uplink.node.network, *uplink.node.trunk) if network]
    return partial(
        Fault,
        topology=uplink.topology,
        entity=uplink.entity,
        kind="bond" if uplink.node.bonded else "uplink",
        name="+".join(uplink.node.interfaces),
        ports=without_duplicates([uplink.device_port.name, uplink.port.name]),
        networks=without_duplicates(networks),
        cause=uplink.cause,
    )


def uplink_blocks(uplink: UplinkPlace) -> tuple[Blockage, ...]:
    """Return the bridge ports that cannot forward traffic while the uplink is down."""
    ports = without_duplicates([uplink.port, uplink.device_port])
    return tuple(Blockage(bridge=port.bridge, port=port.name) for port in ports)
