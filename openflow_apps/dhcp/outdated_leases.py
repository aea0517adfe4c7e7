"""Let an endpoint reach its DHCP server after its assigned IPv4 address has changed.

The endpoint keeps renewing its old address until the server refuses (RFC 2131 section 4.4.5). Port security
blocks the old address, so these flows change the source of a renewal to 0.0.0.0.

The result is a broadcast that every endpoint may send anyway, and the switch delivers it only to the built-in
service. dnsmasq then broadcasts a NAK, and `drivers/dnsmasq/unicast_nak.py` sends another.

The client first needs the server's MAC address, so the switch answers a refused ARP request for the service's
IP address. It also answers one to the MAC address of the service or the gateway, because the subnet may have
changed.
"""

from collections.abc import Iterator

from openflow_apps.port_security.refused_macs import record_refused_mac
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import SwitchService
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import in_port, move, set_field
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.registers import NETWORK, SCRATCH
from vswitchctl.pipeline.tables import NEXT, PORT_SECURITY, SOURCE_ADDRESS

# The priorities of the flows that let a client with an outdated IP address renew its DHCP lease.
# These flows override the port security flows that drop spoofed packets.
ARP_FOR_SERVER = 106
RENEWAL = 80


# Set the source address of a DHCP renewal to 0.0.0.0, so that the packet passes port security.
_RENEWAL = Template(
    SOURCE_ADDRESS,
    RENEWAL,
    {
        NETWORK: Var("network"),
        f.ETH_TYPE: f.ETH_TYPE_IPV4,
        f.IP_PROTO: f.PROTO_UDP,
        f.UDP_SRC: 68,
        f.UDP_DST: 67,
    },
    [set_field(f.IPV4_SRC, 0)],
    goto=NEXT,
)


def _arp_reply(match: Match) -> Template:
    """Return a flow template that replies to ARP requests on behalf of the DHCP server.

    Without this flow, port security would drop the requests. The reply goes only to the requesting client.
    """
    return Template(
        PORT_SECURITY,
        ARP_FOR_SERVER,
        {NETWORK: Var("network"), f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_OP: f.ARP_REQUEST, **match},
        [
            record_refused_mac(),
            move(f.ETH_SRC, f.ETH_DST),
            set_field(f.ETH_SRC, Var("mac")),
            set_field(f.ARP_OP, f.ARP_REPLY),
            move(f.ARP_SHA, f.ARP_THA),
            set_field(f.ARP_SHA, Var("mac")),
            # Swap the sender's and the target's IP address.
            move(f.ARP_TPA, SCRATCH, f.ARP_TPA.bits),
            move(f.ARP_SPA, f.ARP_TPA),
            move(SCRATCH, f.ARP_SPA, f.ARP_SPA.bits),
            in_port(),
        ],
    )


# Reply to ARP requests for the DHCP server, because a client needs its MAC address to renew a lease.
_RESOLVE_SERVER = _arp_reply({f.ETH_DST: f.BROADCAST_MAC, f.ARP_TPA: Var("address")})
# Reply to every ARP request that is sent to the DHCP server's MAC address.
# After a subnet change, clients still ask for the server's old IP address (RFC 1122, 2.3.2.1).
_CONFIRM_SERVER = _arp_reply({f.ETH_DST: Var("mac")})


def renewal_flows(bridge: Owner, service: SwitchService) -> Iterator[Flow]:
    """Yield the flows that let clients with an outdated lease reach one DHCP service."""
    server_macs = {
        served.address: service.gateway if served.routed else service.mac
        for served in service.addresses
        if served.version == 4
    }
    flow_cookie = cookie(service.owner)
    # "learned" is the cookie of the flows that the action `record_refused_mac` adds.
    variables = {"network": service.tag, "learned": cookie(bridge, LEARNED_RULE)}
    if not server_macs:
        return
    yield _RENEWAL(flow_cookie, network=service.tag)
    for address, mac in server_macs.items():
        yield _RESOLVE_SERVER(flow_cookie, **variables, mac=mac, address=address)
    # A client may reach the DHCP server at the gateway's MAC address or at the server's own MAC address.
    for mac in sorted({service.mac, *server_macs.values()}):
        yield _CONFIRM_SERVER(flow_cookie, **variables, mac=mac)
