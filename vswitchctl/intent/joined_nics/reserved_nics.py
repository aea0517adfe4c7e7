"""Find the addresses of joined NICs in plain rows, and decide which of them a restore reserves."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from types import SimpleNamespace
from typing import NamedTuple
from uuid import UUID

from vswitchctl.drivers.processes.database_copy import (
    DATABASE,
    Rows,
    elements,
    read_rows,
    read_schema,
    transact,
)
from vswitchctl.intent.joined_nics.claims import Claims
from vswitchctl.intent.joined_nics.notes import NO_NOTES, Note, decode_note, group_notes, reservation_note
from vswitchctl.intent.joined_nics.reservations import reserve
from vswitchctl.intent.reports.own_rows import decode_joined_nic, group_joined_nics
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import MEMBER, NETWORK, TOPOLOGY
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.reservations import Reservation

NicKey = tuple[str, str, str]
"""A topology, a network, and a MAC address or an IP address."""


class AddressedNic(NamedTuple):
    """A NIC with its addresses. The VM's name, its UUID and its host are empty if it is only reserved."""

    topology: str
    network: str
    mac: str
    addresses: tuple[str, ...]
    vm: str = ""
    uuid: str = ""
    host: str = ""
    tenant: str = ""

    @property
    def key(self) -> NicKey:
        return self.topology, self.network, self.mac

    @property
    def address_keys(self) -> set[NicKey]:
        return {(self.topology, self.network, strip_prefix_length(address)) for address in self.addresses}

    @property
    def note(self) -> Note:
        """Return the record that reserves the addresses for the MAC address."""
        return reservation_note(self.topology, self.reservation)

    @property
    def reservation(self) -> Reservation:
        return Reservation(self.network, self.mac, self.addresses, self.tenant)

    @property
    def description(self) -> str:
        nic = f"NIC {self.mac} in network {self.topology}/{self.network}"
        return f"{self.vm} ({nic})" if self.vm else nic


class Nics:
    """The NICs in a copy of the database that have addresses, without the claims that the daemons refuse."""

    def __init__(self, rows: Rows) -> None:
        table = [SimpleNamespace(uuid=UUID(uuid), **row) for uuid, row in rows[MEMBER].items()]
        members = group_joined_nics(filter(None, map(decode_joined_nic, table)))
        notes = group_notes(filter(None, map(decode_note, table)))
        hosts = {row["name"]: elements(row["on"]) for row in rows[TOPOLOGY.name].values()}
        tenants = _tenants_of_networks(rows)
        joined = []
        for name in sorted(members.keys() & hosts.keys()):
            claims = Claims(members[name], notes.get(name, NO_NOTES), hosts[name])
            for nic in claims.rows:
                if nic.ip:
                    addresses = tuple(nic.ip.split())
                    tenant = tenants.get((name, nic.network), "")
                    joined.append(
                        AddressedNic(
                            topology=name,
                            network=nic.network,
                            mac=nic.mac,
                            addresses=addresses,
                            vm=nic.domain_name,
                            uuid=nic.domain,
                            host=nic.host,
                            tenant=tenant,
                        )
                    )
        self.joined = without_conflicts(joined)
        self.reserved: list[AddressedNic] = []
        for name in sorted(notes.keys() & hosts.keys()):
            self.reserved += _merge_reservations(name, notes[name].reservations)
        self._notes = notes
        self._row_uuids = {(row.host, row.domain, row.mac): str(row.uuid) for row in table}

    def reserve_for(self, hosts: Collection[str]) -> Iterator[Operation]:
        """Yield the operations that reserve the addresses of the NICs on some hosts."""
        by_topology = defaultdict[str, list[Reservation]](list)
        for nic in self.joined:
            if nic.host in hosts:
                report = self._row_uuids[nic.host, nic.uuid, nic.mac]
                by_topology[nic.topology].append(nic.reservation._replace(report=report))
        for name, new in by_topology.items():
            yield from reserve(name, new, self._notes.get(name, NO_NOTES).reservations)


def _merge_reservations(topology: str, newest_first: Iterable[Reservation]) -> list[AddressedNic]:
    """Combine each NIC's reservations that have the same tenant as its newest reservation."""
    merged: dict[tuple[str, str], AddressedNic] = {}
    for reservation in newest_first:
        key = reservation.network, reservation.mac
        nic = merged.get(key)
        if nic is None:
            merged[key] = AddressedNic(
                topology,
                reservation.network,
                reservation.mac,
                reservation.addresses,
                tenant=reservation.tenant,
            )
        elif nic.tenant == reservation.tenant:
            merged[key] = nic._replace(addresses=(*nic.addresses, *reservation.addresses))
    return sorted(merged.values())


