"""Demand a choice about DNS forwarding in a network whose file says that something must not get out.

ACLs do not block the queries to a network's own DNS service, and a forwarded query can carry data. Stopping
the forwarding instead would take the names from the other endpoints of that network.
"""

from collections.abc import Iterable, Iterator
from ipaddress import ip_network

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.assertions import Selector
from vswitchctl.model.document.node_index import sample_interfaces
from vswitchctl.model.document.topology import Topology, list_assertions
from vswitchctl.model.identifiers import split_portgroup
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.dns_names import forbids_outside_dns
from vswitchctl.topology.queries.way_out import networks_with_way_out


def check_forwarding_is_stated(subject: Subject) -> Iterator[Issue]:
    topology = subject.topology
    silent = {
        name
        for name, network in topology.networks.items()
        if network.dhcp is not None and network.dhcp.resolvers is None and network.dhcp.forward == "all"
    }
    if not silent:
        return
    for name, intention in (*_find_closed_acls(subject), *_find_assertions(topology)):
        if name not in silent or name not in networks_with_way_out(topology):
            continue
        silent.remove(name)
        yield Issue(
            ("networks", name, "dhcp"),
            f"{intention}, but the DNS service of network '{name}' would still forward queries, which can "
            "carry data to the outside",
            "to resolve only local names, write 'resolvers: []' under this key, as in "
            "'dhcp: {resolvers: []}'. To forward the queries of the whole network, write 'resolvers: host'",
            concern=concerning("unstated-forwarding", name),
            is_tightened=True,
        )


def _find_closed_acls(subject: Subject) -> Iterator[tuple[str, str]]:
    """Yield the network of each kind of interface that may send nothing, with the words that say so."""
    topology = subject.topology
    for interface in (*sample_interfaces(topology), *(group.interface for group in subject.port_groups)):
        if not interface.audit and (acl := _find_closing_acl(topology, interface.acls)):
            yield interface.network, f"ACL '{acl}' allows nothing outbound"


def _find_closing_acl(topology: Topology, acls: Iterable[str]) -> str:
    """Return the ACL that denies all outbound traffic before any rule has allowed some, or ''."""
    denied = set[str | None]()
    for name in acls:
        for rule in topology.acls.get(name, ()):
            if rule.direction != "out":
                continue
            if rule.action == "allow":
                return ""
            if rule.protocol == "any":
                denied.add(rule.peer.cidr)
            if rule.matches_all or denied >= {"0.0.0.0/0", "::/0"}:
                return name
    return ""


def _find_assertions(topology: Topology) -> Iterator[tuple[str, str]]:
    for placed in list_assertions(topology.expect):
        if placed.kind == "never" and forbids_outside_dns(topology, placed.assertion):
            for network in _select_networks(topology, placed.assertion.senders):
                yield network, f"the assertion '{placed.text}' forbids the outside"


def _select_networks(topology: Topology, selector: Selector) -> Iterator[str]:
    """Yield the networks that can have one of the selected endpoints. Unknown names have their own errors."""
    networks = topology.networks
    names = [selector.interface, selector.portgroup]
    prefixes = [selector.cidr]
    if group := topology.groups.get(selector.group or ""):
        names += group.members
        prefixes += group.addresses
    for name in filter(None, names):
        if "/" in name:
            yield split_portgroup(name).network
        elif interface := topology.interface(name):
            yield interface.network
    selected = [ip_network(prefix, strict=False) for prefix in prefixes if prefix]
    selects_all = not selector.named and not selector.outside
    for name, network in networks.items():
        subnets = (ip_network(subnet, strict=False) for subnet in network.subnets)
        is_named = name == selector.network or network.tenant == selector.tenant
        if selects_all or is_named or (selected and any(a.overlaps(b) for a in subnets for b in selected)):
            yield name
