"""Give this host's joined NICs their IP addresses, conntrack zones and meter IDs."""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.errors import Conflict
from vswitchctl.intent.joined_nics.address_quota import AddressQuota
from vswitchctl.intent.joined_nics.names import NameRanks
from vswitchctl.intent.joined_nics.notes import (
    ADDRESS,
    LOCK,
    ZONE,
    Note,
    split_subject,
)
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.ip_numbers import eui64
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.adopted_networks import AdoptedLease
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic
from vswitchctl.model.state.neighbours import LearnedNeighbour
from vswitchctl.model.state.reservations import Reservation
from vswitchctl.runtime.memo import function_cache
from vswitchctl.topology.addresses.reservations import JoinedAddresses, usable_reservations
from vswitchctl.topology.addresses.subnet_index import index_subnets
from vswitchctl.topology.joined_nics import LAST_ZONE
from vswitchctl.topology.queries.assigned_addresses import assigned_to_nics, assignees, entries_by_vm

Key = tuple[str, str]
"""A NIC is identified by the UUID of its libvirt domain and by its MAC address."""

SINCE_STRIDE = 1 << 16
"""The gap between the sequence numbers (`Member.since`) of consecutively added NICs.

Each migration increases a NIC's number by 1. The gap is large so that migrations do not change the order of
the NICs.
"""

MAX_SINCE = 1 << 62
"""The cap for the sequence numbers of NICs (`Member.since`).

Another host could store the largest 64-bit integer. Without the cap, the next number would then overflow.
"""


class _Allocation(NamedTuple):
    """The IP addresses of a NIC, separated by spaces, or the reason why the NIC has none."""

    ip: str = ""
    problem: str = ""


def _candidate_zones(topology: str) -> Iterator[int]:
    """Yield the conntrack zones to try for a new NIC, in order of preference.

    The search starts at a high zone number, because interfaces from topology files use the low numbers.

    This host cannot see the zones of topologies that run only on other hosts. To make collisions unlikely,
    the exact start depends on a hash of the topology's name.
    """
    digest = hashlib.blake2b(topology.encode(), digest_size=2).digest()
    start = LAST_ZONE - int.from_bytes(digest, "big") // 2
    yield from range(start, 0, -1)
    yield from range(LAST_ZONE, start, -1)


def _lock_holder(domain: str) -> tuple[str, str]:
    """Return the key under which an address pool holds the addresses that other hosts lock for a VM."""
    return LOCK, domain


def _find_sole_rows(rows: Iterable[JoinedNic]) -> dict[Key, JoinedNic | None]:
    """Map each NIC to its row, or to None if it has several."""
    sole_rows: dict[Key, JoinedNic | None] = {}
    for row in rows:
        key = row.domain, row.mac
        sole_rows[key] = None if key in sole_rows else row
    return sole_rows


@function_cache(maxsize=16384)
def _describes(row: JoinedNic, nic: JoiningNic) -> bool:
    return row.nic == nic


