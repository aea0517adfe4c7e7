"""Leave undecided what depends on a user's controller, or on an address that the file lacks."""

from collections.abc import Iterator, Sequence
from typing import Final

from vswitchctl.diagnostics.verification.endpoint import Endpoint
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.predictions import services_of
from vswitchctl.diagnostics.verification.reasons import PairVerdict, Why
from vswitchctl.model.entity_id import Section
from vswitchctl.reachability.addresses import ROUTABLE
from vswitchctl.reachability.connections import is_linked
from vswitchctl.reachability.passages import passages
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import services
from vswitchctl.topology.queries.forwarding_endpoints import find_controller
from vswitchctl.topology.queries.traffic_classes import Addressing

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
        is_known = (sender.primary and receiver.primary) or any(verdict.reaches for verdict in verdicts)
        return verdicts if is_known else list(_with_unknown_address(expectations, sender, receiver))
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


def _with_unknown_address(
    expectations: Expectations, sender: Endpoint, to: Endpoint
) -> Iterator[PairVerdict]:
    """Leave the direct traffic undecided that would pass with some address of an endpoint that has none."""
    undecided = PairVerdict(False, Why.UNDECIDED, Section.INTERFACES.id(sender.end if to.primary else to.end))
    passing = NOTHING
    for way in expectations.pair(sender.end, to.end).ways:
        unicast = way.narrowed(sender.primary or ROUTABLE, to.primary or ROUTABLE)
        if way.is_certain and not way.targets and is_linked(sender.party, to.party, way):
            passing |= Ranges.union(one.way.services for one in passages(sender.party, to.party, unicast))
    for kind, verdict in zip(expectations.traffic, expectations.verdicts(sender.end, to.end), strict=True):
        is_direct = kind.version and kind.way is Addressing.DIRECT
        may_pass = is_direct and passing & services_of(kind).sample
        yield undecided if may_pass else verdict
