"""The flows that connect endpoints to dnsmasq, the DHCP and DNS server on their bridge.

dnsmasq's traffic stays on its bridge, so all instances can use the same MAC address.

ACLs do not filter this traffic. To prevent misuse as a router, dnsmasq may send only from its own IP
addresses.

The frames between the service and its endpoints have the value 255 in the register `mesh`. They bypass the
ACLs and never leave through a link, so a client gets exactly one reply. The service's port accepts no other
frames.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from openflow_apps.dhcp.outdated_leases import renewal_flows
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import SERVICE, Switch, SwitchPort, SwitchService
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, apart, load, resubmit, set_field
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.registers import MESH, NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import (
    ARP_ND,
    NEXT,
    OUTPUT,
    QOS_FROM,
    SOURCE_ADDRESS,
    Table,
)

# The flow priorities in table arp_nd for frames to dnsmasq, the DHCP and DNS server.
# - `TO_SERVICE` is for requests that dnsmasq handles.
# - `FORWARD` is for ARP, and for packets from clients that use dnsmasq as their router.
# - `DROP_OTHER` is for all remaining frames, which are dropped.
TO_SERVICE = 123
FORWARD = 122
DROP_OTHER = 121


NOT_FORWARDED = 110
"""The priority of the flows that stop the DHCP and DNS service's traffic from leaving the bridge.

