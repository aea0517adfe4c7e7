"""Follows the namespaces that have migrated away from the host that their topology names."""

from collections import defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from tests.support.soak.documents import HOSTS
from tests.support.soak.history import History


class _Migration(NamedTuple):
    """A migration to one of `hosts`, and the generations that were the newest while it ran."""

    generations: range
    hosts: frozenset[str]


class Places:
    def __init__(self, histories: Mapping[str, History]) -> None:
        self._histories = histories
        self._migrations = defaultdict[tuple[str, str], list[_Migration]](list)

    def migrated(self, topology: str, name: str, generations: range, host: str | None) -> None:
        """Record a migration. `host` is None if a fault or a concurrent write has left the result open."""
        self._migrations[topology, name].append(_Migration(generations, frozenset([host] if host else HOSTS)))

    def possible_hosts(self, topology: str, name: str) -> frozenset[str]:
        """Return the hosts on which a namespace may be, according to the checked history.

        A migration ends when a write deletes the namespace or its new host, makes it immovable, or gives it
        another place. Only the source host deletes the record of a migration, however. If a later write
        restores the namespace before that host has done so, the migration counts again.
        """
        history = self._histories[topology]
        declared = frozenset([history.document["nodes"][name]["bridge"]])
        if (home := _home(history.document, name)) is None:
            return declared
        migrations = [
            migration
            for migration in self._migrations[topology, name]
            if any(_home(history.documents[number], name) == home for number in migration.generations)
        ]
        if migrations and _has_lasted(migrations[-1], history, name):
            return migrations[-1].hosts
        return declared.union(*(migration.hosts for migration in migrations))


def _home(document: dict | None, name: str) -> str | None:
    """Return the declared host of a movable namespace, and None for any other name."""
    node = document["nodes"].get(name, {}) if document else {}
    return node["bridge"] if node.get("movable") else None


def _has_lasted(migration: _Migration, history: History, name: str) -> bool:
    documents = (history.documents[one] for one in range(migration.generations.start, history.generation + 1))
    return all(
        _home(document, name) == _home(history.document, name) and migration.hosts & set(document["hosts"])
        for document in documents
    )
