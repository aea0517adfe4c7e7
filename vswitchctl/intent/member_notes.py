"""Notes are rows of table Member that say which host holds a VM that joined a network by its name.

A host can write anything into its own rows, so no column proves which of two rows came first. A row's UUID
can prove it, because ovsdb-server refuses to insert a UUID that already exists (ovsdb-server(7), section
5.2.1). RBAC prevents other hosts from deleting the row. A lock is therefore a row whose UUID is a hash of the
locked value.

Notes have no network. Older versions ignore such rows, so notes need no change of the schema.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple
from uuid import UUID, uuid5

from vswitchctl.intent.operations import Operation
from vswitchctl.intent.tables import MEMBER
from vswitchctl.model.state.members import Member

LOCK, HANDOVER, DISPUTE, VOID = "lock", "handover", "dispute", "void"
"""The kinds of notes. A lock is void if its row has another UUID than the hash of its subject."""

VM, MAC, ADDRESS, NAME, ZONE = "vm", "mac", "address", "name", "zone"
"""The first word of a lock's subject."""

_LOCK_NAMESPACE: Final = UUID("76737769-7463-4863-b46c-6d656d626572")


class Note(NamedTuple):
    """A statement of `host` about the VM with the UUID `domain`.

    A lock reserves its subject for the VM. A handover passes the VM on to `other_host`. A dispute says that
    `host` is alive, although `other_host` claims the VM as if `host` had failed.
    """

    host: str
    topology: str
    kind: str
    subject: str
    domain: str
    other_host: str = ""

    def insertion(self) -> Operation:
        """Return the operation that writes the note."""
        row = {
            "host": self.host, "topology": self.topology, "problem": self.kind, "name": self.domain,
            "domain": f"{self.topology} {self.subject}", "portgroup": self.other_host,
        }  # fmt: skip
        row_id = {"uuid": str(_lock_id(row["domain"]))} if self.kind == LOCK else {}
        return {"op": "insert", "table": MEMBER, "row": row, **row_id}

    def deletion(self) -> Operation:
        """Return the operation that deletes the note."""
        columns = {"host": self.host, "domain": f"{self.topology} {self.subject}", "network": ""}
        return {
            "op": "delete",
            "table": MEMBER,
            "where": [[name, "==", text] for name, text in columns.items()],
        }


def handover_note(host: str, topology: str, domain: str, successor: str) -> Note:
    """Return the note with which `host` passes a VM on to `successor`."""
    return Note(host, topology, HANDOVER, f"{HANDOVER} {domain}", domain, successor)


def dispute_note(host: str, topology: str, domain: str, claimant: str, since: int) -> Note:
    """Return the note with which `host` rejects the claim that `claimant` made with this value of `since`."""
    return Note(host, topology, DISPUTE, f"{DISPUTE} {domain} {claimant} {since}", domain, claimant)


def lock_subjects(member: Member) -> Iterator[str]:
    """Return the subjects of the locks that protect a NIC."""
    yield f"{VM} {member.domain}"
    yield f"{NAME} {member.name}"
    yield f"{MAC} {member.mac}"
    yield f"{ZONE} {member.zone}"
    for address in member.ip.split():
        yield f"{ADDRESS} {member.network} {address.partition('/')[0]}"


class Notes:
    """The notes of all hosts about the VMs of one topology."""

    def __init__(self, notes: Iterable[Note] = ()) -> None:
        self.all = frozenset(notes)
        self.locks = {note.subject: note for note in self.all if note.kind == LOCK}
        self.successors = {
            (note.host, note.domain): note.other_host for note in sorted(self.all) if note.kind == HANDOVER
        }

    def chain(self, domain: str) -> list[str]:
        """Return the hosts that have held a VM, from the owner of its lock to its current holder.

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
    """Return the notes in the replica by topology."""
    notes = defaultdict[str, list[Note]](list)
    for row_id, row in tables[MEMBER].rows.items():
        if not row.network:
            topology, kind, text = row.topology, row.problem, row.domain
            subject = text.removeprefix(f"{topology} ")
            if kind == LOCK and row_id != _lock_id(f"{topology} {subject}"):
                kind = VOID
            notes[topology].append(Note(row.host, topology, kind, subject, row.name, row.portgroup))
    return {topology: Notes(of_topology) for topology, of_topology in notes.items()}


@lru_cache(maxsize=65536)
def _lock_id(text: str) -> UUID:
    return uuid5(_LOCK_NAMESPACE, text)