These flows override the normal flows of table output.
"""

# The priorities of the flows that filter the packets from the DHCP and DNS service.
# In table source_address, these flows override the default flows of port security.
UNREACHABLE = 101
OWN_SOURCE = 100
OTHER_SOURCE = 95


DNS_PORT = 53
"""The UDP and TCP port of DNS servers (RFC 1035 section 4.2)."""

# The UDP ports of DHCPv4 (RFC 2131 section 4.1) and DHCPv6 (RFC 8415 section 7.2).
_DHCPV4_PORTS: Match = {f.UDP_SRC: 68, f.UDP_DST: 67}
_DHCPV6_PORTS: Match = {f.UDP_SRC: 546, f.UDP_DST: 547}

_IPV4_BROADCAST = 0xFFFFFFFF

# In the templates, the variable "mac" is the service's MAC address, "gateway" is the gateway's MAC address,
# and "address" is one of the service's IP addresses.
_ARP: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP}
_V4: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
_V6: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6}
_UDP: Match = {f.IP_PROTO: f.PROTO_UDP}
_TCP: Match = {f.IP_PROTO: f.PROTO_TCP}
_ICMPV6: Match = {**_V6, f.IP_PROTO: f.PROTO_ICMPV6}
_IN_NETWORK: Match = {NETWORK: Var("network")}
_DELIVER_TO_SERVICE: list[Action] = [set_field(f.ETH_DST, Var("mac")), load(MESH, SERVICE)]


def _to_service_template(match: Match, *actions: Action) -> Template:
    """Return the template that applies `actions` to the matching frames and delivers them to the service."""
    return Template(ARP_ND, TO_SERVICE, {**_IN_NETWORK, **match}, [*actions, *_DELIVER_TO_SERVICE], goto=NEXT)


_FROM_PORT: Match = {f.IN_PORT: Var("port")}
_FROM_OWN_ADDRESS = {
    4: Template(SOURCE_ADDRESS, OWN_SOURCE, {**_FROM_PORT, **_V4, f.IPV4_SRC: Var("address")}, goto=NEXT),
    6: Template(SOURCE_ADDRESS, OWN_SOURCE, {**_FROM_PORT, **_V6, f.IPV6_SRC: Var("address")}, goto=NEXT),
}
# Allow the unspecified IPv6 source address (::), because duplicate address detection uses it.
# Allowing the unspecified address is safe, because Linux never forwards packets from it.
_FROM_SERVICE_PORT = (
    Template(SOURCE_ADDRESS, OWN_SOURCE, {**_FROM_PORT, **_ARP}, goto=NEXT),
    Template(SOURCE_ADDRESS, OWN_SOURCE, {**_FROM_PORT, **_ICMPV6, f.IPV6_SRC: 0}, goto=NEXT),
    Template(SOURCE_ADDRESS, OTHER_SOURCE, _FROM_PORT),
    # Drop ICMP "destination unreachable" errors (RFC 792, RFC 4443) from the DNS service.
    # While dnsmasq restarts, an ICMP error would make a client fail its lookup instead of retrying.
    Template(SOURCE_ADDRESS, UNREACHABLE, {**_FROM_PORT, **_V4, f.IP_PROTO: f.PROTO_ICMP, f.ICMP_TYPE: 3}),
    Template(SOURCE_ADDRESS, UNREACHABLE, {**_FROM_PORT, **_ICMPV6, f.ICMPV6_TYPE: 1}),
)
# Send every DHCP request to the DHCP service, whatever its destination address.
# Broadcast DHCPv4 requests, because Linux drops unicast from 0.0.0.0 or to an old address.
_DHCP_REQUESTS = {
    4: [_to_service_template({**_V4, **_UDP, **_DHCPV4_PORTS}, set_field(f.IPV4_DST, _IPV4_BROADCAST))],
    6: [_to_service_template({**_V6, **_UDP, **_DHCPV6_PORTS})],
}
_ROUTER_SOLICITATION: Match = {**_ICMPV6, f.ICMPV6_TYPE: f.ICMPV6_RS}
_SOLICIT_SERVICE = _to_service_template(_ROUTER_SOLICITATION)
# Without an IPv6 gateway, another router may serve the network, and must hear the solicitation too.
# The service still needs a copy, because its advertisement tells the client to use DHCPv6 (RFC 4861, 4.2).
_SOLICIT_ALL_ROUTERS = Template(
    ARP_ND,
    TO_SERVICE,
    {**_IN_NETWORK, **_ROUTER_SOLICITATION},
    [apart(*_DELIVER_TO_SERVICE, resubmit(QOS_FROM))],
    goto=NEXT,
)
# Redirect DNS queries for the gateway's IP address to the DNS service.
_DNS_TO_GATEWAY = {
    4: [
        _to_service_template({**_V4, f.IPV4_DST: Var("address"), **_UDP, f.UDP_DST: DNS_PORT}),
        _to_service_template({**_V4, f.IPV4_DST: Var("address"), **_TCP, f.TCP_DST: DNS_PORT}),
    ],
    6: [
        _to_service_template({**_V6, f.IPV6_DST: Var("address"), **_UDP, f.UDP_DST: DNS_PORT}),
        _to_service_template({**_V6, f.IPV6_DST: Var("address"), **_TCP, f.TCP_DST: DNS_PORT}),
    ],
}
_NEIGHBOUR_SOLICITATION = _to_service_template(
    {**_ICMPV6, f.ICMPV6_TYPE: f.ICMPV6_NS, f.ICMPV6_CODE: 0, f.ND_TARGET: Var("address")}
)
_TO_OWN_ADDRESS = {
    4: [
        _to_service_template({**_V4, f.IPV4_DST: Var("address")}),
        _to_service_template({**_ARP, f.ARP_OP: f.ARP_REQUEST, f.ARP_TPA: Var("address")}),
    ],
    6: [_to_service_template({**_V6, f.IPV6_DST: Var("address")}), _NEIGHBOUR_SOLICITATION],
}
# Clients mistake the DHCP service for their router, because it sends the router advertisements.
# If a client uses the DHCP service as its router, redirect the packets to the real gateway.
_REDIRECT_TO_GATEWAY = Template(
    ARP_ND,
    FORWARD,
    {**_IN_NETWORK, f.ETH_DST: Var("mac"), f.ETH_TYPE: Var("ethertype")},
    [set_field(f.ETH_DST, Var("gateway"))],
    goto=NEXT,
)
# The DHCP service shares the gateway's IP address, so replies to its solicitations may go to the gateway.
# Redirect the replies about link-local addresses, because only the DHCP service asks for such addresses.
_ADVERTISEMENT: Match = {**_ICMPV6, f.ICMPV6_TYPE: f.ICMPV6_NA, f.ICMPV6_CODE: 0}
_LINK_LOCAL = (0xFE80 << 112, 0xFFC0 << 112)
"""The IPv6 link-local prefix fe80::/10 as an address and a mask (RFC 4291 section 2.4)."""
_ND_REPLY_TO_SERVICE = _to_service_template({**_ADVERTISEMENT, f.ETH_DST: Var("mac")})
_ND_REPLY_TO_GATEWAY = _to_service_template(
    {**_ADVERTISEMENT, f.ETH_DST: Var("gateway"), f.IPV6_DST: Var("address"), f.ND_TARGET: _LINK_LOCAL}
)
_ARP_REPLY = Template(
    ARP_ND, FORWARD, {**_IN_NETWORK, **_ARP, f.ETH_DST: Var("mac")}, [load(MESH, SERVICE)], goto=NEXT
)
_DROP_OTHER = Template(ARP_ND, DROP_OTHER, {**_IN_NETWORK, f.ETH_DST: Var("mac")})
_DROP_AT_LINK = Template(OUTPUT, NOT_FORWARDED, {MESH: SERVICE, OUT_PORT: Var("port")})


def service_sources(service: SwitchService) -> Iterator[Flow]:
    """Yield the flows that let the DHCP and DNS service send only from its own IP addresses."""
    flow_cookie = cookie(service.owner)
    sources = {(served.version, served.address) for served in service.addresses}
    sources.add((6, service.link_local))
    for version, address in sorted(sources):
        yield _FROM_OWN_ADDRESS[version](flow_cookie, port=service.ofport, address=address)
    for template in _FROM_SERVICE_PORT:
        yield template(flow_cookie, port=service.ofport)


def request_flows(service: SwitchService) -> Iterator[Flow]:
    """Yield the flows in table arp_nd that direct requests from endpoints to the DHCP and DNS service.

    An address is `routed` if the service shares it with the network's gateway. The service then gets only the
    DNS queries for that address.
    """
    flow_cookie = cookie(service.owner)
    variables = {"network": service.tag, "mac": service.mac}
    for version in sorted({address.version for address in service.addresses}):
        for template in _DHCP_REQUESTS[version]:
            yield template(flow_cookie, **variables)
    for address in service.addresses:
        templates = _DNS_TO_GATEWAY if address.routed else _TO_OWN_ADDRESS
        for template in templates[address.version]:
            yield template(flow_cookie, **variables, address=address.address)
    yield from _ipv6_discovery_flows(service, flow_cookie)
    yield from _redirect_flows(service, flow_cookie)
    yield _ARP_REPLY(flow_cookie, **variables)
    yield _DROP_OTHER(flow_cookie, **variables)


def _ipv6_discovery_flows(service: SwitchService, flow_cookie: int) -> Iterator[Flow]:
    """Yield the flows for IPv6 router and neighbour discovery."""
    ipv6_addresses = [served for served in service.addresses if served.version == 6]
    if not ipv6_addresses:
        return
    gateway_addresses = [served.address for served in ipv6_addresses if served.routed]
    variables = {"network": service.tag, "mac": service.mac}
    solicit = _SOLICIT_SERVICE if gateway_addresses else _SOLICIT_ALL_ROUTERS
    yield solicit(flow_cookie, **variables)
    for template in _TO_OWN_ADDRESS[6]:
        yield template(flow_cookie, **variables, address=service.link_local)
    if gateway_addresses:
        yield _ND_REPLY_TO_SERVICE(flow_cookie, **variables)
    for address in gateway_addresses:
        yield _ND_REPLY_TO_GATEWAY(flow_cookie, **variables, gateway=service.gateway, address=address)


def _redirect_flows(service: SwitchService, flow_cookie: int) -> Iterator[Flow]:
    """Yield the flows that give the gateway the packets of clients that use the service as their router."""
    for version in sorted({address.version for address in service.addresses if address.routed}):
        ethertype = f.ETH_TYPE_IPV4 if version == 4 else f.ETH_TYPE_IPV6
        yield _REDIRECT_TO_GATEWAY(
            flow_cookie, network=service.tag, mac=service.mac, ethertype=ethertype, gateway=service.gateway
        )


def _drop_at_link(owner: Owner, port: int) -> Iterator[Flow]:
    """Yield the flow that stops the DHCP and DNS service's traffic from leaving through `port`."""
    yield _DROP_AT_LINK(cookie(owner), port=port)


