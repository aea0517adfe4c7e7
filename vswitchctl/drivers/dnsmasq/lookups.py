"""Keep the recent DNS answers of a network, in memory and in a journal that outlives the keeper.

The *keeper* is the process that runs the DNS relays. A *pattern* is a name or a wildcard that an ACL rule
lists, and its *share* holds the answers that match it.
"""

import os
import time
import uuid
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote

from vswitchctl.model.state.dns_rules import GRACE_PERIOD, MAX_TTL, Lookup, NameRules, covering_patterns

# Each name in a network's rules gets an equal share of the answers, so that names cannot displace each other.
MAX_PER_NAME = 4096
MAX_PER_NETWORK = 16384
MIN_PER_NAME = 16

REFRESH_SLACK: Final = 60.0
"""An answer that extends a lifetime by fewer seconds is ignored, so that repeated lookups change no flows."""

UNLISTED: Final = ""
"""The share of the names that no rule lists."""

_SUFFIX: Final = ".lookups"

Key = tuple[str, str]
"""A pattern of a rule, and an address or an alias that it has."""


class Lookups:
    """The answers that the patterns of one network have. The oldest answers of a pattern give way first."""

    def __init__(self, rules: NameRules, lookups: Iterable[Lookup] = ()) -> None:
        self._shares: dict[str, dict[str, Lookup]] = {pattern: {} for pattern in rules.patterns}
        if rules.is_audited:
            self._shares[UNLISTED] = {}
        equal_share = MAX_PER_NETWORK // max(1, len(self._shares))
        self._limit = max(MIN_PER_NAME, min(MAX_PER_NAME, equal_share))
        now = time.monotonic()
        for lookup in lookups:
            if lookup.expires > now:
                self.add(lookup)

    def patterns_of(self, name: str) -> list[str]:
        return [pattern for pattern in covering_patterns(name) if pattern in self._shares]

    def add(self, lookup: Lookup) -> set[Key]:
        """Store an answer, and return the entries that were added, extended or displaced."""
        changed = set()
        patterns = self.patterns_of(lookup.name)
        if not patterns and UNLISTED in self._shares:
            patterns = [UNLISTED]
        for pattern in patterns:
            share = self._shares[pattern]
            known = share.get(lookup.value)
            if known is not None and lookup.expires < known.expires + REFRESH_SLACK:
                continue
            share.pop(lookup.value, None)  # This moves a renewed answer to the end, behind the older ones.
            share[lookup.value] = lookup
            changed.add((pattern, lookup.value))
            if len(share) > self._limit:
                oldest = share.pop(next(iter(share)))
                changed.add((pattern, oldest.value))
        return changed

    def get(self, key: Key) -> Lookup | None:
        pattern, value = key
        lookup = self._shares.get(pattern, {}).get(value)
        if lookup is not None and lookup.expires > time.monotonic():
            return lookup
        return None

    def aliased_by(self, name: str) -> set[str]:
        """Return the names whose CNAME or SRV records lead to this name. A client may query it directly."""
        aliases = [self.get((pattern, f"{name}.")) for pattern in self._shares]
        return {lookup.name for lookup in aliases if lookup}

    def items(self) -> Iterator[tuple[str, Lookup]]:
        """Yield each unexpired answer with its pattern."""
        now = time.monotonic()
        for pattern, share in self._shares.items():
            yield from ((pattern, lookup) for lookup in share.values() if lookup.expires > now)

    def __len__(self) -> int:
        return sum(map(len, self._shares.values()))


class Journal:
    """The files with the answers of one network on this host. Only the keeper writes the main file.

    The files lie beside the directories of dnsmasq, because the source of a migration must still have them
    after its last VM has left. Their names contain the tenant, so that another tenant inherits nothing.
    """

    def __init__(self, directory: Path, network: str, tenant: str) -> None:
        self._directory = directory
        # Each slash becomes a comma, as in 'topology,network,tenant,'.
        self._stem = quote(f"{network}/{tenant}", safe="").replace("%2F", ",") + ","
        self._file = directory / f"{self._stem}{_SUFFIX}"

    def read(self) -> list[Lookup]:
        return _read(self._file)

    def append(self, lookups: Iterable[Lookup]) -> None:
        _write(self._file, lookups, os.O_APPEND)

    def replace(self, lookups: Collection[Lookup]) -> None:
        if lookups:
            self._write_whole(self._file, lookups)
        else:
            self._file.unlink(missing_ok=True)

    def hand_in(self, lookups: Collection[Lookup]) -> None:
        """Leave the answers of another host for the keeper."""
        self._write_whole(self._directory / f"{self._stem}{uuid.uuid4().hex}{_SUFFIX}", lookups)

    def take_handed_in(self) -> Iterator[Lookup]:
        """Yield the answers from `hand_in`, and delete their files. The pattern excludes the main file."""
        for file in self._directory.glob(f"{self._stem}?*{_SUFFIX}"):
            yield from _read(file)
            file.unlink(missing_ok=True)

    def _write_whole(self, file: Path, lookups: Collection[Lookup]) -> None:
        draft = file.with_suffix(".draft")
        try:
            _write(draft, lookups, os.O_TRUNC)
            draft.replace(file)
        finally:
            draft.unlink(missing_ok=True)


def delete_unused_journals(directory: Path, topologies: Collection[str]) -> None:
    """Delete the journals of all other topologies, and those whose answers have expired."""
    for file in directory.glob(f"*{_SUFFIX}"):
        with suppress(FileNotFoundError):
            has_expired = time.time() - file.stat().st_mtime > 2 * (MAX_TTL + GRACE_PERIOD)
            topology, _, _ = file.name.partition(",")
            if has_expired or topology not in topologies:
                file.unlink()


def _write(file: Path, lookups: Iterable[Lookup], flag: int) -> None:
    with os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | flag, 0o600), "w") as stream:
        stream.writelines(f"{name} {value} {expires:.0f} .\n" for name, value, expires in lookups)


def _read(file: Path) -> list[Lookup]:
    """Read the complete lines of a file, such as 'example.com 192.0.2.1 86400 .'.

    The final dot shows that the write of a line was not cut short.
    """
    try:
        rows = [line.split() for line in file.read_text().splitlines()]
    except FileNotFoundError:
        return []
    complete = (row for row in rows if len(row) == 4)
    return [
        Lookup(name, value, float(expires)) for name, value, expires, _ in complete if expires.isdecimal()
    ]
