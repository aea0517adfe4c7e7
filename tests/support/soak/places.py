"""Follows the namespaces that have migrated away from the host that their topology names."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from tests.support.soak.documents import HOSTS
from tests.support.soak.history import History


class _Migration(NamedTuple):
    """A migration to one of `hosts`. `generation` was the newest one when the migration had ended."""

    generation: int
    hosts: frozenset[str]


class Places:
    def __init__(self, histories: Mapping[str, History]) -> None:
        self._histories = histories
        self._migrations: dict[tuple[str, str], _Migration] = {}

    def migrated(self, topology: str, name: str, generation: int, host: str | None) -> None:
        """Record a migration. `host` is None if a fault or a concurrent write has left the result open."""
        self._migrations[topology, name] = _Migration(generation, frozenset([host] if host else HOSTS))

    def possible_hosts(self, topology: str, name: str) -> frozenset[str]:
        """Return the hosts on which a namespace may be, according to the checked history.

        A migration lasts until a write deletes the namespace or its new host, makes it immovable, or gives it
        another place.
        """
        history = self._histories[topology]
        declared = frozenset([history.document["nodes"][name]["bridge"]])
        if (migration := self._migrations.get((topology, name))) is None:
            return declared
        for number in range(migration.generation + 1, history.generation + 1):
            before, after = history.documents[number - 1], history.documents[number]
            old, new = (document["nodes"].get(name, {}) if document else {} for document in (before, after))
            if not new.get("movable") or old.get("bridge") != new["bridge"]:
                return declared
            if migration.hosts.isdisjoint(after["hosts"]):
                return declared
        return migration.hosts
