"""Say what a change of the fixed addresses does to libvirt's static hosts, and to the VMs."""

from collections.abc import Iterator
from typing import Final

from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.drivers.libvirt.static_hosts import find_clashes, list_written
from vswitchctl.errors import ApplyError
from vswitchctl.features.adoption.fixed_addresses import Entry, list_entries, list_fixed_addresses
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.adopted import adopted_networks

_CODE: Final = "static-host-replaced"


def _list_new_entries(change: PlannedChange) -> list[Entry]:
    known = list_entries(change.before.declared) if change.before else frozenset()
    return sorted(list_entries(change.declared.topology) - known)


def _list_risks(change: PlannedChange) -> Iterator[Risk]:
    host = min(change.declared.hosts, default=HOME)
    for entry in _list_new_entries(change):
        yield Risk(host, Section.NETWORKS.id(entry.network), entry.ip, _describe_unknown(entry))


def _describe_unknown(entry: Entry) -> WarningView:
    return WarningView(
        code=_CODE,
        entity=Section.NETWORKS.id(entry.network),
        message=f"the address {entry.ip} of VM '{entry.vm}' may replace a static host of libvirt network "
        f"'{entry.libvirt}', which cannot be read now",
        remedy="try again when libvirt and its host reply",
        concern=concerning("static-host", entry.ip),
    )


def _find_replaced_hosts(change: PlannedChange) -> Iterator[WarningView]:
    if not change.declared.hosts <= {change.loop.host}:
        return
    domains = change.read_domains()
    for name, entries in group_by(_list_new_entries(change), lambda entry: entry.network).items():
        network = domains.network(entries[0].libvirt)
        if network is None or network.uri in domains.silent:
            continue  # The daemon then displaces nothing either.
        by_ip = {entry.ip: entry for entry in entries}
        addresses = [one for one in list_fixed_addresses(change.after, name, domains) if one.ip in by_ip]
        try:
            clashes = find_clashes(network, addresses)
        except ApplyError, OSError:
            yield from map(_describe_unknown, entries)
            continue
        for ip, host in dict.fromkeys((clash.fixed.ip, clash.host) for clash in clashes):
            yield WarningView(
                code=_CODE,
                entity=Section.NETWORKS.id(name),
                message=f"the address {ip} of VM '{by_ip[ip].vm}' clashes with the static host {host} of "
                f"libvirt network '{network.name}'. With your consent, it replaces that host until the VM's "
                "entry is deleted, whereas after a rollback the VM does not get the address",
                remedy="choose another address, or change that static host with 'virsh net-update'",
                concern=concerning("static-host", ip, host),
            )


STATIC_HOST_REPLACED: Final = Harm(_CODE, _find_replaced_hosts, _list_risks)


def address_interruptions(change: HostChange) -> Iterator[InterruptionView]:
    """Name each VM that gains or loses a static host, and may therefore get another lease."""
    before = change.before
    if change.loop.domains is None or not before.hosts <= {change.loop.host}:
        return
    for name in adopted_networks(before.declared):
        network = before.declared.networks[name]
        if not network.has_libvirt_leases:
            continue
        domains = change.loop.domains.read()
        old = _index_addresses(before, name, domains)
        new = _index_addresses(change.after, name, domains)
        written = {host.ip for host in list_written(libvirt_name(name, network))} if old else set()
        for nic in before.joined_nics:
            leases = [strip_prefix_length(text) for text in nic.ip.split()]
            former = old.get(nic.mac)
            future = new.get(nic.mac)
            if nic.network != name or future == former or future in leases:
                continue
            if future and leases and future in {entry.ip for entry in _entries_of(change.after)}:
                message = f"renumbers {nic.name} from {leases[0]} to {future} when it next asks for a lease"
            elif not future and former in written:
                message = (
                    f"deletes libvirt's static host {former} of {nic.name}, whose address may change when "
                    "it next asks for a lease"
                )
            else:
                continue
            yield InterruptionView(
                kind=InterruptionKind.RENUMBERED, entity=Section.NETWORKS.id(name), message=message
            )


def _entries_of(stored: Stored | None) -> frozenset[Entry]:
    return list_entries(stored.declared) if stored else frozenset()


def _index_addresses(stored: Stored | None, name: str, domains: ObservedDomains) -> dict[str, str]:
    if stored is None or name not in adopted_networks(stored.declared):
        return {}
    return {fixed.mac: fixed.ip for fixed in list_fixed_addresses(stored, name, domains)}
