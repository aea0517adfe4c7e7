"""Pass the addresses that the file fixes in an adopted libvirt network on to libvirt's DHCP server."""

from collections.abc import Iterable, Iterator, Mapping

from vswitchctl.drivers.libvirt.network_definition import KnownHost, add_static_hosts
from vswitchctl.errors import ApplyError
from vswitchctl.model.document.topology import Written
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.topology.queries.assigned_addresses import assigned_to_nics

_Hosts = frozenset[KnownHost]


class StaticHosts(HostSetting[LibvirtNetwork, _Hosts]):
    """Adds a static host for each address. It outlasts its line in the file, so that the VM keeps it."""

    name = "the static hosts in libvirt"

    def desired(self, inputs: SettingInputs) -> dict[LibvirtNetwork, Wanted[_Hosts]]:
        wanted = {}
        for name, stored in inputs.intent.items():
            for facts in stored.adopted:
                network = inputs.domains.network(facts.libvirt) if facts.bridge else None
                hosts = frozenset(_list_hosts(stored, facts.network))
                if network is not None and hosts:
                    wanted[network] = Wanted(hosts, Owner(name, Section.NETWORKS.id(facts.network)))
        return wanted

    def apply(
        self, difference: Mapping[LibvirtNetwork, _Hosts | None], inputs: SettingInputs
    ) -> dict[LibvirtNetwork, Problem]:
        problems = {}
        for network, hosts in difference.items():
            try:
                add_static_hosts(network, sorted(hosts or ()))
            except ApplyError as error:
                problems[network] = Problem("failed", error.message)
        return problems


def _list_hosts(stored: Stored, name: str) -> Iterator[KnownHost]:
    network = stored.declared.networks.get(name)
    if network is None or not network.has_libvirt_leases:
        return
    nics = [nic for nic in stored.joined_nics if nic.network == name]
    for (_, mac), addresses in assigned_to_nics(stored.declared, nics).items():
        yield from (KnownHost(mac, "", address) for address in addresses if ":" not in address)
    yield from _list_declared_leases(stored.declared, name, nics)


def _list_declared_leases(declared: Written, network: str, nics: Iterable[JoinedNic]) -> Iterator[KnownHost]:
    """Yield each lease that is also its NIC's `ip`. Rules name that address, so no other VM may lease it."""
    leases = {(nic.mac, strip_prefix_length(text)) for nic in nics for text in nic.ip.split()}
    for end, interface in declared.endpoints().items():
        if interface.network != network:
            continue
        mac = declared.endpoint_mac(end)
        for address in interface.bare_ips:
            if ":" not in address and (mac, address) in leases:
                yield KnownHost(mac, "", address)
