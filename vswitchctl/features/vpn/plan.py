"""Refuse a hub that this host cannot run, and say which port a new client needs."""

from collections.abc import Iterator

from vswitchctl.changes.feature_hooks import HostCheck, HostPlan, PlanHooks
from vswitchctl.drivers.firewall_copy.constants import PUBLIC_ADDRESSES
from vswitchctl.drivers.firewall_copy.copy import Unknown
from vswitchctl.drivers.firewall_copy.questions import Admits, Entrance, ask
from vswitchctl.drivers.host_firewall import udp_port_remedy
from vswitchctl.drivers.netlink.wireguard.hub import check_support
from vswitchctl.drivers.netlink.wireguard.requirements import check_port
from vswitchctl.drivers.through_host.routes import RouteLookup
from vswitchctl.errors import Conflict
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.queries.vpn import Hub, hubs_on, list_hubs, vpn_clients


def refuse_on_host(check: HostCheck) -> None:
    """Check only a new port, so that a broken hub does not prevent the removal of a client."""
    tenants = {node.tenant for node in vpn_clients(check.topology).values() if node.key}
    former_ports = {hub.port for hub in list_hubs(check.stored)} if tenants and check.stored else set()
    for tenant in sorted(tenants):
        port = check.whole_topology.tenants[tenant].vpn.port
        if port in former_ports:
            continue
        failure = f"host '{check.facts.host}' cannot run the VPN hub of tenant '{tenant}'"
        try:
            check_support()
        except Conflict as error:
            raise Conflict(f"{failure}: {error.message}", error.remedy) from error
        try:
            check_port(port)
        except Conflict as error:
            remedy = f"give the tenant another port, as in 'vpn: {{port: {port + 10}}}', or {error.remedy}"
            raise Conflict(f"{failure}: {error.message}", remedy) from error


def _list_entrances(hubs: list[Hub]) -> set[tuple[int, str]]:
    return {(hub.port, client.key) for hub in hubs for client in hub.clients}


def describe_ports(plan: HostPlan) -> Iterator[WarningView]:
    """Name the port of each hub that gets a new key of a client or a new port."""
    former_hubs = [] if plan.before is None else hubs_on(plan.before, plan.host)
    former_entrances = _list_entrances(former_hubs)
    for hub in hubs_on(plan.stored, plan.host):
        if _list_entrances([hub]) <= former_entrances:
            continue
        entity = Section.TENANTS.id(hub.tenant)
        yield WarningView(
            code="vpn-port",
            entity=entity,
            message=f"UDP port {hub.port} of host {plan.host} admits the VPN clients of '{hub.tenant}'",
        )
        yield from _check_firewall(plan.host, entity, hub.port)


def _check_firewall(host: str, entity: str, port: int) -> Iterator[WarningView]:
    with RouteLookup() as lookup:
        ways = [lookup.way(PUBLIC_ADDRESSES[version]) for version in (4, 6)]
    way = next((way for way in ways if way.devices and way.sources), None)
    if way is None:
        return
    address = next(iter(way.sources))
    firewall = f"the firewall of host {host}"
    try:
        if ask(Admits(Entrance(min(way.devices), address, "udp", range(port, port + 1)))):
            return
        message = f"{firewall} drops the packets of VPN clients to UDP port {port}"
        warning = WarningView(code="firewall-drops", message=message)
    except Unknown as error:
        message = f"{firewall} may drop the packets to UDP port {port}: {error.message}"
        warning = WarningView(code="firewall-unknown", message=message)
    remedy = udp_port_remedy(port, address.version).describe(f"Run on host {host}")
    concern = concerning("vpn-port", port)
    yield warning.model_copy(update={"entity": entity, "remedy": remedy, "concern": concern})


HOOKS = PlanHooks(refuse_on_host=refuse_on_host, host_warnings=describe_ports)
