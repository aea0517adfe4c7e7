"""Reject a topology if a host's vswitchctl release is too old for one of the topology's settings.

Each setting declares the minimum release that it requires. See `model/document/declaration.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from vswitchctl.errors import Conflict
from vswitchctl.model.document.releases import Release, parse_version
from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.topology import Topology
from vswitchctl.planning.feature_hooks import ReadHosts
from vswitchctl.topology.change_set import ChangeSet
from vswitchctl.topology.similar_names import list_some


def hosts_before(
    version: tuple[int, ...], names: Iterable[str], registered: Mapping[str, StoredHost]
) -> list[str]:
    """Return the hosts whose release is older than `version`, ignoring hosts that never connected."""
    return [
        name
        for name in sorted(names)
        if name in registered and parse_version(registered[name].version) < version
    ]


def refuse_new_keys(
    topology: Topology,
    home: str,
    read_hosts: ReadHosts,
    before: Topology | None = None,
    change: ChangeSet | None = None,
) -> None:
    """Raise Conflict if a host's vswitchctl release is too old for a key of the topology.

    If the topology lists no hosts, only its default host (`home`) is checked. With `change`, only the keys
    that it writes are checked, unless it adds a host, which must understand the whole topology.
    """
    written = topology if change is None or change.written("hosts") else change.applied_alone(topology.name)
    releases = required_releases(written)
    if releases:
        _require_releases(releases, topology.hosts or (home,), read_hosts(), before)


def _require_releases(
    releases: Mapping[Release, Collection[str]],
    topology_hosts: Collection[str],
    registered: Mapping[str, StoredHost],
    before: Topology | None,
) -> None:
    """Raise Conflict if a host runs an older release than the topology requires.

    The error names the newest required release, so that one upgrade solves the problem.
    """
    for release in sorted(releases, key=lambda release: parse_version(release.version), reverse=True):
        hosts = registered if release.needed_to_read else topology_hosts
        older = hosts_before(parse_version(release.version), hosts, registered)
        # Some settings are checked only when a topology first uses them.
        if older and not (release.first_use_only and release in required_releases(before)):
            keys = ", ".join(f"'{name}'" for name in sorted(releases[release]))
            words = {"keys": keys, "hosts": list_some(older), "version": release.version}
            raise Conflict(release.message.format_map(words), release.remedy.format_map(words))
