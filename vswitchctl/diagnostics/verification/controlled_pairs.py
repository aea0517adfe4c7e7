"""Leave undecided what a user's controller can change between two endpoints."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import PairVerdict, Why
from vswitchctl.model.entity_id import Section
from vswitchctl.reachability.ranges import NOTHING
from vswitchctl.reachability.services import services
from vswitchctl.topology.queries.forwarding_endpoints import find_controller

_BY_MANAGED_BRIDGES: Final = frozenset({Why.RULE, Why.NO_RULE, Why.TENANT, Why.NETWORK})


def known_verdicts(expectations: Expectations, source: str, to: str) -> Sequence[PairVerdict]:
    """Return the verdict on each kind of traffic, as far as it holds with every controller.

    An app can rewrite a packet and move it between its bridges. If it can reach both networks, a kind of
    traffic is therefore blocked only if an endpoint's rules pass no packet of its protocol.
    """
    verdicts = expectations.verdicts(source, to)
    sender = expectations.endpoints[source]
    receiver = expectations.endpoints[to]
    bridge = sender.station.controlled_bridge or receiver.station.controlled_bridge
    if not bridge:
        return verdicts
    is_near = bool(find_controller(expectations.topology, [sender.network], [receiver.network]))
    passing = NOTHING
    if is_near or expectations.pair(source, to).ways:
        passing = sender.party.outbound.possible & receiver.party.inbound.possible
    has_rules = sender.party.outbound.entries or receiver.party.inbound.entries
    known = []
    for kind, verdict in zip(expectations.traffic, verdicts, strict=True):
        if kind.version:
            may_pass = bool(passing & services(kind.protocol, version=kind.version))
        else:  # An ACL passes only IP and ARP.
            may_pass = bool(passing) and not has_rules
        is_blocked = verdict.why is Why.ADDRESS or (verdict.why in _BY_MANAGED_BRIDGES and not may_pass)
        known.append(verdict if is_blocked else PairVerdict(False, Why.UNDECIDED, Section.NODES.id(bridge)))
    return known
