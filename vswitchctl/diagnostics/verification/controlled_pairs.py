"""Leave undecided what a user's controller can change between two endpoints."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import Verdict, Why
from vswitchctl.model.entity_id import Section
from vswitchctl.reachability.passages import passages
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import services

_BY_MANAGED_BRIDGES: Final = frozenset({Why.RULE, Why.NO_RULE, Why.TENANT, Why.NETWORK})


def known_verdicts(expectations: Expectations, source: str, to: str) -> Iterator[Verdict]:
    """Yield the verdict on each kind of traffic, as far as it holds with every controller.

    An app can route a packet, and can rewrite its addresses and ports. A kind of traffic is therefore
    blocked only if the managed bridges pass no packet of its protocol between the two endpoints.
    """
    verdicts = expectations.verdicts(source, to)
    sender = expectations.endpoints[source]
    receiver = expectations.endpoints[to]
    bridge = sender.station.controlled_bridge or receiver.station.controlled_bridge
    if not bridge:
        yield from verdicts
        return
    ways = expectations.pair(source, to).ways
    open_ways = (passage.way for way in ways for passage in passages(sender.party, receiver.party, way))
    passing = Ranges.union(way.services for way in open_ways)
    for kind, verdict in zip(expectations.traffic, verdicts, strict=True):
        may_pass = kind.version and passing & services(kind.protocol, version=kind.version)
        is_blocked = verdict.why is Why.ADDRESS or (verdict.why in _BY_MANAGED_BRIDGES and not may_pass)
        yield verdict if is_blocked else Verdict(False, Why.UNDECIDED, Section.NODES.id(bridge))
