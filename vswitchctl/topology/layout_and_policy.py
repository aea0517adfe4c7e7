"""Split a topology into its policy (ACLs and groups) and its layout (everything else).

A cached result that depends on only one half stays valid when the other half changes.
"""

from __future__ import annotations

from vswitchctl.memo import same
from vswitchctl.model.topology import Topology
from vswitchctl.topology.object_reuse import POLICY_SECTIONS


class LayoutSplitter:
    """A callable that splits topologies into their policy (ACLs and groups) and their remaining layout.

    The splitter returns the same object again for an unchanged half, because the caches in `memo.py` compare
    their arguments by identity.
    """

    def __init__(self) -> None:
        self._known: dict[bool, tuple[tuple[object, ...], Topology]] = {}

    def __call__(self, topology: Topology) -> tuple[Topology, Topology]:
        """Return the topology without its groups and ACLs, and a topology with only the groups and ACLs."""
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