def _leaves_bridge(port: SwitchPort) -> bool:
    """Check whether the port leads to another Open vSwitch bridge or to a physical network."""
    return port.outside or any(
        membership.vid is not None or membership.vni is not None for membership in port.memberships
    )


def _checks_addresses(switch: Switch) -> bool:
    """Check whether port security limits the source IP addresses of any port."""
    for port in switch.ports:
        if port.security is not None and not all(source.any_address for source in port.security.sources):
            return True
    return False


@dataclass(frozen=True)
class Dhcp(BuiltFromParts):
    """The app that compiles the flows for DHCP and DNS traffic. It has no OpenFlow tables of its own."""

    name: str = "dhcp"
    tables: tuple[Table, ...] = ()
    reads: tuple[str, ...] = ("owner", "ports", "services", "features")

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield the DHCP flows in groups, so that only changed services and ports are compiled again."""
        if not switch.services:
            return
        checks_addresses = _checks_addresses(switch)
        for service in switch.services:
            yield Part(("requests", service.tag), (service,), request_flows)
            yield Part(("sources", service.tag), (service,), service_sources)
            if checks_addresses:
                yield Part(("renewals", service.tag), (switch.owner, service), renewal_flows)
        for port in filter(_leaves_bridge, switch.ports):
            yield Part(("link", port.ofport), (port.owner, port.ofport), _drop_at_link)


APP = Dhcp()
