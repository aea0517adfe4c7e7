"""Check references to VMs (`NETWORK/DOMAIN`) and to port groups (`NETWORK/PORTGROUP`).

A reference is valid even if its VM does not exist yet.
"""

import re
from collections.abc import Collection, Iterator

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.dns_records import is_address
from vswitchctl.model.identifiers import split_portgroup
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP, libvirt_names
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.loading.marked_data import Path, shown
from vswitchctl.topology.queries.vm_references import VmName, named_ends, parse_reference
from vswitchctl.topology.resolved.endpoints import list_endpoints, resolve_end
from vswitchctl.topology.resolved.references import short_name

MAX_DOMAIN_NAME = 255
"""The maximum length of the name of a VM (libvirt domain).

The type `DomainName` in `model.document.value_types` has the same limit.
"""

_PORTS = re.compile(r"\d+([-,]\d+)*")
_MISTYPED_MAC = re.compile(r"[^:]+(:\w{1,3}){4,5}")

_ADDRESS_REMEDY = (
    "write the endpoint's name. To use the address itself, write it under 'addresses' in a group, under "
    "'cidr' in an ACL rule, or alone as the target of NAT or of a DNS record"
)


def endpoint_issues(subject: Subject, end: str, path: Path) -> Iterator[Issue]:
    """Check the name of an interface or of a VM."""
    name = parse_reference(end)
    if name:
        yield from reference_issues(subject, name, path)
        yield from check_no_port_number(name, path)
    elif subject.topology.interface(end) is None and not subject.is_broken("nodes", short_name(end)):
        yield unknown_endpoint(subject, end, path, subject.topology.networks)


def reference_issues(subject: Subject, name: VmName, path: Path) -> Iterator[Issue]:
    """Check that a `NETWORK/DOMAIN` reference has a valid domain name and a network that VMs can join."""
    text = f"{name.network}/{name.domain_name}"
    domain = name.domain_name
    looks_like_subnet = re.fullmatch(r"[0-9A-Fa-f.:]*[.:][0-9A-Fa-f]*/\d+", text)
    if looks_like_subnet and not subject.network(name.network):
        remedy = (
            "in a group, write the subnet under the key 'addresses'. In an ACL rule, use the key 'cidr'. "
            "If you meant an endpoint, write a name such as 'web1:eth0', or NETWORK/DOMAIN for a VM"
        )
        yield Issue(path, f"{text} is a subnet, not an endpoint", remedy)
        return
    is_name = 0 < len(domain) <= MAX_DOMAIN_NAME and domain.isprintable() and domain == domain.strip()
    if not is_name or "/" in domain:
        remedy = "write NETWORK/DOMAIN, with the domain's name as 'virsh list --all' shows it"
        yield Issue(path, f"{shown(text)} is not a valid reference to a VM", remedy)
    elif not named_ends(subject.topology, text):
        yield from _network_issues(subject, name.network, path)
        if "*" in domain:
            yield Issue(
                path,
                f"{shown(text)} means a VM with exactly that name, because a reference has no wildcards",
                "name one VM. To select several, use a network, a port group or a group",
                concern=concerning("wildcard-in-name", domain),
                is_tightened=True,
            )
        if is_address(domain):
            message = f"{shown(text)} means a VM whose name is {domain}, and not the VM with that address"
            yield Issue(
                path,
                message,
                _ADDRESS_REMEDY,
                concern=concerning("address-as-name", domain),
                is_tightened=True,
            )


def check_no_suffix(name: VmName, path: Path, *, has_port: bool) -> Iterator[Issue]:
    """Refuse a forward's target in which the text after a colon is neither a port nor a MAC address.

    If the target `has_port` after the name, the colon may be a part of the name, as in 'web/a:b:80'.
    """
    domain, colon, suffix = name.domain_name.partition(":")
    if colon and (suffix.isdecimal() or not has_port):
        yield Issue(
            path,
            f"the target port {shown(suffix)} is not a port number",
            f"write one number, as in {shown(f'{name.network}/{domain}:80')}. To forward a range of ports, "
            "omit the target port",
            concern=concerning("invalid-target-port", name.domain_name),
            is_tightened=True,
        )


