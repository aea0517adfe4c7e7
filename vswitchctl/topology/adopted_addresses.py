"""Find the fixed addresses that libvirt cannot give to the VMs of an adopted network."""

from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address, ip_interface

from vswitchctl.model.document.assigned_addresses import split_entry
from vswitchctl.model.document.topology import Written
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.joined_nics import JoinedNic, libvirt_name
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.queries.assigned_addresses import assignees
from vswitchctl.topology.resolved.endpoints import list_endpoints


def find_unusable_addresses(
    declared: Written, nics: Iterable[JoinedNic], libvirt_networks: Iterable[LibvirtNetwork]
) -> Iterator[Issue]:
    """Yield an error for each address of the file that is taken or outside libvirt's subnets."""
    with_leases = {name for name, network in declared.networks.items() if network.has_libvirt_leases}
    if not with_leases:
        return
    holders = {}
    for nic in nics:
        if nic.network in with_leases:
            holders.update({(nic.network, strip_prefix_length(text)): nic for text in nic.ip.split()})
    yield from _find_taken_by_interfaces(declared, holders)
    host_addresses = {network.name: network.addresses for network in libvirt_networks}
    for (name, address), entry in assignees(declared).items():
        network = declared.networks[name]
        if not network.has_libvirt_leases:
            continue
        path = ("networks", name, "addresses", entry)
        of_host = [ip_interface(text) for text in host_addresses.get(libvirt_name(name, network), ())]
        holder = holders.get((name, address))
        if holder is not None and not holder.has_name(split_entry(entry)[0]):
            yield _taken(path, address, holder)
        elif any(own.ip == ip_address(address) for own in of_host):
            yield Issue(path, f"{address} is the address of the host", "choose another address")
        elif any(ip_address(address) in (own.network[0], own.network[-1]) for own in of_host):
            yield Issue(
                path, f"{address} is the first or last address of its subnet", "choose another address"
            )
        elif of_host and not any(ip_address(address) in own.network for own in of_host):
            subnets = ", ".join(str(own.network) for own in of_host)
            yield Issue(path, f"{address} is not in libvirt's network", f"choose an address in {subnets}")


def _find_taken_by_interfaces(
    declared: Written, holders: Mapping[tuple[str, str], JoinedNic]
) -> Iterator[Issue]:
    for endpoint in list_endpoints(declared):
        for address in endpoint.interface.bare_ips:
            holder = holders.get((endpoint.interface.network, address))
            if holder is not None and holder.mac != endpoint.mac:
                yield _taken((*endpoint.path, "ip"), address, holder)


def _taken(path: tuple[str, ...], address: str, holder: JoinedNic) -> Issue:
    remedy = "choose another address, or first renumber that VM and renew its lease"
    return Issue(path, f"libvirt has given {address} to VM '{holder.name}'", remedy)
