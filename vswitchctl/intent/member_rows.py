"""Rows of NICs that joined a network by its name in libvirt: written by the host that has their domain.

Addresses are unique among all hosts: a row with a new one is written only if the topology and the rows of its
members are still as they were read.
"""

from __future__ import annotations

import hashlib
import logging
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any

from vswitchctl.errors import ApplyError, Conflict
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.member_claims import Claims, earliest_since
from vswitchctl.intent.member_locks import OwnNotes
from vswitchctl.intent.member_names import NameRanks
from vswitchctl.intent.member_notes import (
    ADDRESS,
    LOCK,
    NO_NOTES,
    ZONE,
    Note,
    Notes,
    dispute_note,
    read_notes,
)
from vswitchctl.intent.operations import Operation, at_revision
from vswitchctl.intent.own_rows import members
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.tables import MEMBER
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.members import JoiningNic, Member
from vswitchctl.model.topology import Vm
from vswitchctl.topology.addresses.automatic import NetworkAddresses, Taken
from vswitchctl.topology.members import LAST_ZONE, addresses

LOG = logging.getLogger(__name__)

Key = tuple[str, str]
"""UUID of a domain and MAC address of its NIC."""

MOVES = 1 << 16
"""Difference of `Member.since` between two NICs that joined one after the other: each migration adds one."""

MAX_SINCE = 1 << 62
"""The limit for values of `since` that follow from another host's row, which may hold any 64-bit integer."""


def unchanged_members(tables: Any, topology: str) -> Iterator[Operation]:
    """Yield a guard that fails the transaction if the members of a topology have changed.

    The guard detects a member that joined or left, and a member whose address or name changed.
    """
    columns = ["mac", "ip", "name", "exact_name"]
    rows = [{name: getattr(row, name) for name in columns} for row in members(tables).get(topology, ())]
    yield {
        "op": "wait", "table": MEMBER, "timeout": 0,
        "where": [["topology", "==", topology], ["network", "!=", ""]],
        "columns": columns, "until": "==", "rows": rows,
    }  # fmt: skip


def member_addresses(tables: Any, topology: str) -> Taken:
    """The addresses that members of a topology have."""
    return addresses(members(tables).get(topology, ()))


