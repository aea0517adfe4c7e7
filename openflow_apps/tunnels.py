"""The flows that terminate VXLAN and Geneve tunnels.

The underlay bridge holds the NIC that leads to the other hosts. It passes tunnel packets, ARP and ND to its
LOCAL port, which has the tunnel's IP address. It drops all other frames, because the kernel receives them
directly from the NIC.

Other bridges drop forged tunnel packets (see `features/tunnels/forged_packets.py`).

`LOCAL` is the underlay bridge's own device, which has the host's address and stays down. When a flow outputs
a frame to `LOCAL`, Open vSwitch decapsulates tunnel packets and learns the MACs of neighbours. The `LOCAL`
port sends tunnel packets, and the ARP requests and neighbour solicitations of Open vSwitch.

On the kernel datapath, table underlay handles the untagged frames of a trunk that is `shared_with_host`.
These untagged frames pass only between the uplink and the port that the host uses instead of the uplink.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from openflow_apps.acl.rules import FAMILIES
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import Switch, SwitchNetwork, TunnelGuard
from vswitchctl.pipeline.actions import OFPP_LOCAL, output
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Template, Var
from vswitchctl.pipeline.fields import (
    ETH_DST,
    ETH_TYPE,
    ETH_TYPE_ARP,
    ETH_TYPE_IPV6,
    ICMPV6_NA,
    ICMPV6_TYPE,
    IN_PORT,
    IP_PROTO,
    PROTO_ICMPV6,
    PROTO_UDP,
    UDP_DST,
)
from vswitchctl.pipeline.registers import NETWORK
from vswitchctl.pipeline.tables import OUTPUT, UNDERLAY, Table

TUNNEL = 100
"""The priority of all flows in table underlay. One priority is enough, because the flows do not overlap."""

FORGED = 200
"""The priority of the flows that drop forged tunnel packets.

It is higher than the priority of the normal forwarding flows in table `output`.
"""

_LOCAL_TO_NIC = Template(UNDERLAY, TUNNEL, {IN_PORT: OFPP_LOCAL}, [output(Var("port"))])
_NATIVE_VLAN = Template(UNDERLAY, TUNNEL, {IN_PORT: Var("port")}, [output(Var("to"))])
_TUNNEL_TO_LOCAL = {
    version: Template(
        UNDERLAY,
        TUNNEL,
        {IN_PORT: Var("port"), ETH_TYPE: ethertype, IP_PROTO: PROTO_UDP, UDP_DST: Var("udp")},
        [output(OFPP_LOCAL)],
    )
    for version, ethertype in FAMILIES.items()
}
_FORGED = {
    version: Template(
        OUTPUT,
        FORGED,
        {
            NETWORK: Var("network"),
            ETH_DST: Var("mac"),
            ETH_TYPE: ethertype,
            IP_PROTO: PROTO_UDP,
            UDP_DST: Var("udp"),
        },
    )
    for version, ethertype in FAMILIES.items()
}
_NEIGHBOUR_TO_LOCAL = {
    4: Template(UNDERLAY, TUNNEL, {IN_PORT: Var("port"), ETH_TYPE: ETH_TYPE_ARP}, [output(OFPP_LOCAL)]),
    6: Template(
        UNDERLAY,
        TUNNEL,
        {
            IN_PORT: Var("port"),
            ETH_TYPE: ETH_TYPE_IPV6,
            IP_PROTO: PROTO_ICMPV6,
            ICMPV6_TYPE: ICMPV6_NA,
        },
        [output(OFPP_LOCAL)],
    ),
}


def drop_forged_packets(networks: Iterable[SwitchNetwork], guard: TunnelGuard) -> Iterator[Flow]:
    """Yield the flows that drop an endpoint's packets which the switch would take for tunnel packets."""
    for network in networks:
        if network.tag in guard.exempt:
            continue
        for mac, version, udp in guard.packets:
            yield _FORGED[version](cookie(network.owner), network=network.tag, mac=mac, udp=udp)


@dataclass(frozen=True)
class Underlay:
    """The app that terminates tunnels on the userspace datapath."""

    name: str = "underlay"
    tables: tuple[Table, ...] = (UNDERLAY,)
    reads: tuple[str, ...] = ("owner", "ports", "underlay", "networks", "tunnel_guard")

    def compile(self, switch: Switch) -> Iterator[Flow]:
        """Yield the flows that connect one bridge to the underlay network.

        If the host uses an uplink's native VLAN, the flows also carry the host's own traffic.
        """
        for switch_port in switch.ports:
            if switch_port.native is not None:
                yield _NATIVE_VLAN(cookie(switch_port.owner), port=switch_port.ofport, to=switch_port.native)
        if switch.tunnel_guard is not None:
            yield from drop_forged_packets(switch.networks, switch.tunnel_guard)
        if switch.underlay is None:
            return
        flow_cookie = cookie(switch.owner)
        port, versions, udp_ports = switch.underlay
        yield _LOCAL_TO_NIC(flow_cookie, port=port)
        for version in versions:
            yield _NEIGHBOUR_TO_LOCAL[version](flow_cookie, port=port)
            for udp_port in udp_ports:
                yield _TUNNEL_TO_LOCAL[version](flow_cookie, port=port, udp=udp_port)


APP = Underlay()
