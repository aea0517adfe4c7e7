"""Pass the addresses that the file fixes in an adopted libvirt network on to libvirt's DHCP server."""

from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from vswitchctl.drivers.lan_probe import Question, find_holders
from vswitchctl.drivers.libvirt.dhcp_client import release_lease
from vswitchctl.drivers.libvirt.lease_file import Lease, read_leases
from vswitchctl.drivers.libvirt.static_hosts import (
    Clash,
    FixedAddress,
    forget_network,
    list_changed_networks,
    update_static_hosts,
)
from vswitchctl.errors import ApplyError
from vswitchctl.features.adoption.fixed_addresses import Entry, list_entries, list_fixed_addresses
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains, have_networks_changed
from vswitchctl.model.state.intent import Generation
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.queries.adopted import adopted_networks

_CHECK: Final = "fixed addresses"

_MAX_AGE_OF_CONSENT: Final = timedelta(minutes=5)


class _Fixed(NamedTuple):
    addresses: tuple[FixedAddress, ...] = ()
    entries: frozenset[Entry] = frozenset()


class StaticHosts(HostSetting[str, _Fixed]):
    """Keeps a static host for each address. The keys are the names of the networks in libvirt.

    Consent is never stored. An entry therefore displaces a static host of the owner only when this process
    first sees it appear, because its change has just been checked. A rollback and a restore ask for no
    consent, so their entries displace nothing. Any such clash is a warning.
    """

    name = "the static hosts in libvirt"
    awaits_removal = True
    check_interval = 60.0

    def __init__(self, read_history: Callable[[str], Sequence[Generation]]) -> None:
        self._read_history = read_history
        self._known_entries: frozenset[Entry] | None = None
        self._changed_networks = frozenset[str]()
        """These stay wanted without an address, so that a change waits until its last static host is gone."""

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[_Fixed]]:
        wanted = {}
        for topology, stored in inputs.intent.items():
            for name in adopted_networks(stored.declared):
                network = stored.declared.networks[name]
                if not network.libvirt:
                    continue
                addresses = list_fixed_addresses(stored, name, inputs.domains)
                if addresses or libvirt_name(name, network) in self._changed_networks:
                    entries = frozenset(one for one in list_entries(stored.declared) if one.network == name)
                    owner = Owner(topology, Section.NETWORKS.id(name))
                    wanted[libvirt_name(name, network)] = Wanted(_Fixed(addresses, entries), owner)
        return wanted

    def apply(self, difference: Mapping[str, _Fixed | None], inputs: SettingInputs) -> dict[str, Problem]:
        wanted = {name: fixed for name, fixed in difference.items() if fixed}
        entries = frozenset[Entry]().union(*(fixed.entries for fixed in wanted.values()))
        new_entries = frozenset[Entry]() if self._known_entries is None else entries - self._known_entries
        self._known_entries = entries
        consented = self._list_checked_networks(inputs) if new_entries else set()
        problems = {}
        for name in wanted.keys() | list_changed_networks():
            network = inputs.domains.network(name)
            addresses = wanted.get(name, _Fixed()).addresses
            may_displace = {entry.ip for entry in new_entries if entry.libvirt == name and name in consented}
            if network is None and not addresses and not inputs.domains.silent:
                forget_network(name)
            if network is None or network.uri in inputs.domains.silent:
                continue
            try:
                problem = _update(network, addresses, may_displace, inputs.domains)
            except (ApplyError, OSError) as error:
                problem = Problem("failed", str(error))
            if problem:
                problems[name] = problem
        self._changed_networks = frozenset(list_changed_networks())
        return problems

    def _list_checked_networks(self, inputs: SettingInputs) -> set[str]:
        """Return the libvirt networks whose layout was last changed by a write that needed consent."""
        names = set[str]()
        for topology, stored in inputs.intent.items():
            entries = list_entries(stored.declared)
            if entries and _is_fresh_apply(self._read_history(topology)):
                names.update(entry.libvirt for entry in entries)
        return names

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return have_networks_changed(before.domains, after.domains)


def _is_fresh_apply(history: Sequence[Generation]) -> bool:
    """A restore adds no generation, so only the age of the last one shows that it has been restored."""
    last = next((generation for generation in reversed(history) if generation.kind != "policy"), None)
    if last is None or last.kind != "apply" or last.time is None:
        return False
    return datetime.now(UTC) - last.time < _MAX_AGE_OF_CONSENT


def _update(
    network: LibvirtNetwork,
    addresses: Collection[FixedAddress],
    may_displace: Collection[str],
    domains: ObservedDomains,
) -> Problem | None:
    clashes = update_static_hosts(network, addresses, may_displace=may_displace)
    blocked = {clash.fixed for clash in clashes}
    served = [fixed for fixed in addresses if fixed.is_needed and fixed not in blocked]
    used = _release_orphaned_leases(network, served, domains) if network.owns_bridge else []
    # An entry of the owner keeps the address of an absent VM as well as one of ours would.
    clashes = [clash for clash in clashes if clash.fixed.mac]
    if clashes:
        return _describe_clash(network, clashes)
    if used:
        mac, address = used[0]
        reason = f"a VM cannot get its fixed address {address}, because libvirt has leased that to {mac}"
        remedy = "shut that machine down, or let it renew its lease"
        return warning(_CHECK, reason, remedy, concerning("lease", address, mac))
    return None


def _describe_clash(network: LibvirtNetwork, clashes: list[Clash]) -> Problem:
    fixed, host, _ = clashes[0]
    scopes = sorted({clash.scope for clash in clashes if clash.host == host})
    element = f"<host ip='{host.ip}'/>"
    command = shell_command("virsh net-update", network.name, "delete", "ip-dhcp-host", element)
    return warning(
        _CHECK,
        f"VM '{fixed.name}' does not get its fixed address {fixed.ip}, because libvirt network "
        f"'{network.name}' has the static host {host}, which vswitchctl has not written",
        f"change the address in the file, or delete that static host with: {command} {' '.join(scopes)}",
        concerning("static-host", fixed.ip, host),
    )


def _release_orphaned_leases(
    network: LibvirtNetwork, addresses: Collection[FixedAddress], domains: ObservedDomains
) -> list[Lease]:
    """Free the fixed addresses that are leased to a machine that is gone, and return the other such leases.

    dnsmasq ignores a static host while another client has a lease of its address (dhcp_reply in rfc2131.c).
    """
    macs = {fixed.ip: fixed.mac for fixed in addresses if fixed.mac}
    leases = read_leases(network) if macs else []
    rivals = [lease for lease in leases if macs.get(lease.address, lease.mac) != lease.mac]
    running = {nic.mac for domain in domains.domains if domain.active for nic in domain.interfaces}
    questions = {lease: Question((network.bridge,), 0, lease.address) for lease in rivals}
    holders = find_holders(questions.values(), ignored_macs=()) if questions else {}
    used = [lease for lease in rivals if lease.mac in running or holders.get(questions[lease]) == lease.mac]
    for lease in rivals:
        if lease not in used:
            release_lease(network, lease.mac, lease.address)
    return used
