"""Describe how the NICs of an adopted libvirt network join it."""

from collections.abc import Iterable, Mapping

from vswitchctl.model.document.networks import Network
from vswitchctl.model.state.domains import DomainInterface, ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.joined_nics import NEEDS_LINUX_BRIDGE, JoinedNic, JoiningNic
from vswitchctl.topology.joined_nics import find_port_group
from vswitchctl.topology.resolved.references import vm_references


def name_bridge_settings(nic: DomainInterface, *, has_limit: bool = False) -> str:
    """Name the settings of a NIC that work only in a Linux bridge. With `has_limit`, QoS replaces one."""
    settings = {
        "<filterref>": nic.filter,
        "<port isolated> or <vlan>": nic.port,
        "<outbound> in <bandwidth>": nic.outbound and not has_limit,
    }
    return " and ".join(element for element, value in settings.items() if value)


def describe_bridge_need(network: Network, nic: DomainInterface) -> str:
    """Return the stored problem of a NIC that must stay in libvirt's bridge, or ''."""
    _, group = find_port_group(network, nic.portgroup)
    settings = name_bridge_settings(nic, has_limit=group is not None and group.qos is not None)
    return settings and f"{NEEDS_LINUX_BRIDGE} the NIC's {settings}; remove that with 'virsh edit'"


def follow_renamed_vms(
    nics: Iterable[JoiningNic],
    records: Mapping[tuple[str, str], JoinedNic],
    intent: Intent,
    domains: ObservedDomains,
) -> list[JoiningNic]:
    """Let an adopted VM keep its former name too, while the file uses that name and no other VM has it."""
    present = {domain.name for domain in domains.domains}
    followed = []
    for nic in nics:
        record = records.get((nic.domain, nic.mac))
        if record is not None and record.domain_name not in present and _is_named(record, intent):
            followed.append(nic._replace(exact_name=record.domain_name))
        else:
            followed.append(nic)
    return followed


def _is_named(record: JoinedNic, intent: Intent) -> bool:
    stored = intent.get(record.topology)
    network = stored.declared.networks.get(record.network) if stored else None
    if stored is None or network is None or not network.adopted:
        return False
    return any(reference.member for reference in vm_references(stored.declared, [record]))
