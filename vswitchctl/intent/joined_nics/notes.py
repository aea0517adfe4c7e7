"""Record which host owns each VM that joined a network through libvirt.

The records are called notes, and are stored in table Member. There are six kinds:
- A lock reserves a value, such as an IP address, for a VM.
- A handover passes a VM to another host.
- A dispute rejects another host's claim on a VM.
- A veto rejects all claims on a host's VMs in advance, so that it holds while the host's daemon is stopped.
- A reservation keeps the IP addresses that a NIC has lost for the NIC's MAC address.
- An adoption has the facts that libvirt owns about an adopted network.

A host can write anything into its own rows, so no column proves which host reserved a value first. The row
UUID of a lock is therefore a hash of the reserved value. ovsdb-server refuses a second row with the same UUID
(ovsdb-server(7), section 5.2.1), and no other host may delete the first row.

The column `network` of a note is empty. Older versions of vswitchctl ignore rows without a network, so notes
need no change of the schema.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Set
from contextlib import suppress
from typing import Any, Final, NamedTuple
from uuid import UUID, uuid5

from pydantic import ValidationError

from vswitchctl.drivers.ovsidl import read_decoded
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import MEMBER
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.joined_nics import JoinedNic, node_name
from vswitchctl.model.state.migrated_vms import CLUSTER
from vswitchctl.model.state.reservations import Reservation
from vswitchctl.runtime.memo import function_cache

# The kinds of VM ownership records in the database. See `Note`.
LOCK = "lock"
HANDOVER = "handover"
DISPUTE = "dispute"
VETO = "veto"
RESERVATION = "reservation"
ADOPTION = "adoption"
VOID = "void"
"""Marks an invalid lock. A lock is valid only if its row UUID is the hash of the value that it reserves."""

# The prefixes of database lock names. For example, a MAC address is locked as 'mac <address>'.
VM = "vm"
MAC = "mac"
ADDRESS = "address"
NAME = "name"
ZONE = "zone"


_LOCK_NAMESPACE: Final = UUID("76737769-7463-4863-b46c-6d656d626572")


class Note(NamedTuple):
    """A database record that `host` has written about the ownership of a VM.

    `domain` is the UUID of the VM. There are six kinds of records:
    - A lock reserves the value `subject`, such as an IP address, for the VM.
    - A handover passes the VM to `other_host`.
    - A dispute states that `host` has the VM, so the current rows of `other_host` give no right to it.
    - A veto names no VM, and states that no row of another host gives a right to any VM of `host`.
    - A reservation lists a network, a MAC address and its IP addresses in `subject`. It has its tenant in
      `other_host`, its report in `domain` and its generation in `since`.
    - An adoption has its facts in `subject`, as JSON.
    """

    host: str
    topology: str
    kind: str
    subject: str
    domain: str
    other_host: str = ""
    since: int = 0

    def insertion(self) -> Operation:
        """Return the OVSDB operation that inserts this VM ownership record.

        The table's columns are named for NICs, so their names do not describe what a note stores in them.
        """
        row = {
            "host": self.host,
            "topology": self.topology,
            "problem": self.kind,
            "name": self.domain,
            "domain": f"{self.topology} {self.subject}",
            "portgroup": self.other_host,
            "since": self.since,
        }
        row_id = {"uuid": str(_lock_id(f"{self.topology} {self.subject}"))} if self.kind == LOCK else {}
        return {"op": "insert", "table": MEMBER, "row": row, **row_id}

    def deletion(self) -> Operation:
        """Return the OVSDB operation that deletes this VM ownership record."""
        columns = {"host": self.host, "domain": f"{self.topology} {self.subject}", "network": ""}
        return {
            "op": "delete",
            "table": MEMBER,
            "where": [[name, "==", text] for name, text in columns.items()],
        }


def lock_transfer(topology: str, subject: str, domain: str, new_host: str) -> Operation:
    """Return the OVSDB operation that gives a lock to `new_host`, if the VM `domain` has that lock."""
    text = f"{topology} {subject}"
    columns = {"_uuid": ["uuid", str(_lock_id(text))], "domain": text, "name": domain, "problem": LOCK}
    where = [[name, "==", value] for name, value in columns.items()]
    return {"op": "update", "table": MEMBER, "where": where, "row": {"host": new_host}}


def handover_note(host: str, topology: str, domain: str, successor: str) -> Note:
    """Return the record with which `host` transfers the ownership of a VM to the host `successor`."""
    return Note(host, topology, HANDOVER, f"{HANDOVER} {domain}", domain, successor)


def dispute_note(host: str, topology: str, domain: str, claimant: str, since: int) -> Note:
    """Return a database record that stops the host `claimant` from taking a VM away from `host`.

    The record applies only to the takeover attempt with the sequence number `since`.
    """
    return Note(host, topology, DISPUTE, f"{DISPUTE} {domain} {claimant} {since}", domain, claimant)


def veto_note(host: str, topology: str) -> Note:
    """Return the record with which `host` refuses every takeover of its VMs in a topology."""
    return Note(host, topology, VETO, VETO, "")


def reservation_note(topology: str, reservation: Reservation) -> Note:
    """Return the record that stores a reservation."""
    subject = " ".join((RESERVATION, reservation.network, reservation.mac, *reservation.addresses))
    return Note(
        host=CLUSTER,
        topology=topology,
        kind=RESERVATION,
        subject=subject,
        domain=reservation.report,
        other_host=reservation.tenant,
        since=reservation.generation,
    )


def adoption_note(host: str, topology: str, facts: AdoptedFacts) -> Note:
    return Note(host, topology, ADOPTION, facts.model_dump_json(exclude_defaults=True), "")


def _decode_reservation(note: Note) -> Reservation:
    _, network, mac, *addresses = note.subject.split()
    return Reservation(
        network, mac, tuple(addresses), tenant=note.other_host, generation=note.since, report=note.domain
    )


class LockSubject(NamedTuple):
    """The parts of a lock's name. For 'address web 10.1.0.7', the value is 'web 10.1.0.7'."""

    kind: str
    value: str


