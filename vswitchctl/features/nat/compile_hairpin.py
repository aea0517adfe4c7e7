"""Collect the denials that must hold although NAT hides the sender.

`openflow_apps/nat/hairpin.py` explains the design.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Address

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, routing_plan
from vswitchctl.compiler.inputs import HOST_GUARD
from vswitchctl.compiler.port_masks import port_masks
from vswitchctl.features.acl.compile import compiled_sets, set_numbers
from vswitchctl.features.nat.compile_routers import bridge_nats
from vswitchctl.features.nat.compile_translations import nat_zones
from vswitchctl.model.entity_id import Section
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.model.state.hairpin import OF_HOST, Check, Entrance, Hairpin, Senders, denies_by_name
from vswitchctl.model.state.host_guard import HostGuard
from vswitchctl.model.switch import AclRule, AclSet, SwitchNat
from vswitchctl.topology.queries.adopted import adopted_networks, list_external_links
from vswitchctl.topology.queries.hairpin import find_tenants, tenants_of
from vswitchctl.topology.queries.hashed_numbers import Names
from vswitchctl.topology.queries.through_host import find_exits
from vswitchctl.topology.resolved.nat import NatEntry, floating_ips, port_forwards


@step(routing_plan, set_numbers, nat_zones, compare=True)
def _entrances(
    plan: ForwardingPlan, numbers: Mapping[Names, int], zones: Mapping[str, int]
) -> list[Entrance]:
    """Return the floating IPs and port forwards that lead to an interface with ACLs."""
    entrances: list[Entrance] = []
    for name, router in plan.topology.routers.items():
        if router.outside is not None:
            entrances += _list_entrances(plan, name, numbers, zones)
    return [entrance for entrance in entrances if entrance.checks]


def _list_entrances(
    plan: ForwardingPlan, name: str, numbers: Mapping[Names, int], zones: Mapping[str, int]
) -> Iterator[Entrance]:
    router = plan.topology.routers[name]
    entity = Section.ROUTERS.id(name)
    of_router = Entrance(plan.owner(entity), zones[entity], tenants_of(router), address=0, checks=())
    for entry in floating_ips(plan.topology, name):
        yield of_router._replace(address=entry.address, checks=_list_checks(entry, numbers, zones))
    ports_of_host = _list_ports_of_host(plan, name)
    for entry in port_forwards(plan.topology, name):
        forward = entry.forward
        entrance = of_router._replace(
            address=entry.address,
            checks=_list_checks(entry, numbers, zones),
            protocol=PROTOCOL_NUMBERS[forward.protocol],
            ports=tuple(port_masks([forward.port])),
        )
        yield entrance
        if forward.host_address:
            yield entrance._replace(address=int(IPv4Address(forward.host_address)))
        elif (forward.protocol, forward.port) in ports_of_host:
            yield entrance._replace(address=OF_HOST)


def _list_ports_of_host(plan: ForwardingPlan, router: str) -> tuple[tuple[str, str], ...]:
    """Return the protocol and the ports of each forward that this host opens for a router."""
    bridges = plan.links.entry_bridges([plan.topology.routers[router].outside or ""])
    for host_exit in find_exits(plan.topology):
        if host_exit.router == router and not bridges.isdisjoint(plan.bridges):
            return host_exit.ports
    return ()


def _list_checks(
    entry: NatEntry, numbers: Mapping[Names, int], zones: Mapping[str, int]
) -> tuple[Check, ...]:
    """Return one check for all receivers that have the same ACLs and the same port."""
    checks: dict[tuple[Names, int], Check] = {}
    for end, port in entry.receivers:
        interface = entry.topology.interface(end)
        if interface is not None and interface.enforced_acls and not interface.bypass:
            check = Check(numbers[interface.acls], port, zones.get(end, 0))
            checks.setdefault((interface.acls, port), check)
    return tuple(checks.values())


@step(_entrances, compiled_sets, compare=True)
def _deciding_rules(entrances: Sequence[Entrance], acl_sets: Sequence[AclSet]) -> dict[int, list[AclRule]]:
    """Return the inbound rules of each receiver's ACL set, up to the last one that denies a named peer."""
    numbers = {check.acl_set for entrance in entrances for check in entrance.checks}
    by_set = {}
    for acl_set in acl_sets:
        if acl_set.number not in numbers:
            continue
        rules = [rule for rule in acl_set.rules if rule.inbound and 4 in rule.families]
        while rules and not denies_by_name(rules[-1]):
            rules.pop()
        if rules:
            by_set[acl_set.number] = rules
    return by_set


@step(routing_plan, bridge_nats, compare=True)
def _senders(plan: ForwardingPlan, nats: Mapping[str, Sequence[SwitchNat]]) -> dict[str, list[Senders]]:
    """Return the endpoints whose real addresses each bridge is the last to see."""
    topology = plan.topology
    by_bridge = defaultdict[str, list[Senders]](list)
    for bridge, routers in nats.items():
        for nat in routers:
            router = topology.routers[Section.ROUTERS.name_of(nat.owner.entity)]
            by_bridge[bridge].append(Senders(nat.owner, tenants_of(router), router=nat.router))
    for network in adopted_networks(topology):
        owner = plan.owner(Section.NETWORKS.id(network))
        for bridge, link in list_external_links(topology, network):
            senders = Senders(owner, find_tenants(topology, network), link=plan.owner(link))
            by_bridge[bridge].append(senders)
    return dict(by_bridge)


@step(routing_plan, HOST_GUARD, compare=True)
def _host_addresses(plan: ForwardingPlan, guard: HostGuard) -> tuple[int, ...]:
    """Return the addresses on which a forward may listen. libvirt keeps its own for DNS and DHCP."""
    of_libvirt = {network.host_ip for network in plan.topology.networks.values()}
    addresses = (prefix.network_address for prefix in guard.own if prefix.version == 4)
    return tuple(int(address) for address in addresses if str(address) not in of_libvirt)


@step(_senders, _entrances, _deciding_rules, _host_addresses, compare=True)
def hairpins(
    senders: Mapping[str, Sequence[Senders]],
    entrances: Sequence[Entrance],
    rules: Mapping[int, Sequence[AclRule]],
    host_addresses: tuple[int, ...],
) -> dict[str, Hairpin]:
    """Return what each bridge checks, which is nothing unless a receiver denies a named peer."""
    if not rules:
        return {}
    checked = []
    for entrance in entrances:
        checks = tuple(check for check in entrance.checks if check.acl_set in rules)
        if checks:
            checked.append(entrance._replace(checks=checks))
    numbered = tuple((number, rule) for number in rules for rule in rules[number])
    return {
        bridge: Hairpin(tuple(of_bridge), tuple(checked), host_addresses, numbered)
        for bridge, of_bridge in senders.items()
    }
