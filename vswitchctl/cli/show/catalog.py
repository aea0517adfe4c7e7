"""The object types of the `show` command, each with its API route, table columns and related objects."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from vswitchctl.cli.acl_counters import print_rules
from vswitchctl.cli.show.cells import (
    count_text,
    generation_text,
    nat_target_text,
    settings_text,
    vm_status,
)
from vswitchctl.cli.show.noun import Noun, Reader
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.model.identifiers import split_end, split_link_number, split_portgroup, with_link_number
lazy from vswitchctl.cli.show.learned import read_all_addresses, read_interfaces
lazy from vswitchctl.cli.show.leases import read_addresses, read_subnets
lazy from vswitchctl.cli.show.site import Site


def _create_reader(path: str) -> Reader:
    return lambda site: site.read(path)


def _read_topologies(site: Site) -> Sequence[Any]:
    if site.topology is not None:
        return [site.client.topology(site.topology).view]
    return site.read("/topologies")


def _read_hosts(site: Site) -> Sequence[Any]:
    hosts = site.read("/hosts")
    if site.topology is None:
        return hosts
    names = {node.host for node in CATALOG["nodes"].read(site)}
    return [host for host in hosts if host.name in names or site.topology in host.applied]


def _read_subnets(site: Site) -> Sequence[Any]:
    return read_subnets(site)


def _read_addresses(site: Site) -> Sequence[Any]:
    return read_addresses(site)


def _read_all_addresses(site: Site) -> Sequence[Any]:
    return read_all_addresses(site)


def _read_interfaces(site: Site) -> Sequence[Any]:
    return read_interfaces(site)


def _read_nics(site: Site) -> Sequence[Any]:
    return [nic for vm in CATALOG["vms"].read(site) for nic in vm.nics]


def _host_role(host: Any) -> list[str]:
    roles = {"member": host.member, "in maintenance": host.maintenance}
    return [role for role, applies in roles.items() if applies]


def _holder_kind(address: Any) -> object:
    return address.node_kind or address.kind


def _node_of(entity: str) -> str:
    """Extract the node name, such as 'web1', from a path such as 'interfaces/web1:eth0' or 'nodes/web1'."""
    return split_entity(entity).node


# The following functions yield the names that select an object, beginning with its primary name.
# `Noun.all_names` ignores empty names.


def _vm_names(vm: Any) -> Iterator[str]:
    yield from (vm.domain, vm.uuid)
    for nic in vm.nics:
        yield _node_of(nic.entity)
        if nic.network:
            yield f"{nic.network}/{vm.domain}"


def _node_names(node: Any) -> Iterator[str]:
    yield from (node.name, node.domain)
    if node.domain:
        yield from (f"{network}/{node.domain}" for network in node.networks)


def _interface_names(view: Any) -> Iterator[str]:
    yield from (view.name, view.node, view.mac, view.dns_name)
    if view.domain:
        yield f"{view.network}/{view.domain}"


def _nat_names(view: Any) -> Iterator[str]:
    yield from (view.router, view.address, view.outside, view.interface, split_end(view.interface).node)
    target_node = split_end(view.target).node
    yield from (view.target, target_node)
    yield from target_node.split("/")  # A VM can be written as NETWORK/DOMAIN.
    yield from view.networks


def _address_names(view: Any) -> Iterator[str]:
    yield from (view.network, view.subnet, view.address, view.holder, split_end(view.holder).node)
    if view.kind == "vm":
        yield f"{view.network}/{split_end(view.holder).node}"


def _is_member_of_group(group: Any, interface: Any) -> bool:
    reference = f"{interface.network}/{interface.domain}"
    spellings = {interface.name, reference, f"{reference}:{interface.mac}"}
    return any(member in spellings for member in group.members)


def _has_interface(vm: Any, topology: str, entity: str) -> bool:
    return any(nic.topology == topology and nic.entity == entity for nic in vm.nics)


def _is_nat_of_vm(vm: Any, entry: Any) -> bool:
    return _has_interface(vm, entry.topology, Section.INTERFACES.id(entry.interface))


_ADDRESS_COLUMNS: Final = (
    "address",
    "network",
    "topology",
    "kind",
    "holder",
    "mac",
    "host",
    "lease",
    "source",
)


def _numbered(text: str, link: str) -> str:
    """Append the number with which the name of a parallel link ends."""
    return with_link_number(text, split_link_number(link).number)


CATALOG: Final[dict[str, Noun]] = {
    "topologies": Noun(
        "topology",
        _read_topologies,
        ("name", "status", "health", "generation", "nodes", "networks", "links", "description"),
        cells={"generation": generation_text},
    ),
    "hosts": Noun(
        "host",
        _read_hosts,
        (
            "name",
            "status",
            "health",
            "address",
            "reachable",
            "role",
            "gateways",
            "labels",
            "version",
            "applied",
            "datapath",
            "ovs",
            "flows",
            "last_sync_took",
        ),
        optional=("role", "gateways", "labels"),
        cells={
            "role": _host_role,
            "applied": lambda host: [f"{name} {number}" for name, number in sorted(host.applied.items())],
            "ovs": lambda host: host.ovs_version,
            "last_sync_took": lambda host: (
                "" if host.last_sync_seconds is None else f"{host.last_sync_seconds:.2f} s"
            ),
        },
        related={"nodes": lambda host, node: node.host == host.name},
    ),
    "tenants": Noun(
        "tenant",
        _create_reader("/tenants"),
        ("name", "status", "topology", "endpoints", "networks", "namespaces"),
        related=dict.fromkeys(
            ("networks", "routers", "nodes"), lambda tenant, other: other.tenant == tenant.name
        ),
    ),
    "networks": Noun(
        "network",
        _create_reader("/networks"),
        ("name", "status", "health", "topology", "tenant", "tag", "endpoints", "subnets", "gateway"),
        names=lambda network: (network.name, *network.subnets),
        related=dict.fromkeys(
            ("subnets", "interfaces", "portgroups"), lambda network, other: other.network == network.name
        ),
    ),
    "routers": Noun(
        "router",
        _create_reader("/routers"),
        (
            "name",
            "status",
            "health",
            "topology",
            "tenant",
            "networks",
            "gateways",
            "active_hosts",
            "routes",
            "outside",
            "nat",
            "floating",
            "forwards",
        ),
        optional=("active_hosts", "outside", "nat", "floating", "forwards"),
        cells={
            "active_hosts": lambda router: [
                f"{network} on {' and '.join(hosts)}" for network, hosts in router.active_hosts.items()
            ],
            "routes": lambda router: len(router.routes),
            "floating": lambda router: tuple(router.floating),
            "forwards": lambda router: [f"{forward.protocol} {forward.port}" for forward in router.forwards],
        },
        related=dict.fromkeys(("routes", "nat"), lambda router, entry: entry.router == router.name),
    ),
    "vms": Noun(
        "VM",
        _create_reader("/vms"),
        ("name", "state", "status", "health", "networks", "addresses"),
        cells={
            "name": lambda vm: vm.domain,
            "state": lambda vm: vm.state or "not defined",
            "status": vm_status,
            "networks": lambda vm: list(dict.fromkeys(nic.network for nic in vm.nics if nic.network)),
            "addresses": lambda vm: [address for nic in vm.nics for address in nic.addresses],
        },
        names=_vm_names,
        related={
            "nics": lambda vm, nic: any(nic is own_nic for own_nic in vm.nics),
            "interfaces": lambda vm, view: _has_interface(vm, view.topology, view.entity),
            "nat": _is_nat_of_vm,
        },
    ),
    "nics": Noun(
        "NIC",
        _read_nics,
        ("mac", "model", "type", "libvirt_source", "tap", "bridge", "link", "addresses"),
        cells={
            "libvirt_source": lambda nic: nic.source,
            "tap": lambda nic: nic.device,
            "link": lambda nic: "up" if nic.link_up and nic.device else "down",
        },
        names=lambda nic: (nic.mac,),
    ),
    "nodes": Noun(
        "node",
        _create_reader("/nodes"),
        ("name", "kind", "status", "health", "topology", "tenant", "networks", "addresses", "source"),
        optional=("addresses",),
        names=_node_names,
        related={
            "interfaces": lambda node, interface: interface.node == node.name,
            "links": lambda node, link: node.name in (split_end(link.a).node, split_end(link.b).node),
            "nat": lambda node, entry: split_end(entry.interface).node == node.name,
        },
    ),
    "interfaces": Noun(
        "interface",
        _read_interfaces,
        (
            "name",
            "status",
            "health",
            "topology",
            "network",
            "mac",
            "addresses",
            "learned_addresses",
            "dns_name",
            "linked_to",
            "portgroup",
            "acls",
            "qos",
            "source",
        ),
        optional=("addresses", "learned_addresses", "dns_name", "portgroup", "acls", "qos"),
        cells={"acls": lambda nic: ", ".join(nic.acls) + (" (audit mode)" if nic.audit else "")},
        names=_interface_names,
        related={
            "rules": lambda interface, rule: rule.acl in interface.acls,
            "nat": lambda interface, entry: entry.interface == interface.name,
        },
    ),
    "acls": Noun(
        "ACL",
        _create_reader("/acls:summary"),
        related={
            "rules": lambda acl, rule: rule.acl == acl.name,
            "interfaces": lambda acl, interface: acl.name in interface.acls,
            "portgroups": lambda acl, group: acl.name in group.policy.acls,
        },
    ),
    "rules": Noun("rule", _create_reader("/acls"), print_list=print_rules),
    "groups": Noun(
        "group",
        _create_reader("/groups"),
        ("name", "topology", "tenant", "members", "acls", "source"),
        optional=("members",),
        cells={"members": lambda group: (*group.members, *group.addresses)},
        related={
            "interfaces": _is_member_of_group,
        },
    ),
    "portgroups": Noun(
        "port group",
        _create_reader("/portgroups"),
        ("name", "topology", "tenant", "policy", "interfaces", "source"),
        cells={"interfaces": lambda group: len(group.interfaces)},
        names=lambda group: (group.name, split_portgroup(group.name).portgroup),
        related={"interfaces": lambda group, interface: interface.name in group.interfaces},
    ),
    "qos": Noun(
        "QoS profile",
        _create_reader("/qos"),
        ("name", "topology", "limits", "interfaces", "source"),
        cells={"limits": lambda qos: settings_text(qos.profile)},
        related={"interfaces": lambda qos, interface: interface.qos == qos.name},
    ),
    "nat": Noun(
        "NAT entry",
        _create_reader("/nat"),
        (
            "router",
            "topology",
            "kind",
            "outside",
            "address",
            "port",
            "target",
            "inside",
            "check",
            "affinity",
            "state",
            "health",
            "source",
        ),
        optional=("port", "inside", "check", "affinity"),
        cells={
            "address": lambda entry: "host's address" if entry.through_host else entry.address,
            "port": lambda entry: f"{entry.protocol} {entry.port}".strip(),
            "target": nat_target_text,
        },
        names=_nat_names,
        parent="router",
        no_match=(
            "no NAT entry matches the filter '{}'. You can select NAT entries by router name, address or "
            "translation target"
        ),
        is_table=True,
    ),
    "routes": Noun(
        "route",
        _create_reader("/routes"),
        ("router", "topology", "kind", "to", "via", "network", "source"),
        names=lambda route: (route.router, route.to, route.via, route.network),
        parent="router",
        no_match="no route matches the filter '{}'. You can select routes by router name or by destination",
        is_table=True,
    ),
    "subnets": Noun(
        "subnet",
        _read_subnets,
        ("network", "topology", "subnet", "range", "size", "used", "reserved", "free", "leased"),
        optional=("range",),
        cells={
            "range": lambda subnet: subnet.ranges,
            "size": lambda subnet: count_text(subnet.size),
            "reserved": lambda subnet: count_text(subnet.reserved),
            "free": lambda subnet: count_text(subnet.free),
            "leased": lambda subnet: subnet.leased if subnet.dhcp else "-",
        },
        names=lambda subnet: (subnet.network, subnet.subnet),
        is_table=True,
    ),
    "addresses": Noun(
        "address",
        _read_all_addresses,
        _ADDRESS_COLUMNS,
        optional=("mac", "host", "lease"),
        cells={"kind": _holder_kind},
        names=_address_names,
        parent="network",
        no_match=(
            "no address matches the filter '{}'. You can select addresses by network, IP address or endpoint"
        ),
        is_table=True,
    ),
    "leases": Noun(
        "DHCP lease",
        lambda site: [address for address in _read_addresses(site) if address.dhcp],
        _ADDRESS_COLUMNS,
        cells={"kind": _holder_kind, "lease": lambda address: address.lease or "static"},
        names=_address_names,
        parent="network",
        no_match="no DHCP lease matches the network, IP address or endpoint '{}'",
        is_table=True,
    ),
    "bridges": Noun(
        "bridge",
        _create_reader("/bridges"),
        ("name", "status", "health", "topology", "kind", "datapath", "ports", "flows"),
        cells={
            "flows": lambda bridge: (
                f"{bridge.flows} + {bridge.foreign_flows} foreign" if bridge.foreign_flows else bridge.flows
            )
        },
        related={"ports": lambda bridge, port: (port.host, port.bridge) == (bridge.host, bridge.name)},
    ),
    "ports": Noun(
        "port",
        _create_reader("/ports"),
        ("bridge", "port", "no", "status", "health", "type", "members", "topology", "entity"),
        optional=("members",),
        cells={
            "port": lambda port: port.name,
            "no": lambda port: port.ofport,
            "type": lambda port: port.type or "system",
        },
        names=lambda port: (port.name, f"{port.bridge}/{port.name}"),
        parent="bridge",
    ),
    "links": Noun(
        "link",
        _create_reader("/links"),
        ("a", "b", "status", "health", "kind", "cost", "topology", "devices"),
        cells={"b": lambda link: _numbered(link.b, link.name)},
        names=lambda link: (
            link.name,
            _numbered(f"{link.a}--{link.b}", link.name),
            _numbered(f"{link.b}--{link.a}", link.name),
            link.a,
            link.b,
        ),
    ),
    "health": Noun(
        "part",
        _create_reader("/health"),
        ("kind", "name", "health", "topology", "entity"),
        names=lambda part: (part.name, part.kind, part.entity, _node_of(part.entity), part.host),
        is_table=True,
    ),
    "tokens": Noun("token", _create_reader("/tokens"), names=lambda token: (token.name, token.id)),
}
"""Defines how `show` reads and prints each object type, such as 'networks' or 'vms'.

Some types appear only inside the details of another object. For example, `show` prints 'nics' as part of a
VM.
"""

ENTITIES: Final = Noun(
    label="entity",
    read=lambda _site: (),
    columns=("entity", "status", "health", "addresses", "source"),
    optional=("addresses",),
)
"""The layout of the table of nodes, networks and other objects in `show topology NAME`."""