def split_subject(subject: str) -> LockSubject:
    kind, _, value = subject.partition(" ")
    return LockSubject(kind, value)


@function_cache(maxsize=16384)
def lock_subjects(member: JoinedNic) -> tuple[str, ...]:
    """Return the names of the database locks that a VM NIC needs.

    There is one lock each for the VM's UUID, the VM's name, the MAC address, the conntrack zone and every IP
    address. A renamed VM also locks the former name that it keeps.
    """
    former_names = [f"{NAME} {node_name(member.exact_name)}"] if member.new_name else []
    return (
        f"{VM} {member.domain}",
        f"{NAME} {member.name}",
        *former_names,
        f"{MAC} {member.mac}",
        f"{ZONE} {member.zone}",
        *(f"{ADDRESS} {member.network} {strip_prefix_length(address)}" for address in member.ip.split()),
    )


@function_cache(maxsize=16384)
def locks_of(member: JoinedNic) -> frozenset[Note]:
    """Return the locks that a NIC's host has for the NIC if no other VM or host competes for them."""
    return frozenset(
        Note(member.host, member.topology, LOCK, subject, member.domain) for subject in lock_subjects(member)
    )


class Notes:
    """The database records that say which host owns each VM of one topology."""

    def __init__(self, notes: Iterable[Note] = ()) -> None:
        self.all = frozenset(notes)
        self.locks = {note.subject: note for note in self.all if note.kind == LOCK}
        others = sorted([note for note in self.all if note.kind != LOCK])
        self.successors = {
            (note.host, note.domain): note.other_host for note in others if note.kind == HANDOVER
        }
        self._adoptions = [note for note in others if note.kind == ADOPTION]
        self._by_host: dict[str, frozenset[Note]] = {}
        self._disputed = defaultdict[tuple[str, str], set[str]](set)
        for note in others:
            if note.kind == DISPUTE:
                self._disputed[note.host, note.domain].add(note.other_host)
        reserving = [note for note in others if note.kind == RESERVATION and note.host == CLUSTER]
        # Put the newest generation (`since`) first. A reservation without a generation has the last addresses
        # of a NIC, so it comes before all others.
        reserving.sort(key=lambda note: (note.since > 0, -note.since))
        self.reservations = tuple(map(_decode_reservation, reserving))

    def written_by(self, host: str) -> frozenset[Note]:
        if host not in self._by_host:
            self._by_host[host] = self.all - {note for note in self.all if note.host != host}
        return self._by_host[host]

    def adopted_facts(self, hosts: Set[str]) -> tuple[AdoptedFacts, ...]:
        """Return the valid facts that a topology's only host has reported. No host stands for any host."""
        facts = []
        for note in self._adoptions:
            if hosts <= {note.host}:
                with suppress(ValidationError):  # Another host can write any text into its notes.
                    facts.append(AdoptedFacts.model_validate_json(note.subject))
        return tuple(facts)

    def disputed_hosts(self, host: str, domain: str) -> Set[str]:
        """Return the hosts whose claims on a VM `host` has rejected."""
        return self._disputed.get((host, domain), frozenset())

    def chain(self, domain: str) -> list[str]:
        """Return the hosts that have owned a VM, from the first host to the current host.

        The list is empty if no host has locked the VM in the database.
        """
        lock = self.locks.get(f"{VM} {domain}")
        if lock is None:
            return []
        hosts = [lock.host]
        while (successor := self.successors.get((hosts[-1], domain))) is not None:
            if successor in hosts:  # Avoid an endless loop if the VM returned to an earlier host.
                return [*hosts, successor]
            hosts.append(successor)
        return hosts


NO_NOTES: Final = Notes()


def read_notes(tables: Any) -> Mapping[str, Notes]:
    """Read the VM ownership records from the replica, and group them by topology name."""
    return read_decoded(tables[MEMBER], decode_note, group_notes)


def decode_note(row: Any) -> Note | None:
    """Return None for the row of a NIC, which has a network."""
    if row.network:
        return None
    topology = row.topology
    kind = row.problem
    subject = row.domain.removeprefix(f"{topology} ")
    if kind == LOCK and row.uuid != _lock_id(f"{topology} {subject}"):
        kind = VOID
    since = row.since if kind == RESERVATION else 0
    return Note(row.host, topology, kind, subject, domain=row.name, other_host=row.portgroup, since=since)


def group_notes(notes: Iterable[Note]) -> Mapping[str, Notes]:
    by_topology = defaultdict[str, list[Note]](list)
    for note in notes:
        by_topology[note.topology].append(note)
    return {topology: Notes(topology_notes) for topology, topology_notes in by_topology.items()}


def _lock_id(text: str) -> UUID:
    return uuid5(_LOCK_NAMESPACE, text)
