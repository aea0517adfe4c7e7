"""Record which host owns each VM that joined a network through libvirt.

The records are called notes, and are stored as rows of table Member. A note is a lock, a handover or a
dispute.

A host can write anything into its own rows, so no column proves which of two rows came first. A row's UUID
can prove the order, because ovsdb-server refuses to insert a UUID that already exists (ovsdb-server(7),
section 5.2.1). RBAC prevents other hosts from deleting the row. A lock is therefore a row whose UUID is a
hash of the locked value.

The column `network` of a note is empty. Older versions ignore such rows, so notes need no change of the
schema.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple
from uuid import UUID, uuid5

from vswitchctl.intent.row_diff import Operation
from vswitchctl.intent.tables import MEMBER
from vswitchctl.model.state.members import Member

LOCK, HANDOVER, DISPUTE, VOID = "lock", "handover", "dispute", "void"
"""The kinds of VM ownership records. A lock is void unless its UUID is the hash of the locked value."""

VM, MAC, ADDRESS, NAME, ZONE = "vm", "mac", "address", "name", "zone"
"""The kinds of values that a host can lock. The name of each lock begins with one of these words."""

_LOCK_NAMESPACE: Final = UUID("76737769-7463-4863-b46c-6d656d626572")


class Note(NamedTuple):
    """A record that `host` has written about the ownership of the VM with the UUID `domain`.

    A lock reserves the value `subject` for the VM. A handover passes the VM on to `other_host`. A dispute
    states that `host` is still running, although `other_host` claims the VM as if `host` had failed.
    """

    host: str
    topology: str
    kind: str
    subject: str
    domain: str
    other_host: str = ""

    def insertion(self) -> Operation:
        """Return the OVSDB operation that inserts this note into table Member."""
        row = {
            "host": self.host, "topology": self.topology, "problem": self.kind, "name": self.domain,
            "domain": f"{self.topology} {self.subject}", "portgroup": self.other_host,
        }  # fmt: skip
        row_id = {"uuid": str(_lock_id(row["domain"]))} if self.kind == LOCK else {}
        return {"op": "insert", "table": MEMBER, "row": row, **row_id}

    def deletion(self) -> Operation:
        """Return the OVSDB operation that deletes this note from table Member."""
        columns = {"host": self.host, "domain": f"{self.topology} {self.subject}", "network": ""}
        return {
            "op": "delete",
            "table": MEMBER,
            "where": [[name, "==", text] for name, text in columns.items()],
        }


def handover_note(host: str, topology: str, domain: str, successor: str) -> Note:
    """Return the record with which `host` transfers the ownership of a VM to the host `successor`."""
    return Note(host, topology, HANDOVER, f"{HANDOVER} {domain}", domain, successor)


def dispute_note(host: str, topology: str, domain: str, claimant: str, since: int) -> Note:
    """Return the record with which `host` rejects an attempt by the host `claimant` to take over a VM.

    `since` is the sequence number that identifies the attempt.
    """
    return Note(host, topology, DISPUTE, f"{DISPUTE} {domain} {claimant} {since}", domain, claimant)


def lock_subjects(member: Member) -> Iterator[str]:
    """Yield the names of the locks on a NIC's VM, VM name, MAC address, conntrack zone and IP addresses."""
    yield f"{VM} {member.domain}"
    yield f"{NAME} {member.name}"
    yield f"{MAC} {member.mac}"
    yield f"{ZONE} {member.zone}"
    for address in member.ip.split():
        yield f"{ADDRESS} {member.network} {address.partition('/')[0]}"


class Notes:
    """The locks, handovers and disputes that all hosts have written for the VMs of one topology."""

    def __init__(self, notes: Iterable[Note] = ()) -> None:
        self.all = frozenset(notes)
        self.locks = {note.subject: note for note in self.all if note.kind == LOCK}
        self.successors = {
            (note.host, note.domain): note.other_host for note in sorted(self.all) if note.kind == HANDOVER
        }

    def chain(self, domain: str) -> list[str]:
        """Return the successive owners of a VM, from the host that locked the VM to the current owner.

        The list is empty if no host has locked the VM.
        """
        lock = self.locks.get(f"{VM} {domain}")
        hosts = [] if lock is None else [lock.host]
        while hosts and (successor := self.successors.get((hosts[-1], domain))) is not None:
            if successor in hosts:  # The VM has returned to a former host.
                return [*hosts, successor]
            hosts.append(successor)
        return hosts


NO_NOTES: Final = Notes()


def read_notes(tables: Any) -> Mapping[str, Notes]:
    """Read the VM ownership records from the replica, and group them by topology name."""
    notes = defaultdict[str, list[Note]](list)
    for row_id, row in tables[MEMBER].rows.items():
        if not row.network:
            topology, kind, text = row.topology, row.problem, row.domain
            subject = text.removeprefix(f"{topology} ")
            if kind == LOCK and row_id != _lock_id(f"{topology} {subject}"):
                kind = VOID
            notes[topology].append(Note(row.host, topology, kind, subject, row.name, row.portgroup))
    return {topology: Notes(topology_notes) for topology, topology_notes in notes.items()}


@lru_cache(maxsize=65536)
def _lock_id(text: str) -> UUID:
    return uuid5(_LOCK_NAMESPACE, text)
