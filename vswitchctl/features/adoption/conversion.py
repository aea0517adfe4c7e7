"""Convert an adoption of release 0.13.0, which took over DHCP, DNS and NAT, and repeated libvirt's facts.

Only libvirt's definition can tell what `adopt` has copied from what the user has added. A topology that is
not converted, because that definition cannot be read, is valid too, and keeps its own DHCP and DNS service.
"""

from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_network

from openflow_apps.dhcp.app import DNS_PORT
from vswitchctl.drivers.libvirt.network_definition import Definition, read_definition
from vswitchctl.errors import ApplyError
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.dhcp import Dhcp
from vswitchctl.model.document.interfaces import Interface, PortGroup
from vswitchctl.model.document.links import Link
from vswitchctl.model.document.networks import Adopted, Network
from vswitchctl.model.document.nodes import LinuxBridge, external_bridges
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import DEFAULT_MTU, LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.runtime.differences import without_keys
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.addresses.ranges import Span, SpanSet
from vswitchctl.topology.document import Finding
from vswitchctl.topology.queries.adopted import adopted_networks
from vswitchctl.topology.queries.dhcp import domain_of
from vswitchctl.topology.queries.dns_names import names_by_acl
from vswitchctl.topology.queries.routing import router_of
from vswitchctl.topology.queries.traffic_classes import spans
from vswitchctl.topology.validate import issues


def list_takeovers(topology: Topology, domains: ObservedDomains) -> Iterator[tuple[str, LibvirtNetwork]]:
    """Yield each network that release 0.13.0 has adopted, if this host runs its libvirt network."""
    for name in adopted_networks(topology):
        network = topology.networks[name]
        if network.libvirt and network.adopted and network.adopted.mac:
            defined = domains.network(libvirt_name(name, network))
            if defined is not None and defined.owns_bridge:
                yield name, defined


def convert_document(
    document: TopologyDocument, domains: ObservedDomains, keep_service: Container[str] = ()
) -> TopologyDocument:
    topology: Topology = document.topology
    for name, defined in list_takeovers(topology, domains):
        with suppress(ApplyError):
            keeps_service = name in keep_service or needs_own_service(
                topology, name, read_definition(defined)
            )
            topology = _convert(topology, name, defined, keeps_service)
    return document if topology is document.topology else document.model_copy(update={"topology": topology})


def find_ended_names(before: Topology, after: Topology) -> Iterator[Finding]:
    """Warn about each DNS domain that only the topology's own service has answered."""
    for name in adopted_networks(after):
        network = before.networks[name]
        if network.dhcp is not None and not network.dhcp.domain and after.networks[name].dhcp is None:
            domain = domain_of(name, network)
            edit = shell_command("virsh net-edit", libvirt_name(name, network))
            yield Finding(
                severity="warning",
                file=before.name,
                line=0,
                path=f"networks.{name}.dhcp",
                message="libvirt replaces the DHCP and DNS service of this adoption from release 0.13.0, so "
                f"the VMs keep their short names, but have none under {domain}",
                remedy=f"to keep those, add <domain name='{domain}' localOnly='yes'/> with '{edit}', and "
                "restart the network. 'vswitchctl export --output FILE' gives the file its present form",
                concern=concerning("ended-names", domain),
            )


def needs_own_service(topology: Topology, name: str, definition: Definition) -> bool:
    """Check whether the user has added anything that libvirt's DHCP and DNS server would not do."""
    network = topology.networks[name]
    if network.dhcp is None:
        return False
    interfaces = [nic for nic in topology.endpoints().values() if nic.network == name]
    users: list[Interface | PortGroup] = [*interfaces, *network.portgroups.values()]
    for settings in users:
        has_dns_names = not names_by_acl(topology).keys().isdisjoint(settings.acls)
        rules = (rule for acl in settings.acls for rule in topology.acls.get(acl, ()))
        if settings.dhcp is not None or has_dns_names or _may_stop_queries(rules):
            return True
    if any(nic.chosen is not None for nic in interfaces):
        return True
    copied = Dhcp.model_validate({**definition.dhcp_keys, "resolvers": [network.host_ip]})
    if network.dhcp.model_copy(update={"records": {}}) != copied:
        return True
    known = (*definition.records, *definition.hosts, *definition.leases)
    names = {(host.name.lower(), host.ip) for host in known}
    if any((record, ip) not in names for record, ips in network.dhcp.records.items() for ip in ips):
        return True
    pool = SpanSet(map(Span.of, definition.ranges))
    withheld = set(network.reserved).difference(host.ip for host in known)
    has_own_range = set(map(Span.of, network.range)) != set(map(Span.of, definition.ranges))
    return has_own_range or any(pool.overlapping(Span.of(text)) for text in withheld)


