"""Find the addresses that the file fixes in an adopted libvirt network, and the NICs that get them."""

from collections.abc import Iterator
from typing import NamedTuple

from vswitchctl.drivers.libvirt.static_hosts import FixedAddress
from vswitchctl.model.derived import derived
from vswitchctl.model.document.assigned_addresses import split_entry
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.topology.queries.adopted import adopted_networks
from vswitchctl.topology.queries.assigned_addresses import assigned_to_nics, assignees
from vswitchctl.topology.queries.dhcp import host_name


class Entry(NamedTuple):
    """An IPv4 address under the key `addresses` of a network in which libvirt serves DHCP."""

    network: str
    libvirt: str
    vm: str
    ip: str


@derived("networks")
def list_entries(declared: Topology) -> frozenset[Entry]:
    entries = set()
    for (name, address), vm in assignees(declared).items() if adopted_networks(declared) else ():
        network = declared.networks[name]
        if network.has_libvirt_leases and ":" not in address:
            entries.add(Entry(name, libvirt_name(name, network), vm, address))
    return frozenset(entries)


def list_fixed_addresses(stored: Stored, name: str, domains: ObservedDomains) -> tuple[FixedAddress, ...]:
    """Return the addresses of a network. None is needed while the topology serves DHCP itself."""
    return (*_list_assigned(stored, name, domains), *_list_declared(stored, name))


def _list_assigned(stored: Stored, name: str, domains: ObservedDomains) -> Iterator[FixedAddress]:
    network = stored.declared.networks[name]
    if not network.addresses:
        return
    nics = [nic for nic in stored.joined_nics if nic.network == name]
    macs = {}
    for (_, mac), addresses in assigned_to_nics(stored.declared, nics).items():
        macs.update(dict.fromkeys(addresses, mac))
    for entry, texts in network.addresses.items():
        vm, chosen_mac = split_entry(entry)
        for address in map(strip_prefix_length, texts):
            if ":" in address:
                continue
            mac = macs.get(address) or chosen_mac
            if not mac and not any(nic.has_name(vm) for nic in nics):
                mac = _find_unrecorded_nic(vm, libvirt_name(name, network), domains)
            yield FixedAddress(address, mac, host_name(vm), network.has_libvirt_leases)


def _find_unrecorded_nic(vm: str, network: str, domains: ObservedDomains) -> str:
    """Return the MAC address of a VM's only NIC in a network. A new topology has no joined NICs yet."""
    defined = domains.network(network)
    sources = {network, defined.bridge} if defined and defined.bridge else {network}
    macs = []
    for domain in domains.domains:
        if domain.name == vm:
            macs += [nic.mac for nic in domain.interfaces if nic.source in sources]
    return macs[0] if len(macs) == 1 else ""


def _list_declared(stored: Stored, name: str) -> Iterator[FixedAddress]:
    """Yield the `ip` of each declared NIC. If libvirt has leased it, no other VM may lease it later."""
    declared = stored.declared
    leases = set[tuple[str, str]]()
    for nic in stored.joined_nics if declared.networks[name].has_libvirt_leases else ():
        leases.update((nic.mac, strip_prefix_length(text)) for text in nic.ip.split() if nic.network == name)
    for node_name, key, node in index_nodes(declared).members.get(name, ()):
        if type(node) is not Vm:
            continue
        mac = declared.endpoint_mac(f"{node_name}:{key}")
        for address in node.interfaces[key].bare_ips:
            if ":" not in address:
                yield FixedAddress(address, mac, host_name(node_name), (mac, address) in leases)