class MembersCommand(IntentCommand):
    """Replaces this host's rows and notes. A NIC keeps its allocated values, even if another host chose them.

    If `only_locks` is set, the command writes no new locks except the locks in that set.
    """

    def __init__(
        self,
        replica: Replica,
        host: str,
        nics: Collection[JoiningNic],
        known: Collection[Member],
        lost: Collection[Key],
        running: Collection[str] = (),
    ) -> None:
        """Create the command.

        `known` contains former reports, which are used for NICs that have no report now. `lost` contains the
        NICs whose former host has failed. `running` contains the UUIDs of the domains that are active on this
        host.
        """
        self._replica = replica
        self._host = host
        self._nics = sorted(nics)
        self._known = known
        self._lost = frozenset(lost)
        self._running = running
        self.only_locks: Collection[Note] | None = None
        self.missing_locks: list[Note] = []
        """The locks that the last run wanted to write but left out."""

    @property
    def done(self) -> bool:
        """Whether the rows are up to date. The connection's lock must be held."""
        notes = read_notes(self._replica.tables)
        desired = self._desired(notes)
        return desired == self._own() and self._desired_notes(desired, notes) == self._own_notes(notes)

    def run_idl(self, txn: Any) -> None:
        notes = read_notes(self._replica.tables)
        own, desired = self._own(), self._desired(notes)
        outdated = [member for key, member in own.items() if desired.get(key) != member]
        fresh = [member for key, member in desired.items() if own.get(key) != member]
        # As operations and not as rows of ovs' library, which would put them before the guards.
        for topology in sorted({member.topology for member in fresh if member.ip}):
            part = self._replica.part(topology)
            for guard in [at_revision(part)] if part is not None else []:
                txn.add_op(guard)
            for guard in unchanged_members(self._replica.tables, topology):
                txn.add_op(guard)
        for member in outdated:
            where = [[column, "==", getattr(member, column)] for column in ("host", "domain", "mac")]
            txn.add_op({"op": "delete", "table": MEMBER, "where": where})
        for member in fresh:
            txn.add_op({"op": "insert", "table": MEMBER, "row": member._asdict()})
        self._write_notes(txn, self._own_notes(notes), self._desired_notes(desired, notes))

    def _write_notes(self, txn: Any, own: set[Note], desired: set[Note]) -> None:
        for note in own - desired:
            txn.add_op(note.deletion())
        # ovsdb-server refuses to insert a UUID that the same transaction has deleted.
        released = {(note.topology, note.subject) for note in own - desired}
        self.missing_locks = []
        for note in sorted(desired - own):
            postponed = self.only_locks is not None and note not in self.only_locks
            if note.kind == LOCK and (postponed or (note.topology, note.subject) in released):
                self.missing_locks.append(note)
            else:
                txn.add_op(note.insertion())

    def _own(self) -> Mapping[Key, Member]:
        rows = (one for some in members(self._replica.tables).values() for one in some)
        return {(one.domain, one.mac): one for one in rows if one.host == self._host}

    def _own_notes(self, notes: Mapping[str, Notes]) -> set[Note]:
        return {note for of_topology in notes.values() for note in of_topology.all if note.host == self._host}

    def _desired(self, notes: Mapping[str, Notes]) -> Mapping[Key, Member]:
        reported, intent = members(self._replica.tables), self._replica.documents()
        used = _used_zones(intent, reported) if self._nics else set[int]()
        found: dict[Key, Member] = {}
        for topology, group in groupby(self._nics, key=attrgetter("topology")):
            if topology in intent:
                nics, own_notes = tuple(group), notes.get(topology, NO_NOTES)
                claims = self._claims(intent[topology], reported.get(topology, ()), own_notes)
                rows = _Rows(self._host, intent[topology], claims.rows, self._known, nics, used)
                rows.avoid(lock for lock in own_notes.locks.values() if lock.host != self._host)
                for nic in nics:
                    row, key = rows.row(nic), (nic.domain, nic.mac)
                    found[key] = _taking_over(row, claims, own_notes) if key in self._lost else row
        return found

    def _claims(self, stored: Stored, rows: Sequence[Member], notes: Notes) -> Claims:
        return Claims(rows, notes, stored.hosts, self._replica.takeovers)

    def _desired_notes(self, desired: Mapping[Key, Member], notes: Mapping[str, Notes]) -> set[Note]:
        """Return the notes for the desired rows. A topology of one host needs none."""
        reported, wanted = members(self._replica.tables), set[Note]()
        for name, stored in self._replica.intent().items():
            rows = [row for row in reported.get(name, ()) if row.host != self._host]
            rows += [row for row in desired.values() if row.topology == name]
            if rows and len(stored.hosts) != 1:
                nodes, own_notes = stored.topology.nodes.values(), notes.get(name, NO_NOTES)
                places = {node.domain: node.host or "" for node in nodes if isinstance(node, Vm)}
                claims = self._claims(stored, rows, own_notes)
                wanted |= OwnNotes(self._host, name, own_notes, claims, places, self._running).desired()
        return wanted


def write_members(command: MembersCommand, execute: Callable[[MembersCommand], object]) -> None:
    """Write a host's rows together with their locks. If that fails, write the rows first and then the locks.

    Another host may have taken a lock meanwhile, and that must not keep other NICs out of their networks.
    """
    try:
        execute(command)
    except ApplyError:
        command.only_locks = ()
        execute(command)
    batches = [command.missing_locks] if command.missing_locks else []
    while batches:
        locks = batches.pop()
        command.only_locks = frozenset(locks)
        try:
            execute(command)
        except ApplyError as error:
            if len(locks) > 1:
                batches += [locks[::2], locks[1::2]]
            else:
                LOG.warning(
                    "topology '%s': cannot take the lock '%s' in the intent database: %s",
                    locks[0].topology,
                    locks[0].subject,
                    error,
                )


def _taking_over(row: Member, claims: Claims, notes: Notes) -> Member:
    """Return the row with a value of `since` that claims the VM from its failed holder."""
    holder = claims.holders.get(row.domain, row.host)
    if holder == row.host:
        return row
    since = earliest_since(claims.by_domain[row.domain])
    claimed = since.get(row.host, row.since)
    disputed = dispute_note(holder, row.topology, row.domain, row.host, claimed) in notes.all
    return row._replace(since=max(min(since[holder] - 1, claimed - disputed), -MAX_SINCE))


