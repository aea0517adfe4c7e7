"""Publish the DHCP addresses of running VMs in libvirt, for `virsh domifaddr` and similar tools."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from vswitchctl.compiler.vm_nic_facts import names_other_network
from vswitchctl.compiler.vm_nics import VmNic, running_nics
from vswitchctl.drivers.libvirt.lease_file import Lease, write_leases
from vswitchctl.features.libvirt_networks.network_state import have_networks_changed
from vswitchctl.model.concerns import concerning
from vswitchctl.model.derived import derived
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.topology import Topology
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.runtime.memo import function_cache
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks


class PublishedLeases(HostSetting[LibvirtNetwork, list[Lease]]):
    """Writes the lease file of each libvirt network."""

    name = "the DHCP leases in libvirt"
    check_interval = 30.0

    def desired(self, inputs: SettingInputs) -> dict[LibvirtNetwork, Wanted[list[Lease]]]:
        leases = defaultdict[LibvirtNetwork, list[Lease]](list)
        for stored in inputs.intent.values():
            running = running_nics(stored.topology, inputs.domains)
            for network, more in _leases(stored.topology, running).items():
                leases[network] += more
        declared = list_desired_libvirt_networks(inputs.host, *inputs.intent.values()) if leases else {}
        owners = {network.uuid: owner for owner, network in declared.items()}
        return {network: Wanted(entries, owners.get(network.uuid)) for network, entries in leases.items()}

    def apply(
        self, difference: Mapping[LibvirtNetwork, list[Lease] | None], inputs: SettingInputs
    ) -> dict[LibvirtNetwork, Problem]:
        problems = {}
        for network in inputs.domains.networks:
            try:
                write_leases(network, difference.get(network) or ())
            except OSError as error:
                reason = f"cannot publish the DHCP leases of libvirt network '{network.name}': {error}"
                remedy = "make the file writable, so that 'virsh domifaddr' shows the addresses"
                problems[network] = warning("DHCP leases", reason, remedy, concerning("file", network.name))
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return have_networks_changed(before.domains, after.domains)


@derived("networks", versions=1, variants=1)
def _leases(topology: Topology, running: list[VmNic]) -> dict[LibvirtNetwork, list[Lease]]:
    """Return the addresses that DHCP reserves for the running NICs, grouped by libvirt network."""
    leases = defaultdict[LibvirtNetwork, list[Lease]](list)
    for vm in running:
        interface = vm.node.interfaces.get(vm.nic.mac)
        if vm.own_network is None or interface is None:
            continue
        has_dhcp = topology.networks[interface.network].dhcp is not None
        if has_dhcp and not names_other_network(topology, interface, vm.nic.source):
            leases[vm.own_network] += _leases_of(vm.nic.mac, interface.ip)
    return dict(leases)


@function_cache(maxsize=4096)
def _leases_of(mac: str, ip: tuple[str, ...]) -> tuple[Lease, ...]:
    addresses = [strip_prefix_length(address) for address in ip]
    ipv4 = [address for address in addresses if ":" not in address]
    ipv6 = [address for address in addresses if ":" in address]
    # If an interface has several IPv4 addresses, DHCP assigns only the first address.
    return tuple(Lease(mac, address) for address in ipv4[:1] + ipv6)
