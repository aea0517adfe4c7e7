"""Store the keys of an upgrade beside a topology, where the daemons of earlier releases do not look.

The rows and the patches of the history hold only what users wrote. A generation without a record of its keys
was stored by 0.13.0 or earlier, and gets them when it is read.

Release 0.14.0 keeps such a record too, but does not know the keys that came after it. These are therefore
added to every record that has no *declined* entry for them. That entry has no value, so 0.14.0 keeps it
through its edits, and drops it with a whole document.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from vswitchctl.intent.topologies.prepared import Prepared
from vswitchctl.intent.topologies.rows import Part
from vswitchctl.intent.topologies.tables import UPGRADE_KEYS, UPGRADE_KEYS_GENERATION, Value
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.upgrade_keys import UpgradeKey, UpgradeKeys
from vswitchctl.topology.change_set import topology_change_set
from vswitchctl.topology.changed_defaults import find_keys_after_0_14, find_upgrade_keys
from vswitchctl.topology.object_reuse import reuse_unchanged_objects
from vswitchctl.topology.upgrade_keys import as_written

_IN_PATCH: Final = "upgrade_keys"
_DECLINED: Final = "declined"


def upgrade_columns(stored: Stored, generation: int) -> dict[str, Value]:
    record = _record_of(stored)
    text = json.dumps(record, separators=(",", ":")) if record else ""
    return {UPGRADE_KEYS: text, UPGRADE_KEYS_GENERATION: generation}


def keys_of_rows(root: Part, written: Topology) -> UpgradeKeys:
    """Return the keys of the current generation. An earlier release writes one without updating them."""
    generation = root.columns["generation"]
    if root.columns.get(UPGRADE_KEYS_GENERATION, generation) != generation:
        return find_upgrade_keys(written)
    record = root.compute_cached(UPGRADE_KEYS, _decode_column, root.columns.get(UPGRADE_KEYS, ""))
    return root.compute_cached("completed keys", _complete, record, find_keys_after_0_14(written))


def with_keys_of(patch: Mapping[str, Any], stored: Stored | None) -> dict[str, Any]:
    """Return a patch of the history with the keys of the generation to which it leads."""
    return {**patch, _IN_PATCH: () if stored is None else _record_of(stored)}


def keys_of_patch(patch: Mapping[str, Any], written: Topology) -> UpgradeKeys:
    """Return the keys of the generation to which a patch leads."""
    if _IN_PATCH not in patch:
        return find_upgrade_keys(written)
    return _complete(_decode(patch[_IN_PATCH]), find_keys_after_0_14(written))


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


def _record_of(stored: Stored) -> UpgradeKeys:
    lacking = _find_unrecorded(stored.upgrade_keys, find_keys_after_0_14(stored.topology))
    return (*stored.upgrade_keys, *(UpgradeKey(_DECLINED, key.path, None) for key in lacking))


def _complete(record: UpgradeKeys, later_keys: UpgradeKeys) -> UpgradeKeys:
    return (*(key for key in record if key.default != _DECLINED), *_find_unrecorded(record, later_keys))


def _find_unrecorded(record: UpgradeKeys, keys: UpgradeKeys) -> Iterator[UpgradeKey]:
    paths = {key.path for key in record}
    return (key for key in keys if key.path not in paths)


def _decode_column(text: str) -> UpgradeKeys:
    return _decode(json.loads(text or "[]"))


def _decode(entries: Iterable[list[Any]]) -> UpgradeKeys:
    return tuple(UpgradeKey(default, tuple(path), *values) for default, path, *values in entries)
