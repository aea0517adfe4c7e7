"""Compute the records with which a host locks its VMs, hands them over and disputes takeovers.

`member_notes.py` describes how these records are stored in table Member.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from vswitchctl.intent.member_claims import Claims, earliest_since
from vswitchctl.intent.member_notes import LOCK, Note, Notes, dispute_note, handover_note, lock_subjects


@dataclass(frozen=True, slots=True)
class OwnNotes:
    """Computes the VM ownership records (notes) that one host should write for one topology.

    `claims` ranks the NIC reports as they will be after this host's transaction. `places` maps each libvirt
    domain to its current host in the topology. `running` contains the domains that are active on this host.
    """

    host: str
    topology: str
    notes: Notes
    claims: Claims
    places: Mapping[str, str]
    running: Collection[str]

    def desired(self) -> set[Note]:
        """Return the locks, handovers and disputes that this host should have in the database."""
        handovers = {note.domain: note for note in self._handovers()}
        return {*handovers.values(), *self._locks(handovers), *self._disputes()}

    def _handovers(self) -> Iterator[Note]:
        """Yield a handover record for each VM that this host owned and no longer reports.

        The host keeps its locks, because any other host could acquire a lock as soon as it is released.
        """
        for domain, rows in self.claims.by_domain.items():
            chain, hosts = self.notes.chain(domain), {row.host for row in rows}
            if self.host not in chain:
                continue
            if self.host == chain[-1] and self.host not in hosts:
                place = self.places.get(domain, "")
                successor = place if place in hosts else self.claims.holders[domain]
                yield handover_note(self.host, self.topology, domain, successor)
            elif self.host != chain[-1] and chain[-1] in hosts:
                yield handover_note(
                    self.host, self.topology, domain, self.notes.successors[self.host, domain]
                )

    def _locks(self, handovers: Collection[str]) -> Iterable[Note]:
        """Return the locks that this host should hold on VMs and their names, addresses and zones.

        The host keeps a lock while the VM still uses the locked value. The host adds a lock if one of its
        NICs is the first user of a value.
        """
        retained_locks, new_locks, seen = dict[str, Note](), dict[str, Note](), set[str]()
        for row in self.claims.rows:
            holds = row.host == self.host == self.claims.holders[row.domain]
            for subject in lock_subjects(row):
                lock = Note(self.host, self.topology, LOCK, subject, row.domain)
                existing = self.notes.locks.get(subject)
                if existing == lock and (row.host == self.host or row.domain in handovers):
                    retained_locks[subject] = lock
                elif holds and subject not in seen and (existing is None or existing.host == self.host):
                    new_locks[subject] = lock
                seen.add(subject)
        return (new_locks | retained_locks).values()

    def _disputes(self) -> Iterator[Note]:
        """Yield a dispute for each attempt to take over a VM that this host owns or runs.

        The destination host of a migration thus disputes takeovers even before it owns the VM.
        """
        for domain, rows in self.claims.by_domain.items():
            since, chain = earliest_since(rows), self.notes.chain(domain)
            is_here = domain in self.running or self.claims.holders[domain] == self.host
            if chain and is_here and self.host in since:
                for host, value in since.items():
                    if value < since[self.host] and host != chain[-1]:
                        yield dispute_note(self.host, self.topology, domain, host, value)
