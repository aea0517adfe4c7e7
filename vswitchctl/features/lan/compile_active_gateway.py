"""Decide from the received heartbeats whether this host is the active gateway host of a physical LAN.

The host that comes first in a network's election (a `Contest`) is active, and the others are on standby. The
exception is a *pinned* uplink, which keeps its present gateways because it cannot trust what it hears yet, or
because its successor needs time to take over.
"""

from collections.abc import Mapping
from dataclasses import replace

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, routing_plan
from vswitchctl.compiler.inputs import HEARTBEATS
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.features.lan.compile_gateways import LanPlan, lan_plan, own_election
from vswitchctl.features.lan.election import Contest, heard_standing, rank_candidates
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.gateways import Election, UplinkElection
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.switch import LanGateway

ReceivedHeartbeats = Mapping[tuple[str, int], frozenset[int]]
"""The senders of the heartbeats that each uplink receives, as {(bridge, port number): sender IDs}."""

GatewayElections = Mapping[str, tuple[tuple[LanGateway, Contest | None], ...]]
"""The gateways of each bridge, with the elections in which they take part. They have no role yet."""


@step(host_wiring, port_numbers, HEARTBEATS, compare=True)
def received_heartbeats(
    wiring: Wiring, numbers: PortNumbers, by_port: Mapping[PortKey, frozenset[int]]
) -> ReceivedHeartbeats:
    received = {}
    for key, sender_ids in by_port.items():
        spec = wiring.ovs.ports.get(key)
        if spec is None:
            continue
        uplink = Section.NODES.name_of(spec.owner.entity)
        ofport = numbers.get((key.bridge, uplink))
        if ofport is not None:
            received[key.bridge, ofport] = sender_ids
    return received


@step(routing_plan, lan_plan, port_numbers, compare=True)
def _gateway_elections(plan: ForwardingPlan, lans: LanPlan, numbers: PortNumbers) -> GatewayElections:
    return {bridge: tuple(lans.gateways(bridge, numbers)) for bridge in plan.bridges}


def is_undisputed(contest: Contest, state: UplinkElection, heard: frozenset[int]) -> bool:
    """Check whether an uplink hears peers, and would come first even if the silent ones were ready.

    A pinned uplink normally keeps its roles whatever it hears. It must still take such a gateway, because the
    gateway's present host yields as soon as it hears the uplink.
    """
    # A peer's `mark` is the heartbeat ID that it sends while it is ready.
    peer_ids = {peer.mark for peer in contest.order if peer != contest.own}
    silent_ids = {peer_id for peer_id in peer_ids if heard_standing(peer_id, heard) is None}
    heard_if_all_ready = heard | silent_ids
    # Keep only this uplink's own priority, so that no peer is left out of the ranking.
    own_priority = UplinkElection(standing=state.standing, unfit=state.unfit)
    ranking = rank_candidates(contest, own_priority, heard_if_all_ready)
    hears_peers = silent_ids != peer_ids
    return hears_peers and ranking[0] == contest.own


@step(_gateway_elections, received_heartbeats, own_election, compare=True)
def bridge_gateways(
    gateways: GatewayElections, received: ReceivedHeartbeats, election: Election
) -> dict[str, tuple[LanGateway, ...]]:
    """Return the gateways of each bridge, each marked as active or standby."""

    def with_role(bridge: str, gateway: LanGateway, contest: Contest | None) -> LanGateway:
        """Set the field `answers`, which is true if this host is the active one."""
        if contest is None:  # The uplink is not in the failover order, so it stays on standby.
            return gateway
        if len(contest.order) == 1:
            return replace(gateway, answers=True)
        state = election.of(contest.own.uplink)
        if contest.network in state.unusable:
            return gateway
        heard = received.get((bridge, gateway.ofport), frozenset())
        is_elected = rank_candidates(contest, state, heard)[0] == contest.own
        # An uplink that only sends wins its own election, but must not draw the traffic away from a peer.
        is_deaf = contest.network in state.isolated and not heard
        if not state.is_pinned:
            return replace(gateway, answers=is_elected, is_leaving=is_deaf)
        # A pinned uplink keeps the gateways that it runs, and takes another only if it is undisputed.
        answers = contest.network in state.active or (is_elected and is_undisputed(contest, state, heard))
        is_outranked = answers and not is_elected
        return replace(gateway, answers=answers, is_leaving=is_deaf or is_outranked)

    return {
        bridge: tuple(with_role(bridge, gateway, contest) for gateway, contest in entries)
        for bridge, entries in gateways.items()
    }
