"""Split a topology into its policy (ACLs and groups) and its layout (everything else).

A cached result that depends on only one half stays valid when the other half changes.
"""

from __future__ import annotations

from typing import Any

from vswitchctl.memo import same
from vswitchctl.model.topology import Topology
from vswitchctl.topology.object_reuse import LAYOUT_FIELDS, POLICY_SECTIONS


class LayoutSplitter:
    """Splits a topology into its firewall policy (ACLs and groups) and everything else.

    An unchanged part is returned as the same object as in the previous call. This avoids misses in the caches
    of `memo.py`, which compare their arguments with `is`.
    """

    def __init__(self) -> None:
        self._known: dict[bool, tuple[tuple[object, ...], Topology]] = {}

    def __call__(self, topology: Topology) -> tuple[Topology, Topology]:
        """Return two topologies: the first lacks the ACLs and groups, and the second has only those."""
        return self.layout(topology), self._extract_half(topology, policy=True)

    def layout(self, topology: Topology) -> Topology:
        return self._extract_half(topology, policy=False)

    def _extract_half(self, topology: Topology, *, policy: bool) -> Topology:
        names = [name for name in Topology.model_fields if (name in POLICY_SECTIONS) == policy]
        values = tuple(getattr(topology, name) for name in names)
        cached = self._known.get(policy)
        if cached is not None and same(cached[0], values):
            return cached[1]
        half = Topology(name=topology.name).model_copy(update=dict(zip(names, values, strict=True)))
        self._known[policy] = values, half
        return half


def is_same_layout(old: Topology, new: Topology) -> bool:
    """Check whether two topologies are equal apart from ACLs and address groups. Key order must match too."""
    if len(old.nodes) != len(new.nodes) or old.links != new.links:
        return False
    return all(_is_same_section(getattr(old, name), getattr(new, name)) for name in LAYOUT_FIELDS)


def _is_same_section(old: Any, new: Any) -> bool:
    if old is new or old != new:
        return old is new
    if not isinstance(old, dict):
        return True
    # Compare the objects as JSON too, because `==` ignores the order of their keys.
    return list(old) == list(new) and all(
        a is b or a.model_dump_json(warnings=False) == b.model_dump_json(warnings=False)
        for a, b in zip(old.values(), new.values(), strict=True)
    )