def _may_stop_queries(rules: Iterable[Rule]) -> bool:
    """Check whether rules may stop DNS queries to the host. Those to our own service need no rule."""
    outbound = [rule for rule in rules if rule.direction == "out"]
    for rule in outbound:
        has_port = not rule.ports or any(first <= DNS_PORT <= last for first, last in spans(rule.ports))
        if rule.protocol in ("any", "udp") and has_port and (rule.action != "allow" or not rule.peer.named):
            return rule.action != "allow"
    return bool(outbound)


def _convert(topology: Topology, name: str, defined: LibvirtNetwork, keeps_service: bool) -> Topology:
    network = topology.networks[name]
    kept = _with_network(topology, name, network, adopted=Adopted(ip=network.host_ip))
    if not keeps_service:
        for converted in _list_conversions(kept, name, defined):
            if not any(issue.severity == "error" for issue in issues(converted)):
                return converted
    return kept


def _list_conversions(topology: Topology, name: str, defined: LibvirtNetwork) -> Iterator[Topology]:
    """Yield topologies that keep more and more copies, because the user's additions may refer to those."""
    network = topology.networks[name]
    served = _with_network(topology, name, network, dhcp=None, external_dhcp=False)
    yield _without_copies(served, name, defined)
    yield _without_bridge(served, name)


def _without_copies(topology: Topology, name: str, defined: LibvirtNetwork) -> Topology:
    network = topology.networks[name]
    changes: dict[str, object] = {"adopted": Adopted(), "range": (), "reserved": ()}
    if network.mtu == (defined.mtu or DEFAULT_MTU):
        changes["mtu"] = DEFAULT_MTU
    router_name = router_of(topology).get(name)
    if router_name is not None:
        router = topology.routers[router_name]
        if router.networks != (name,):  # The other networks reach the host by this router's address.
            del changes["adopted"]
            return _without_bridge(_with_network(topology, name, network, **changes), name)
        host_ips = set(map(strip_prefix_length, defined.addresses))
        routes = tuple(
            route for route in router.routes if route.via not in host_ips and not route.through_host
        )
        routers = {**topology.routers, router_name: router.model_copy(update={"routes": routes})}
        topology = topology.model_copy(update={"routers": routers})
    own_subnets = set(map(ip_network, defined.subnets))
    subnets = tuple(text for text in network.subnets if ip_network(text) not in own_subnets)
    return _without_bridge(
        _with_network(topology, name, network, subnets=subnets, gateway=(), **changes), name
    )


def _without_bridge(topology: Topology, network: str) -> Topology:
    """Remove the node of libvirt's bridge, unless the user has given it a setting or a further link."""
    for name in external_bridges(topology.nodes, network):
        node = topology.nodes[name]
        links = [link for link in topology.links if name in link.ends]
        plain = LinuxBridge(kind="linux-bridge", network=network, external=True)
        is_plain = node.model_copy(update={"device": None}) == plain
        if is_plain and len(links) == 1 and links[0] == Link(ends=links[0].ends):
            rest = tuple(link for link in topology.links if link not in links)
            return topology.model_copy(update={"nodes": without_keys(topology.nodes, [name]), "links": rest})
    return topology


def _with_network(topology: Topology, name: str, network: Network, **changes: object) -> Topology:
    networks = {**topology.networks, name: network.model_copy(update=changes)}
    return topology.model_copy(update={"networks": networks})
