"""Write the configuration with which a client connects."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final

from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vpn import DEVICE
from vswitchctl.model.views.vpn import KEY_PLACEHOLDER, VpnClientView, VpnConfigView
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.queries.dhcp import domain_of
from vswitchctl.topology.queries.dns_names import network_resolvers
from vswitchctl.topology.queries.owned_subnets import subnets_of_members
from vswitchctl.topology.queries.resolver_settings import ResolverSettings, resolver_settings
from vswitchctl.topology.queries.routing import find_router
from vswitchctl.topology.queries.vpn import TUNNEL_MTU, collapsed, vpn_clients

KEEPALIVE: Final = 25
"""The hub cannot reach a client until that has sent. wg(8) recommends these seconds behind NAT."""


def build_config(topology: Topology, client: VpnClientView) -> VpnConfigView:
    interface = vpn_clients(topology)[client.name].interfaces[DEVICE]
    router = find_router(topology, interface.network)
    is_inside = router is not None and interface.network in router.networks
    networks = router.networks if router is not None and is_inside else (interface.network,)
    resolver = dict(resolver_settings(topology)).get(f"{client.name}:{DEVICE}", ResolverSettings())
    hub_address = client.hub_endpoint.rpartition(":")[0].strip("[]")
    notes = []
    if topology.tenants[client.tenant].vpn.address is None:
        notes.append(
            f"the client connects to {hub_address}. If it reaches this host by another address, change its "
            "'Endpoint', and give the tenant 'vpn: {address: ADDRESS}' for later clients"
        )
    dns = []
    commands = []
    # With the key DNS, all queries go to that server. An office's router keeps its own resolver.
    if resolver.servers and network_resolvers(topology)[interface.network] and not interface.subnets:
        dns = [f"DNS = {', '.join((*resolver.servers, *resolver.search))}"]
    elif resolver.servers:
        commands = [_split_dns_command(topology, networks, resolver)]
        notes.append("the client keeps its own DNS server, so it resolves the VMs only with systemd-resolved")
    own = [
        "[Interface]",
        f"PrivateKey = {KEY_PLACEHOLDER}",
        f"Address = {', '.join(str(ip_network(address)) for address in interface.bare_ips)}",
        f"MTU = {min(TUNNEL_MTU, interface.mtu or network_mtus(topology)[interface.network])}",
        *dns,
    ]
    peer = [
        "",
        "[Peer]",
        f"PublicKey = {client.hub_key}",
        f"Endpoint = {client.hub_endpoint}",
        f"AllowedIPs = {', '.join(_list_routes(topology, interface, networks, hub_address))}",
        f"PersistentKeepalive = {KEEPALIVE}",
        "",
    ]
    return VpnConfigView(
        topology=topology.name,
        name=client.name,
        text="\n".join((*own, *commands, *peer)),
        app_text="\n".join((*own, *peer)),
        notes=tuple(notes),
    )


def _split_dns_command(topology: Topology, networks: Sequence[str], resolver: ResolverSettings) -> str:
    """Return a line that sends only the queries for the networks' domains into the tunnel (resolvectl(1))."""
    domains = dict.fromkeys(domain_of(name, topology.networks[name]) for name in networks)
    steps = (f"dns %i {' '.join(resolver.servers)}", f"domain %i {' '.join(domains)}", "default-route %i no")
    return f"PostUp = {' && '.join(f'resolvectl {step}' for step in steps)} || true"


def _list_routes(topology: Topology, interface: Interface, networks: Sequence[str], hub: str) -> list[str]:
    versions = {ip_address(address).version for address in interface.bare_ips}
    subnets = [subnet for name in networks for subnet in subnets_of_members(topology, name)]
    usable = [one for one in subnets if one not in interface.subnets and ip_network(one).version in versions]
    return [part for subnet in collapsed(usable) for part in _without_address(subnet, hub)]


def _without_address(subnet: str, hub: str) -> Iterator[str]:
    """Leave out the hub's address, because the client would send its encrypted packets into the tunnel."""
    with suppress(ValueError, TypeError):  # The hub has a name, or an address outside the subnet.
        yield from map(str, sorted(ip_network(subnet).address_exclude(ip_network(hub))))  # type: ignore[arg-type]
        return
    yield subnet