class JoinedNicRowBuilder:
    """Builds the database rows for this host's VM NICs in one topology.

    Each NIC gets its own IP addresses, conntrack zone and meter ID.
    """

    def __init__(
        self,
        host: str,
        stored: Stored,
        reported: Collection[JoinedNic],
        known: Collection[JoinedNic],
        nics: Collection[JoiningNic],
        zones: set[int],
    ) -> None:
        """Prepare to allocate IP addresses, conntrack zones and meter IDs for this host's NICs.

        The builder avoids the zones in the set `zones`, and adds each new zone to that set. `reported` lists
        the NICs of all hosts. If two of them conflict, the earlier NIC wins. `known` holds earlier rows of
        this host, which the database may have lost. `nics` are the NICs that this host has now.
        """
        self._host = host
        self._topology = stored.declared
        self._effective_networks = stored.topology.networks
        self._all_rows = reported
        """The rows of all hosts, including the rows of NICs that this host no longer has."""
        self._known_rows = known
        self._nics = nics
        self._own_notes: Collection[Note] | None = None
        local_nics = {(nic.domain, nic.mac) for nic in nics}
        # Leave out the NICs that were removed from this host, to free their IP addresses and meter IDs.
        self._current_rows = [
            row for row in reported if row.host != host or (row.domain, row.mac) in local_nics
        ]
        self._sole_rows = _find_sole_rows(self._current_rows)
        self._ranked_vms = {row.domain for row in reported if row.name_rank}
        self._zones = zones
        self._meters = {*stored.meters.values(), *[row.meter for row in self._current_rows]}
        self._last_since = max([row.since for row in reported if row.since < MAX_SINCE], default=0)
        self._address_pools: dict[str, JoinedAddresses] = {}
        self._locked_addresses = defaultdict[tuple[str, str], list[str]](list)
        """The addresses that other hosts have locked, by network and domain."""
        self._reservations: list[Reservation] = []
        self.leases: Collection[AdoptedLease] = ()
        self.neighbours: Collection[LearnedNeighbour] = ()

    # Only a new or changed NIC needs the following indexes.

    @cached_property
    def _current_row_set(self) -> set[JoinedNic]:
        return set(self._current_rows)

    @cached_property
    def _name_ranks(self) -> NameRanks:
        return NameRanks(self._host, self._all_rows, self._known_rows, self._nics)

    @cached_property
    def _nic_counts(self) -> Counter[tuple[str, str]]:
        return Counter([(nic.network, nic.domain) for nic in self._nics])

    @cached_property
    def _former_rows(self) -> defaultdict[Key, list[JoinedNic]]:
        """Return the earlier rows of each NIC: first those in the database, then those in `known`."""
        former_rows = defaultdict[Key, list[JoinedNic]](list)
        for row in (*self._current_rows, *self._known_rows):
            former_rows[row.domain, row.mac].append(row)
        return former_rows

    @cached_property
    def _assigned(self) -> Mapping[Key, tuple[str, ...]]:
        """Return the addresses that the networks assign by name, for the NICs as they will be recorded."""
        names = entries_by_vm(self._topology)
        local = {
            (nic.domain, nic.mac): self._ranked_row(nic)
            for nic in sorted(self._nics)
            if (nic.network, nic.domain_name) in names or (nic.network, nic.name) in names
        }
        if not local:
            return {}
        elsewhere = [
            row for row in self._current_rows if row.host != self._host and (row.domain, row.mac) not in local
        ]
        assigned = assigned_to_nics(self._topology, (*local.values(), *elsewhere))
        return {key: addresses for key, addresses in assigned.items() if key in local}

    def _ranked_row(self, nic: JoiningNic) -> JoinedNic:
        """Return a row that has only what orders a NIC among its namesakes and the other NICs of its VM."""
        since = min((row.since for row in self._former_rows[nic.domain, nic.mac]), default=MAX_SINCE)
        rank = self._name_ranks.rank(nic)
        return JoinedNic(
            host=self._host, ip="", zone=0, meter=0, since=since, name_rank=rank, **nic._asdict()
        )

    @cached_property
    def _quota(self) -> AddressQuota | None:
        if self._own_notes is None:
            return None
        locks = [note for note in self._own_notes if note.kind == LOCK]
        return AddressQuota(self._host, self._topology, self._all_rows, locks)

    def keep_reservations(self, reservations: Iterable[Reservation]) -> None:
        """Give reserved addresses to their NICs, and to other NICs only if no other address is free."""
        self._reservations = list(usable_reservations(reservations, self._topology))

    def keep_quota(self, own_notes: Collection[Note]) -> None:
        """Refuse new addresses beyond this host's quota. The database would refuse the whole write."""
        self._own_notes = own_notes

    def avoid(self, locks: Iterable[Note]) -> None:
        """Exclude the IP addresses and conntrack zones in `locks` from allocation to other VMs."""
        for lock in locks:
            kind, value = split_subject(lock.subject)
            if kind == ZONE and value.isdecimal() and len(value) <= len(str(LAST_ZONE)):
                self._zones.add(int(value))
            elif kind == ADDRESS:
                network, _, address = value.partition(" ")
                with suppress(ValueError):  # Another host can write any text into its locks.
                    self._locked_addresses[network, lock.domain].append(str(ip_address(address)))

    def row(self, nic: JoiningNic) -> JoinedNic:
        """Build the database row of a NIC.

        If the NIC was on any host before, it keeps its IP addresses, conntrack zone and meter ID.
        """
        row = self._sole_rows.get((nic.domain, nic.mac))
        if row is not None and self._is_up_to_date(row, nic):
            return row
        return self._build_row(nic)

    def _is_up_to_date(self, row: JoinedNic, nic: JoiningNic) -> bool:
        """Check cheaply that `_build_row` would return the only row of a NIC unchanged."""
        if row.host != self._host or row.domain in self._ranked_vms or not _describes(row, nic):
            return False
        if self._has_libvirt_leases(nic.network):
            return row.ip == self._follow_libvirt(nic)
        if (nic.network, nic.domain) in self._locked_addresses or (nic.domain, nic.mac) in self._assigned:
            return False
        return self._address_pool(nic.network).keeps((nic.domain, nic.mac), nic.mac, row.ip)

    def _build_row(self, nic: JoiningNic) -> JoinedNic:
        former_rows = self._former_rows[nic.domain, nic.mac]
        own_row = self._find_own_row(former_rows)
        former = own_row or next(iter(former_rows), None)
        ip, problem = self._apply_quota(nic, self._allocate_addresses(nic, former))
        if former is not None:
            zone = former.zone
            meter = former.meter
            since = former.since
            if own_row is None:  # The NIC is new on this host, so its row ranks after the earlier rows.
                since = min(max(row.since for row in former_rows), MAX_SINCE) + 1
        else:
            zone = next(number for number in _candidate_zones(nic.topology) if number not in self._zones)
            meter = next(number for number in reversed(NUMBERS) if number not in self._meters)
            # Take the next multiple of the stride.
            since = (self._last_since // SINCE_STRIDE + 1) * SINCE_STRIDE
            self._last_since = since
            self._zones.add(zone)
            self._meters.add(meter)
        return JoinedNic(
            host=self._host,
            topology=nic.topology,
            network=nic.network,
            portgroup=nic.portgroup,
            domain=nic.domain,
            name=nic.name,
            mac=nic.mac,
            problem=nic.problem or problem,
            ip=ip,
            zone=zone,
            meter=meter,
            since=since,
            exact_name=nic.exact_name,
            name_rank=self._name_ranks.rank(nic),
        )

    def _find_own_row(self, rows: Iterable[JoinedNic]) -> JoinedNic | None:
        """Return the first of the rows that this host has in the database now."""
        for row in rows:
            if row.host == self._host and row in self._current_row_set:
                return row
        return None

    def _apply_quota(self, nic: JoiningNic, allocation: _Allocation) -> _Allocation:
        """Count a NIC's addresses against the quota, and take them back if they exceed it."""
        if self._quota is not None:
            exceeded = self._quota.take(nic.network, allocation.ip.split())
            if exceeded:
                self._address_pool(nic.network).release((nic.domain, nic.mac), allocation.ip.split())
                return _Allocation(problem=exceeded)
        return allocation

    def _allocate_addresses(self, nic: JoiningNic, former: JoinedNic | None) -> _Allocation:
        """Allocate the IP addresses of a NIC, and prefer those that it had before."""
        if self._has_libvirt_leases(nic.network):
            return _Allocation(ip=self._follow_libvirt(nic))
        pool = self._address_pool(nic.network)
        holder = (nic.domain, nic.mac)
        former_addresses = self._former_addresses(nic, former)
        locked = self._locked_addresses.get((nic.network, nic.domain), [])
        if locked:
            # The VM's own locks must not block this NIC. Without former addresses, it may use any of them.
            pool.release(_lock_holder(nic.domain), former_addresses or locked)
        # After a subnet has changed, all hosts with a row for the NIC must agree on its new address.
        on_other_hosts = self._addresses_on_other_hosts(nic)
        current = former_addresses if former in self._current_row_set else []
        try:
            earlier = [*former_addresses, *on_other_hosts]
            earlier += [lease.address for lease in self._leases_by_nic.get((nic.network, nic.mac), ())]
            addresses = pool.assign(holder, nic.mac, current, earlier, self._assigned.get(holder, ()))
            return _Allocation(ip=" ".join(addresses))
        except Conflict as error:
            return _Allocation(problem=str(error))
        finally:
            # The other hosts still list these addresses for the NIC, so no other NIC may get them.
            pool.hold(holder, on_other_hosts)

    def _has_libvirt_leases(self, name: str) -> bool:
        return name in self._topology.networks and self._topology.networks[name].has_libvirt_leases

    @cached_property
    def _leases_by_nic(self) -> Mapping[tuple[str, str], list[AdoptedLease]]:
        leases = defaultdict[tuple[str, str], list[AdoptedLease]](list)
        for lease in self.leases:
            leases[lease.network, lease.mac].append(lease)
        return leases

    @cached_property
    def _fixed_in_file(self) -> dict[tuple[str, str], str]:
        """Map each network and address that the file assigns to the declared MAC address, or to ''."""
        fixed = dict.fromkeys(assignees(self._topology), "")
        for end, interface in self._topology.endpoints().items():
            for address in interface.bare_ips:
                fixed[interface.network, address] = self._topology.endpoint_mac(end)
        return fixed

    def _follow_libvirt(self, nic: JoiningNic) -> str:
        """Return a NIC's lease from libvirt, or else the address that the file or libvirt fixes for it.

        An address that the file gives to another NIC is left out, because the NIC would be refused with it.
        """
        assigned = self._assigned.get((nic.domain, nic.mac), ())
        subnets = index_subnets(self._effective_networks[nic.network].subnets)
        leased: list[str] = []
        reserved: list[str] = []
        ipv6 = list(_list_slaac_addresses(nic.mac, self._effective_networks[nic.network].subnets))
        for lease in self._leases_by_nic.get((nic.network, nic.mac), ()):
            address = strip_prefix_length(lease.address)
            if ":" in address:
                ipv6.insert(0, lease.address)
            elif address in assigned or self._fixed_in_file.get((nic.network, address), nic.mac) == nic.mac:
                (reserved if lease.is_reserved else leased).append(lease.address)
        written = []
        for address in assigned:
            if subnet := subnets.find(ip_address(address)):
                written.append(f"{address}/{subnet.prefixlen}")
        found = leased or written or reserved
        # A NIC without any address is named by its MAC address, which also covers a static IPv4 address.
        return " ".join(dict.fromkeys([*found, *ipv6])) if found else ""

    def _former_addresses(self, nic: JoiningNic, former: JoinedNic | None) -> list[str]:
        """Return the addresses that a NIC had in its network, from its former row or its VM's locks."""
        addresses = former.ip.split() if former is not None and former.network == nic.network else []
        # A host that the VM has left may still lock its addresses. A lock does not name the NIC, so it can
        # replace a lost row only if the VM has one NIC in the network.
        if not addresses and self._nic_counts[nic.network, nic.domain] == 1:
            return self._locked_addresses.get((nic.network, nic.domain), [])
        return addresses

    def _addresses_on_other_hosts(self, nic: JoiningNic) -> list[str]:
        addresses: list[str] = []
        for row in self._former_rows[nic.domain, nic.mac]:
            if row.host != self._host and row.network == nic.network and row in self._current_row_set:
                addresses += row.ip.split()
        return addresses

    def _leased_to_others(self, name: str) -> list[str]:
        """Return the addresses of the other machines on the Linux bridge of an adopted network."""
        macs = {nic.mac for nic in self._nics}
        return [lease.address for lease in self.leases if lease.network == name and lease.mac not in macs]

    def _learned_from_others(self, name: str) -> list[str]:
        macs = {nic.mac for nic in self._nics}
        return [one.address for one in self.neighbours if one.network == name and one.mac not in macs]

    def _address_pool(self, name: str) -> JoinedAddresses:
        if name not in self._address_pools:
            pool = JoinedAddresses(self._topology, name)
            self._address_pools[name] = pool
            pool.hold("libvirt", self._leased_to_others(name))
            for row in self._current_rows:
                if row.network == name:
                    pool.hold((row.domain, row.mac), row.ip.split())
            for (network, domain), locked in self._locked_addresses.items():
                if network == name:
                    pool.hold(_lock_holder(domain), locked)
            pool.reserve(self._reservations)
            # The first holder counts, so a NIC keeps an address that a neighbour has claimed too.
            pool.hold("neighbour", self._learned_from_others(name))
        return self._address_pools[name]


def _list_slaac_addresses(mac: str, subnets: Iterable[str]) -> Iterator[str]:
    """Yield the addresses that a guest derives from its MAC address by default (RFC 4862 section 5.5.3)."""
    for subnet in map(ip_network, subnets):
        if subnet.version == 6 and subnet.prefixlen == 64:
            yield f"{subnet[eui64(mac_number(mac))]}/64"