def check_no_port_number(name: VmName, path: Path) -> Iterator[Issue]:
    """Refuse a VM reference that ends in a port number, as in 'web/vm1:80'.

    A port number is valid only in the target of a port forward.
    """
    domain, colon, port = name.domain_name.rpartition(":")
    if colon and _MISTYPED_MAC.fullmatch(name.domain_name):
        yield Issue(
            path,
            f"{shown(name.domain_name)} ends in a text that is not a MAC address",
            "write the NIC as NETWORK/DOMAIN:MAC, with six pairs of hexadecimal digits",
            concern=concerning("invalid-mac-in-name", name.domain_name),
            is_tightened=True,
        )
    elif colon and _PORTS.fullmatch(port):
        message = (
            "a port number is allowed only in the target of a port forward. In this place, vswitchctl "
            f"reads all of {shown(name.domain_name)} as the VM name, including the final number"
        )
        yield Issue(
            path,
            message,
            f"write {shown(f'{name.network}/{domain}')} to refer to the VM without a port number",
            concern=concerning("port-in-name", name.domain_name),
            is_tightened=True,
        )


def portgroup_issues(subject: Subject, text: str, path: Path) -> Iterator[Issue]:
    """Check that a `NETWORK/PORTGROUP` reference names an existing port group.

    Every libvirt network has the port group 'default', even if the file does not declare that group.
    """
    networks = subject.topology.networks
    if "/" not in text:
        owners = (owner for owner, network in networks.items() if text in network.portgroups)
        example = f"{text}/{DEFAULT_GROUP}" if text in networks else f"{next(owners, 'web')}/{text}"
        remedy = f"write NETWORK/NAME, for example {shown(example)}"
        yield Issue(
            path,
            f"port group reference {shown(text)} must contain both a network name and a port group name",
            remedy,
        )
        return
    name, group = split_portgroup(text)
    yield from _network_issues(subject, name, path)
    if name not in networks:
        return
    groups = {*networks[name].portgroups, DEFAULT_GROUP}
    if group not in groups:
        remedy = subject.suggestion(group, sorted(groups), "choose one of the network's port groups:")
        yield Issue(path, f"network '{name}' has no port group {shown(group)}", remedy)


def _network_issues(subject: Subject, name: str, path: Path) -> Iterator[Issue]:
    network = subject.network(name)
    if network is not None and network.libvirt is None:
        message = f"VMs cannot join network '{name}' by its name, because the network has no libvirt name"
        yield Issue(path, message, f"add 'libvirt: true' to network '{name}'")
    elif network is None:
        in_libvirt = {
            libvirt_name: network_name
            for network_name, libvirt_name in libvirt_names(subject.topology).items()
        }
        for issue in subject.unknown("networks", name, path):
            remedy = (
                "use the network's name from the topology file instead of its libvirt name: "
                f"'{in_libvirt.get(name)}'"
            )
            yield issue._replace(remedy=remedy) if name in in_libvirt else issue


def unknown_endpoint(subject: Subject, text: str, path: Path, networks: Collection[str]) -> Issue:
    """Return the error for an unknown endpoint name, with a suggested correction.

    If the user may have meant a libvirt VM, the error shows an example such as 'blue/vm1'. `networks` lists
    the preferred network names for that example.
    """
    if is_address(text):
        return Issue(path, f"{text} is an IP address, not an endpoint", _ADDRESS_REMEDY)
    node = resolve_end(subject.topology, text).node_name
    if text == node and node not in subject.topology.nodes:
        nodes = dict.fromkeys(endpoint.node_name for endpoint in list_endpoints(subject.topology))
        remedy = subject.suggestion(node, nodes, "the nodes with interfaces are")
    else:
        remedy = subject.suggestion(text, subject.ends, "the endpoints are")
    in_libvirt = libvirt_names(subject.topology)
    if in_libvirt and node not in subject.topology.nodes:
        network = next((name for name in in_libvirt if name in networks), next(iter(in_libvirt)))
        example = shown(f"{network}/{node}")
        hint = f"for a VM that joins a network through libvirt, write NETWORK/DOMAIN, such as {example}"
        remedy = f"{remedy} ({hint})" if remedy else hint
    return Issue(path, f"unknown endpoint {shown(text)}", remedy)
