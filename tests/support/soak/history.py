"""Checks that the generations of a topology are a serial log of the writes.

Each generation must be one acknowledged or undecided write, applied to the generation before it, or an
automatic rollback. No write may be stored twice, and no refused write may be stored.
"""

import json
import threading
from typing import NamedTuple

from tests.support.soak.documents import differences, from_api, render
from tests.support.soak.hosts import Host, Reply
from tests.support.soak.journal import Journal
from tests.support.soak.writes import Outcome, Write, outcome_of
from vswitchctl.topology import load_text

AUTOMATIC_ROLLBACK = "not confirmed in time"
"""The summary of an automatic rollback contains these words."""


class _Unconfirmed(NamedTuple):
    """A change that may be rolled back to the generation `previous`."""

    previous: int
    must_roll_back: bool


class History:
    def __init__(self, topology: str, journal: Journal) -> None:
        self.topology, self._journal = topology, journal
        self.documents: dict[int, dict | None] = {0: None}
        """The generations that have been checked. None stands for a destroyed topology."""
        self.unchecked: list[Write] = []
        self.acknowledged = 0
        """The newest generation that a reply to a write has named."""
        self._unconfirmed: _Unconfirmed | None = None
        self._lock = threading.Lock()

    @property
    def generation(self) -> int:
        return max(self.documents)

    @property
    def document(self) -> dict | None:
        return self.documents[self.generation]

    def record(self, write: Write, send) -> Reply:
        """Call `send` to make a write, and remember the outcome."""
        self.unchecked.append(write)
        acknowledged_before = self.acknowledged
        reply = send()
        write.outcome = outcome_of(reply)
        if write.outcome is Outcome.ACKNOWLEDGED:
            # The reply to a destroy names the last generation that had a document.
            write.generation = reply.body["generation"] + (write.kind == "destroy")
            assert write.generation >= acknowledged_before, (
                f"the write '{write}' was acknowledged as generation {write.generation}, although generation "
                f"{acknowledged_before} had been acknowledged before the write was sent"
            )
            with self._lock:
                self.acknowledged = max(self.acknowledged, write.generation)
        return reply

    def rewind(self, generation: int) -> None:
        """Forget the later generations. All writes must have been checked."""
        assert not self.unchecked
        self.documents = {number: one for number, one in self.documents.items() if number <= generation}
        self.acknowledged = generation

    def check(self, host: Host) -> None:
        """Compare a host's history with the writes since the last check. All writes must have ended."""
        entries = host.get(f"/topologies/{self.topology}/history") or []
        if entries and (oldest := entries[0])["generation"] in self.documents:
            changes = differences(self.documents[oldest["generation"]], self._read(host, oldest))
            assert not changes, f"generation {oldest['generation']} of {self.topology} has changed: {changes}"
        for entry in entries:
            if entry["generation"] > self.generation:
                self._explain(entry, self._read(host, entry))
                self._journal.count("checks", "generations")
        for write in self.unchecked:
            if write.outcome is Outcome.ACKNOWLEDGED:
                self._check_is_stored(write)
        self._check_rollback_has_happened()
        self._check_line_numbers(host)
        self.unchecked, self._unconfirmed = [], None

    def _read(self, host: Host, entry: dict) -> dict | None:
        name = f"generation {entry['generation']} of {self.topology}"
        reply = host.request("GET", f"/topologies/{self.topology}/history/{entry['generation']}")
        assert reply.status == (404 if entry["kind"] == "destroy" else 200), f"cannot read {name}: {reply}"
        if reply.status == 404:
            return None
        errors = load_text(json.dumps(reply.body["topology"]), "json").errors
        assert not errors, f"{name} was stored although it is invalid: {errors}"
        return from_api(reply.body["topology"])

    def _explain(self, entry: dict, document: dict | None) -> None:
        """Find the cause of a new generation, and add the generation to `documents`."""
        number, unconfirmed = entry["generation"], self._unconfirmed
        name = f"generation {number} of {self.topology} ({entry['summary']})"
        assert number == self.generation + 1, f"{name} follows generation {self.generation}"
        self._unconfirmed = None
        if AUTOMATIC_ROLLBACK in entry["summary"]:
            assert unconfirmed, f"{name} rolls back a change that did not await confirmation"
            changes = differences(self.documents[unconfirmed.previous], document)
            assert not changes, f"{name} differs from generation {unconfirmed.previous}: {changes}"
            self._journal.count("checks", "automatic rollbacks")
        else:
            write = self._find_write(name, document)
            write.outcome, write.generation = Outcome.ACKNOWLEDGED, number
            if write.confirm_seconds and write.confirmation is not Outcome.ACKNOWLEDGED:
                previous = unconfirmed.previous if unconfirmed else number - 1
                self._unconfirmed = _Unconfirmed(previous, write.confirmation is Outcome.REFUSED)
            elif self._is_binding(unconfirmed) and not write.confirm_seconds:
                assert write.kind == "destroy", f"'{write}' was stored while a change awaited confirmation"
        self.documents[number] = document

    def _find_write(self, name: str, document: dict | None) -> Write:
        """Return the write that turns the last checked generation into `document`."""
        changes = {
            write: differences(write.applied_to(self.document, self.documents), document)
            for write in self.unchecked
        }
        claimants = [write for write in self.unchecked if write.generation == self.generation + 1]
        undecided = [write for write in self.unchecked if write.outcome is Outcome.UNKNOWN]
        for write in claimants + undecided:
            if not changes[write] and write.if_match in (None, self.generation):
                return write
        suspects = [
            f"'{write}' ({write.outcome}, generation {write.generation}, If-Match {write.if_match}): "
            + ("; ".join(changes[write][:4]) or "has this result")
            for write in self.unchecked
            if write in claimants or not changes[write]
        ]
        raise AssertionError("\n".join((f"no write accounts for {name}", *suspects)))

    def _check_is_stored(self, write: Write) -> None:
        """Check that the generation in the reply contains the write, even if the write changed nothing."""
        assert write.generation in self.documents, f"generation {write.generation} of '{write}' is missing"
        document = self.documents[write.generation]
        if write.kind == "destroy":
            assert document is None, f"generation {write.generation} is not the result of '{write}'"
        elif write.kind != "rollback" and write.value is None:
            assert write.name not in write.entities_in(document), (
                f"'{write}' is not in generation {write.generation}"
            )
        else:
            changes = differences(write.applied_to(document, self.documents), document)
            assert not changes, f"'{write}' is not in generation {write.generation}: {changes}"

    def _is_binding(self, unconfirmed: _Unconfirmed | None) -> bool:
        """Check that nobody has ended the wait for a confirmation. A rollback does, even without a change."""
        rollbacks = [
            one for one in self.unchecked if one.kind == "rollback" and one.outcome is not Outcome.REFUSED
        ]
        return bool(unconfirmed and unconfirmed.must_roll_back and not rollbacks)

    def _check_rollback_has_happened(self) -> None:
        assert not self._is_binding(self._unconfirmed), f"an unconfirmed change of {self.topology} has stayed"

    def _check_line_numbers(self, host: Host) -> None:
        """Compare the stored line numbers with the file, if only that file can have set them."""
        writes = [
            write
            for write in self.unchecked
            if write.generation == self.generation or write.outcome is Outcome.UNKNOWN
        ]
        if len(writes) == 1 and writes[0].kind == "file" and writes[0].generation:
            sources = host.get(f"/topologies/{self.topology}/history/{self.generation}")["sources"]
            expected = render(writes[0].value, writes[0].commented)[1]
            stored = {entity: sources.get(entity, "").rpartition(":")[2] for entity in expected}
            changes = differences(expected, stored)
            assert not changes, f"generation {self.generation} of {self.topology} has wrong lines: {changes}"
            self._journal.count("checks", "line numbers")
