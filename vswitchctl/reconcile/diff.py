"""Compare desired with observed flows, meters and devices. `device_diff.py` orders the device changes."""

from collections.abc import Hashable, Mapping
from dataclasses import dataclass

from vswitchctl.model.flow import FlowKey, FlowTable, FlowValue, PartedTable
from vswitchctl.runtime.differences import without_keys


@dataclass(frozen=True, slots=True)
class Delta[K: Hashable, V]:
    """The differences between a desired mapping and an observed mapping.

    `add` holds the missing entries, and `remove` holds the unwanted entries. `change` maps each key whose
    value differs to the pair (observed, desired).
    """

    add: dict[K, V]
    change: dict[K, tuple[V, V]]
    remove: dict[K, V]

    def __bool__(self) -> bool:
        return bool(self.add or self.change or self.remove)


def diff[K: Hashable, V](desired: Mapping[K, V], observed: Mapping[K, V]) -> Delta[K, V]:
    """Return the differences between two mappings, using one lookup for each key of each mapping."""
    if desired == observed:
        return Delta({}, {}, {})
    if not observed and isinstance(desired, dict):
        # It is safe to share `desired` without copying it, because a `Delta` is never modified.
        return Delta(desired, {}, {})
    add: dict[K, V] = {}
    change: dict[K, tuple[V, V]] = {}
    for key, value in desired.items():
        actual = observed.get(key)
        if actual is None:
            add[key] = value
        elif actual != value:
            change[key] = (actual, value)
    remove = without_keys(observed, desired)
    return Delta(add, change, remove)


def diff_flows(
    desired: PartedTable | None, observed: FlowTable, settled: PartedTable | None
) -> Delta[FlowKey, FlowValue]:
    """Compare the desired and the observed flows of a bridge.

    The optional argument `settled` is a flow table that the bridge is known to match. It allows a faster,
    incremental comparison.
    """
    if settled is None or desired is None:
        return diff({} if desired is None else desired.whole, observed)
    old_flows, new_flows = desired.changed_since(settled)
    return diff(new_flows, old_flows)
