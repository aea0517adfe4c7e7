"""Splits a topology into layout and policy: results about a half hold while it is the same."""

from __future__ import annotations

from vswitchctl.memo import same
from vswitchctl.model.topology import Topology
from vswitchctl.topology.object_reuse import POLICY_SECTIONS


class LayoutSplitter:
    """A half that did not change is the same object: identity is compared, as in `memo.py`."""

    def __init__(self) -> None:
        self._known: dict[bool, tuple[tuple[object, ...], Topology]] = {}

    def __call__(self, topology: Topology) -> tuple[Topology, Topology]:
        """Layout and policy: the topology without its groups and ACLs, and these alone."""
        return self.layout(topology), self._half(topology, policy=True)

    def layout(self, topology: Topology) -> Topology:
        return self._half(topology, policy=False)

    def _half(self, topology: Topology, *, policy: bool) -> Topology:
        names = [n for n in Topology.model_fields if (n in POLICY_SECTIONS) == policy]
        values = tuple(getattr(topology, name) for name in names)
        known = self._known.get(policy)
        if known is not None and same(known[0], values):
            return known[1]
        half = Topology(name=topology.name).model_copy(update=dict(zip(names, values, strict=True)))
        self._known[policy] = values, half
        return half