def _tenants_of_networks(rows: Rows) -> dict[tuple[str, str], str]:
    networks = rows.get(NETWORK.name, {})
    tenants = {}
    for topology in rows[TOPOLOGY.name].values():
        for _, uuid in elements(topology["networks"]):
            if uuid in networks:
                tenants[topology["name"], networks[uuid]["name"]] = networks[uuid]["tenant"]
    return tenants


def reserve_host_addresses(remote: str, host: str) -> None:
    """Reserve the addresses of a host's VMs, because a replacement of the host will delete their rows.

    The rows stay for now, so that VMs that still run there keep their traffic. Raises Unreachable and
    UserError.
    """
    rows = read_rows(remote, read_schema(remote, DATABASE), (MEMBER, TOPOLOGY.name, NETWORK.name))
    operations = list(Nics(rows).reserve_for([host]))
    if operations:
        transact(remote, DATABASE, operations)


def without_conflicts(nics: Iterable[AddressedNic]) -> list[AddressedNic]:
    """Leave out each NIC whose MAC address or IP address an earlier NIC has."""
    seen = set[NicKey]()
    kept = list[AddressedNic]()
    for nic in nics:
        keys = {nic.key, *nic.address_keys}
        if seen.isdisjoint(keys):
            seen |= keys
            kept.append(nic)
    return kept


class AddressPlan(NamedTuple):
    """The effects of a restore on the addresses of joined NICs.

    - `reserved` are all reservations after the restore.
    - `renumbered` pairs each existing NIC that gets its former address back with its entry in the backup.
    - `lost` pairs each NIC of the backup whose address is not restored with the NIC that has the address now.
    """

    reserved: Sequence[AddressedNic]
    renumbered: Sequence[tuple[AddressedNic, AddressedNic]]
    lost: Sequence[tuple[AddressedNic, AddressedNic]]


def plan_addresses(backup: Nics, current: Nics, topologies: Collection[str]) -> AddressPlan:
    """Give each NIC of the backup its addresses, unless a VM that the backup does not know has them now."""
    existing = {nic.key: nic for nic in current.joined if nic.topology in topologies}
    # A reservation in the backup may have been used already, so it does not renumber an existing NIC.
    unused = (nic for nic in backup.reserved if nic.key not in existing)
    wanted = {nic.key: nic for nic in without_conflicts((*backup.joined, *unused))}
    lost = list[tuple[AddressedNic, AddressedNic]]()
    staying = [nic for nic in existing.values() if nic.key not in wanted]
    owners: dict[NicKey, AddressedNic] = {}
    for nic in wanted.values():
        owners |= dict.fromkeys(nic.address_keys, nic)
    # An existing NIC that cannot get its former address keeps its present one, which may block the next NIC.
    # The loop therefore appends such a NIC to `staying`, and visits it later.
    for holder in staying:
        for address in sorted(holder.address_keys & owners.keys()):
            loser = owners[address]
            if loser.key != holder.key and loser.key in wanted:
                del wanted[loser.key]
                # A host has one VM of each name, so this holder has replaced the absent NIC.
                is_successor = (loser.vm, loser.host) == (holder.vm, holder.host)
                if loser.key in existing or not is_successor:
                    lost.append((loser, holder))
                if loser.key in existing:
                    staying.append(existing[loser.key])
    renumbered = [
        (existing[key], nic)
        for key, nic in wanted.items()
        if key in existing and existing[key].addresses != nic.addresses
    ]
    # All NICs of a renumbered VM join again, so each of them needs a reservation.
    rejoining = {(nic.topology, nic.uuid) for nic, _ in renumbered}
    settled = [nic for nic in existing.values() if (nic.topology, nic.uuid) not in rejoining]
    earlier = (nic for nic in current.reserved if nic.topology in topologies)
    # The settled NICs come first only to block their addresses. They need no reservation.
    candidates = [*settled, *wanted.values(), *existing.values(), *earlier]
    reserved = without_conflicts(candidates)[len(settled) :]
    return AddressPlan(sorted(reserved), renumbered, lost)
