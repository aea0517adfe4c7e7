"""Store the keys of an upgrade beside a topology, where the daemons of earlier releases do not look.

The rows and the patches of the history hold only what users wrote. A generation without a record of its keys
was stored by 0.13.0 or earlier, and gets them when it is read.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from vswitchctl.intent.topologies.prepared import Prepared
from vswitchctl.intent.topologies.rows import Part
from vswitchctl.intent.topologies.tables import UPGRADE_KEYS, UPGRADE_KEYS_GENERATION, Value
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.upgrade_keys import UpgradeKey, UpgradeKeys
from vswitchctl.topology.change_set import topology_change_set
from vswitchctl.topology.changed_defaults import find_upgrade_keys
from vswitchctl.topology.object_reuse import reuse_unchanged_objects
from vswitchctl.topology.upgrade_keys import as_written

_IN_PATCH: Final = "upgrade_keys"


def upgrade_columns(keys: UpgradeKeys, generation: int) -> dict[str, Value]:
    text = json.dumps(keys, separators=(",", ":")) if keys else ""
    return {UPGRADE_KEYS: text, UPGRADE_KEYS_GENERATION: generation}


def keys_of_rows(root: Part, written: Topology) -> UpgradeKeys:
    """Return the keys of the current generation. An earlier release writes one without updating them."""
    generation = root.columns["generation"]
    if root.columns.get(UPGRADE_KEYS_GENERATION, generation) != generation:
        return find_upgrade_keys(written)
    return root.compute_cached(UPGRADE_KEYS, _decode_column, root.columns.get(UPGRADE_KEYS, ""))


def with_keys_of(patch: Mapping[str, Any], stored: Stored | None) -> dict[str, Any]:
    """Return a patch of the history with the keys of the generation to which it leads."""
    return {**patch, _IN_PATCH: () if stored is None else stored.upgrade_keys}


def keys_of_patch(patch: Mapping[str, Any], written: Topology) -> UpgradeKeys:
    """Return the keys of the generation to which a patch leads."""
    return _decode(patch[_IN_PATCH]) if _IN_PATCH in patch else find_upgrade_keys(written)


def change_as_written(before: Stored | None, prepared: Prepared) -> tuple[Stored | None, Prepared]:
    """Return the stored topology and its change without the keys of an upgrade."""
    if before is None:
        return None, replace(prepared, after=as_written(prepared.after))
    if not before.upgrade_keys and not prepared.after.upgrade_keys:
        return before, prepared
    before = as_written(before)
    after = as_written(prepared.after)
    after = replace(after, topology=reuse_unchanged_objects(after.topology, before.topology))
    change = replace(topology_change_set(before.topology, after.topology), sources=prepared.change.sources)
    return before, replace(prepared, after=after, change=change)


def _decode_column(text: str) -> UpgradeKeys:
    return _decode(json.loads(text or "[]"))


def _decode(entries: Iterable[list[Any]]) -> UpgradeKeys:
    return tuple(UpgradeKey(default, tuple(path), *values) for default, path, *values in entries)
