"""Give this host's joined NICs their IP addresses, conntrack zones and meter IDs."""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address

from vswitchctl.errors import Conflict
from vswitchctl.intent.address_quota import AddressQuota
from vswitchctl.intent.joined_nic_names import NameRanks
from vswitchctl.intent.joined_nic_notes import (
    ADDRESS,
    LOCK,
    ZONE,
    Note,
    split_subject,
)
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic
from vswitchctl.model.state.reservations import Reservation
from vswitchctl.topology.addresses.reservations import JoinedAddresses, usable_reservations
from vswitchctl.topology.joined_nics import LAST_ZONE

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
        self._reported_with_removed = reported
        self._quota: AddressQuota | None = None
        local_nics = {(nic.domain, nic.mac) for nic in nics}
        # Leave out the NICs that were removed from this host, to free their IP addresses and meter IDs.
        self._reported = [
            member for member in reported if member.host != host or (member.domain, member.mac) in local_nics
        ]
        self._reported_set = set(self._reported)
        self._former = defaultdict[Key, list[JoinedNic]](list)
        for member in (*self._reported, *known):
            self._former[member.domain, member.mac].append(member)
        self._name_ranks = NameRanks(host, reported, known, nics)
        self._zones = zones
        self._meters = {*stored.meters.values(), *(member.meter for member in self._reported)}
        self._last_since = max((member.since for member in reported if member.since < MAX_SINCE), default=0)
        self._address_pools: dict[str, JoinedAddresses] = {}
        self._nic_counts = Counter((nic.network, nic.domain) for nic in nics)
        self._locked_addresses = defaultdict[tuple[str, str], list[str]](list)
        """The addresses that other hosts have locked, by network and domain."""
        self._reservations: list[Reservation] = []

    def keep_reservations(self, reservations: Iterable[Reservation]) -> None:
        """Give reserved addresses to their NICs, and to other NICs only if no other address is free."""
        self._reservations = list(usable_reservations(reservations, self._topology))

    def keep_quota(self, own_locks: Iterable[Note]) -> None:
        """Refuse new addresses beyond this host's quota. The database would refuse the whole write."""
        self._quota = AddressQuota(self._host, self._topology, self._reported_with_removed, own_locks)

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
        former_rows = self._former[nic.domain, nic.mac]
        own_row = self._find_own_row(former_rows)
        former = own_row or next(iter(former_rows), None)
        ip, problem = self._allocate_addresses(nic, former)
        if self._quota is not None:
            exceeded = self._quota.take(nic.network, ip.split())
            if exceeded:
                self._address_pool(nic.network).release((nic.domain, nic.mac), ip.split())
                ip = ""
                problem = exceeded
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
            if row.host == self._host and row in self._reported_set:
                return row
        return None

    def _allocate_addresses(self, nic: JoiningNic, former: JoinedNic | None) -> tuple[str, str]:
        """Allocate the IP addresses of a NIC.

        Return (addresses, '') on success and ('', reason) on failure.
        """
        former_addresses = former.ip.split() if former is not None and former.network == nic.network else []
        pool = self._address_pool(nic.network)
        holder = (nic.domain, nic.mac)
        # A host that the VM has left may still lock its addresses. A lock does not name the NIC, so it can
        # replace a lost row only if the VM has one NIC in the network.
        locked = self._locked_addresses.get((nic.network, nic.domain), [])
        if not former_addresses and self._nic_counts[nic.network, nic.domain] == 1:
            former_addresses = locked
        if locked:
            pool.release((LOCK, nic.domain), former_addresses or locked)
        # After a subnet has changed, all hosts with a row for the NIC must agree on its new address.
        copies = []
        for row in self._former[holder]:
            if row.host != self._host and row.network == nic.network and row in self._reported_set:
                copies += row.ip.split()
        current = former_addresses if former in self._reported_set else []
        try:
            return " ".join(pool.assign(holder, nic.mac, current, [*former_addresses, *copies])), ""
        except Conflict as error:
            return "", str(error)
        finally:
            pool.hold(holder, copies)

    def _address_pool(self, name: str) -> JoinedAddresses:
        if name not in self._address_pools:
            pool = JoinedAddresses(self._topology, name)
            self._address_pools[name] = pool
            for member in self._reported:
                if member.network == name:
                    pool.hold((member.domain, member.mac), member.ip.split())
            for (network, domain), locked in self._locked_addresses.items():
                if network == name:
                    pool.hold((LOCK, domain), locked)
            pool.reserve(self._reservations)
        return self._address_pools[name]