def _used_zones(intent: Intent, reported: Mapping[str, Collection[Member]]) -> set[int]:
    """Conntrack zones of all topologies: those on a host share its connection table."""
    declared = (zone for stored in intent.values() for zone in stored.zones.values())
    return {*declared, *(one.zone for some in reported.values() for one in some)}


def _zones(topology: str) -> Iterator[int]:
    """All zones, from a place of the topology's own: a host does not see those of topologies elsewhere.

    It is in the upper half, for declared interfaces have the first ones.
    """
    digest = hashlib.blake2b(topology.encode(), digest_size=2).digest()
    start = LAST_ZONE - int.from_bytes(digest, "big") // 2
    yield from range(start, 0, -1)
    yield from range(LAST_ZONE, start, -1)


class _Rows:
    """Makes this host's rows of one topology. Each NIC has addresses and numbers that no other one has."""

    def __init__(
        self,
        host: str,
        stored: Stored,
        reported: Collection[Member],
        known: Collection[Member],
        nics: Collection[JoiningNic],
        zones: set[int],
    ) -> None:
        """Prepare to allocate values for this host's NICs.

        `zones` contains all conntrack zones that are in use, and the zones of new members are added to it.
        `reported` contains the rows in order of precedence.
        """
        self._host = host
        self._topology = stored.declared
        here = {(nic.domain, nic.mac) for nic in nics}
        # A row of this host without a NIC is deleted in the same transaction: what it has is free.
        self._reported = [one for one in reported if one.host != host or (one.domain, one.mac) in here]
        self._former = defaultdict[Key, list[Member]](list)
        for one in (*self._reported, *known):
            self._former[one.domain, one.mac].append(one)
        self._name_ranks = NameRanks(host, reported, known, nics)
        self._zones = zones
        self._meters = {*stored.meters.values(), *(one.meter for one in self._reported)}
        self._last = max((one.since for one in reported if one.since < MAX_SINCE), default=0)
        self._networks: dict[str, NetworkAddresses] = {}
        self._locked_addresses = defaultdict[str, list[str]](list)

    def avoid(self, locks: Iterable[Note]) -> None:
        """Prevent new NICs from getting an address or a zone that one of these locks reserves."""
        for lock in locks:
            kind, _, value = lock.subject.partition(" ")
            if kind == ZONE and value.isdecimal() and len(value) <= len(str(LAST_ZONE)):
                self._zones.add(int(value))
            elif kind == ADDRESS:
                network, _, address = value.partition(" ")
                self._locked_addresses[network].append(address)

    def row(self, nic: JoiningNic) -> Member:
        """The row of a NIC, which keeps what its former one has, also that of another host."""
        same = self._former[nic.domain, nic.mac]
        own = next((one for one in same if one.host == self._host and one in self._reported), None)
        former = own or next(iter(same), None)
        ip, problem = self._addresses(nic, former)
        if former is not None:
            zone, meter, since = former.zone, former.meter, former.since
            if own is None:
                since = min(max(row.since for row in same), MAX_SINCE) + 1
        else:
            zone = next(number for number in _zones(nic.topology) if number not in self._zones)
            meter = next(number for number in reversed(NUMBERS) if number not in self._meters)
            self._last = since = (self._last // MOVES + 1) * MOVES
            self._zones.add(zone)
            self._meters.add(meter)
        identity = nic._replace(problem=nic.problem or problem)._asdict()
        rank = self._name_ranks.rank(nic)
        return Member(self._host, **identity, ip=ip, zone=zone, meter=meter, since=since, name_rank=rank)

    def _addresses(self, nic: JoiningNic, former: Member | None) -> tuple[str, str]:
        """Its addresses, or why it has none."""
        kept = former.ip.split() if former is not None and former.network == nic.network else []
        try:
            return " ".join(self._network(nic.network).choose((nic.domain, nic.mac), nic.mac, kept)), ""
        except Conflict as error:
            return "", str(error)

    def _network(self, name: str) -> NetworkAddresses:
        if name not in self._networks:
            self._networks[name] = found = NetworkAddresses(self._topology, name)
            for one in self._reported:
                if one.network == name:
                    found.hold((one.domain, one.mac), one.ip.split())
            found.hold(LOCK, self._locked_addresses[name])
        return self._networks[name]
