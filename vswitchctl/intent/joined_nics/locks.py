"""Compute the database records that say which host owns a VM.

With these records, a host can claim a VM, pass it to another host, or reject another host's claim.
`notes.py` describes how the records are stored.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from vswitchctl.intent.joined_nics.claims import Claims, earliest_since
from vswitchctl.intent.joined_nics.notes import (
    LOCK,
    Note,
    Notes,
    dispute_note,
    handover_note,
    lock_subjects,
    locks_of,
    veto_note,
)


@dataclass(frozen=True, slots=True)
class OwnNotes:
    """Computes the VM ownership records that one host should write for one topology.

    - `claims` holds the VM NICs that all hosts report, including this host's pending changes.
    - `places` maps each libvirt domain to its current host in the topology.
    - `running` lists the libvirt domains that are active on this host and are not leaving it.
    """

    host: str
    topology: str
    notes: Notes
    claims: Claims
    places: Mapping[str, str]
    running: Collection[str]

    def desired(self) -> set[Note]:
        """Return all VM ownership records that this host should have in the database."""
        handovers = {note.domain: note for note in self._handovers()}
        settled_locks = [locks_of(row) for row in self.claims.settled if row.host == self.host]
        has_nics = settled_locks or any(row.host == self.host for row in self.claims.unsettled)
        vetoes = [veto_note(self.host, self.topology)] if has_nics else []
        others = {*handovers.values(), *self._locks(handovers), *self._disputes(), *vetoes}
        return others.union(*settled_locks)

    def _handovers(self) -> Iterator[Note]:
        """Yield a record that names the new owner of each VM that has left this host.

        This host keeps its database locks on the VM, so that no third host can claim the VM.
        """
        for domain, rows in self.claims.by_domain.items():
            chain = self.notes.chain(domain)
            hosts = {row.host for row in rows}
            if self.host not in chain:
                continue
            owner = chain[-1]
            if self.host == owner and self.host not in hosts:
                yield handover_note(self.host, self.topology, domain, self._successor(domain, hosts))
            elif self.host != owner and owner in hosts:
                # The earlier handover stays, because it is a link in the chain that leads to the owner.
                yield handover_note(
                    self.host, self.topology, domain, self.notes.successors[self.host, domain]
                )

    def _successor(self, domain: str, hosts: Collection[str]) -> str:
        """Choose the next holder of a VM among the `hosts` that have rows for it.

        A host whose row this host has disputed comes last, because the VM has already left that host.
        """
        place = self.places.get(domain, "")
        holder = self.claims.holders[domain]
        if place in hosts:
            return place
        disputed = self.notes.disputed_hosts(self.host, domain)
        return min(hosts, key=lambda host: (host in disputed, host != holder, host))

    def _locks(self, handovers: Collection[str]) -> Iterable[Note]:
        """Return the database locks that this host should hold for its unsettled VMs.

        A lock reserves a value, such as a name or an IP address, for as long as a VM uses it. If several NICs
        want the same free lock, the NIC with the highest priority gets it.
        """
        retained_locks = dict[str, Note]()
        new_locks = dict[str, Note]()
        seen = set[str]()
        for row in self.claims.unsettled:
            may_acquire = row.host == self.host == self.claims.holders[row.domain]
            may_retain = row.host == self.host or row.domain in handovers
            subjects = lock_subjects(row)
            if not may_retain:
                seen.update(subjects)
                continue
            for subject in subjects:
                existing = self.notes.locks.get(subject)
                if existing is not None and existing.host != self.host:
                    continue
                if existing is not None and existing.domain == row.domain and not existing.other_host:
                    retained_locks[subject] = existing
                elif may_acquire and subject not in seen:
                    new_locks[subject] = Note(self.host, self.topology, LOCK, subject, row.domain)
            seen.update(subjects)
        return (new_locks | retained_locks).values()

    def _disputes(self) -> Iterator[Note]:
        """Yield records that reject the claims of other hosts on this host's VMs.

        This host protects every VM that it owns or has against older rows. Just after a migration, it may
        have a VM that it does not own yet.

        While the VM is active here, this host also disputes newer rows, for as long as they exist. Such a row
        was left by a host from which the VM has returned, and must not later look as if the stopped VM had
        been moved to that host.
        """
        for domain, rows in self.claims.by_domain.items():
            if len(rows) == 1:
                continue
            since = earliest_since(rows)
            chain = self.notes.chain(domain)
            if not chain or self.host not in since:
                continue
            is_here = self.host in (self.claims.holders[domain], self.places.get(domain))
            for host in since.keys() - {self.host, chain[-1]}:
                note = dispute_note(self.host, self.topology, domain, host, since[host])
                is_older = since[host] < since[self.host]
                if domain in self.running or (is_here and is_older) or note in self.notes.all:
                    yield note
