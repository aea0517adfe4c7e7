"""Compiled veth pairs between namespaces and bridges that hold over a change of the layout."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.model.state.resources import OvsPortSpec, PortKey, VethSpec
from vswitchctl.model.topology import Link, Node, split_end


class Pair(NamedTuple):
    """The pair of a link, and its port. owner: the text of the link's."""

    owner: str
    veth: VethSpec
    at: tuple[str, str]
    key: PortKey
    port: OvsPortSpec


class _Known(NamedTuple):
    """A pair, and what it was made of: its link, and the nodes at both ends with their names."""

    link: Link
    names: tuple[str, str]
    nodes: tuple[Node, Node]
    pair: Pair


class KeptPairs:
    """The pairs of the present layout, and those of the former one, by the ends of their links."""

    def __init__(self) -> None:
        self._shared: tuple[object, ...] = ()
        self._former: dict[tuple[str, str], _Known] = {}
        self._now: dict[tuple[str, str], _Known] = {}

    def begin(self, *shared: object) -> None:
        """A new layout. shared: what all pairs are made of beside their links and nodes."""
        self._former = self._now if self._shared == shared else {}
        self._shared, self._now = shared, {}

    def get(self, link: Link, nodes: Mapping[str, Node]) -> Pair | None:
        """The pair of a link where that and both nodes are the same objects as before."""
        known = self._former.get(link.ends)
        if known is None or known[0] is not link:
            return None
        (a, b), (first, second) = known[1], known[2]
        if nodes[a] is not first or nodes[b] is not second:
            return None
        self._now[link.ends] = known
        return known[3]

    def keep(self, link: Link, nodes: Mapping[str, Node], pair: Pair) -> None:
        a, b = (split_end(end)[0] for end in link.ends)
        self._now[link.ends] = _Known(link, (a, b), (nodes[a], nodes[b]), pair)
