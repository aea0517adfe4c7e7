"""Answer questions about the history of a topology. Nothing is stored for them, so no write pays."""

from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Final

from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.past.ends import Traffic, parse_end
from vswitchctl.changes.past.evaluation import Evaluation
from vswitchctl.changes.past.periods import Periods
from vswitchctl.changes.past.present_vms import place_nics
from vswitchctl.changes.past.traced_packet import find_traffic, is_stopped_by_topology
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.topologies.past import Past, Version
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.history import GenerationImpact, TraceHistory, TrafficHistory, TrafficQuery
from vswitchctl.model.views.plan import OUTSIDE
from vswitchctl.model.views.trace import TraceRequest, TraceView
from vswitchctl.reachability.addresses import VERSIONS
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import OF_VERSION, PINGS, connection_requests, services
from vswitchctl.topology.adopted_networks import complete_for_model
from vswitchctl.topology.dangling_references import DanglingReferences
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.resolved.lookup import intent_of, unknown_endpoint

_ABSENT_VMS: Final = "The history has no record of joined VMs, so it cannot judge a VM while it is absent"


class HistoryService:
    """The class is thread-safe."""

    def __init__(self, store: Database) -> None:
        self._store = store

    def impact(self, name: str, generation: int) -> GenerationImpact:
        """Compare a generation with the one before it. Raises NotFound and Unreachable."""
        past: Past = self._store.past(name)
        numbers = [entry.number for entry in past.entries]
        if generation not in numbers:
            raise NotFound(
                f"topology '{name}' has no generation {generation}",
                f"choose a generation from {numbers[0]} to {numbers[-1]}",
            )
        # The numbers that the history skips have changed only the text.
        previous = max((number for number in numbers if number < generation), default=generation - 1)
        wanted = {generation, previous} - {0}
        versions = []
        for version in past.walk_back(wanted):
            versions.append(version)
            if len(versions) == len(wanted):
                break
        if len(versions) < len(wanted):
            raise NotFound(
                f"the impact of generation {generation} of topology '{name}' is unknown, because the "
                f"history cannot restore generation {generation - 1}",
                "choose a later generation",
            )
        new = _with_present_vms(past, versions[0])
        old = _with_present_vms(past, versions[1]) if generation > 1 else None
        entry = versions[0].entry
        declared = declared_plan(old, new, impact=True, resolves=versions[0].era == "current")
        return GenerationImpact(
            topology=name,
            generation=generation,
            time=entry.time,
            kind=entry.kind,
            by=entry.by,
            declared=declared.model_copy(update={"unmatched_vms": ()}),
            joined_vms=bool(past.present and past.present.joined_nics),
        )

    def traffic(self, name: str, query: TrafficQuery) -> TrafficHistory:
        """List the periods of some traffic. Raises UserError, NotFound and Unreachable."""
        wanted = _select_services(query)
        past: Past = self._store.past(name)
        present = past.present.topology if past.present else None
        traffic = Traffic(parse_end(query.source, present), parse_end(query.to, present), wanted)
        _refuse_pointless(traffic)
        search = Periods(past, traffic)
        periods = list(search.walk_back(past.walk_back()))
        horizon = search.horizon()
        for end in (traffic.sender, traffic.receiver):
            if end.name and end.name not in search.evaluator.found_names and horizon.complete:
                reason = f"no stored generation of topology '{name}' has an endpoint '{end.name}'"
                if present is None or any(network.libvirt for network in present.networks.values()):
                    reason += f". {_ABSENT_VMS}"
                intent = intent_of(present) if present else {}
                raise NotFound(reason, unknown_endpoint(intent, end.name, others=[OUTSIDE]).remedy)
        views = [search.describe(period) for period in periods]
        return TrafficHistory(topology=name, periods=tuple(reversed(views)), horizon=horizon)

    def explain(self, request: TraceRequest, view: TraceView) -> TraceView:
        """Add the history to a trace that the topology stops. Any other trace is returned at once."""
        if not view.topology or not is_stopped_by_topology(request, view):
            return view
        history: TraceHistory | None = TraceHistory(unknown="the intent database is not reachable")
        # A host can trace with its saved topologies, but it has saved no history.
        with suppress(Unreachable):
            if self._store.connected:
                history = self._find_last_permission(request, view)
        return view.model_copy(update={"history": history})

    def _find_last_permission(self, request: TraceRequest, view: TraceView) -> TraceHistory | None:
        try:
            past: Past = self._store.past(view.topology)
        except NotFound:  # The topology is gone since the trace began.
            return None
        count = _count_current_life(past)
        traffic = find_traffic(request, view, past.present.topology) if past.present and count > 1 else None
        if traffic is None:
            return None
        search = Periods(past, traffic)
        later: Evaluation | None = None
        is_certain = True
        for evaluation in search.evaluate_each(islice(past.walk_back(), count)):
            verdict = evaluation.result.verdict
            if later is None and verdict == "allowed":
                return None  # The file allows the packet, so no change of it is to blame.
            may_have_passed = (
                verdict == "undecided" and later is not None and later.result != evaluation.result
            )
            is_certain &= verdict != "undecided"
            if verdict == "allowed" or may_have_passed:
                assert later is not None  # noqa: S101  # The current generation has returned above.
                ended = search.describe_turn(evaluation, later)
                return TraceHistory(ended=ended, certain=is_certain, horizon=search.horizon())
            later = evaluation
        horizon = search.horizon()
        if horizon.complete and not is_certain:
            return None  # The history neither blames a change nor rules one out.
        return TraceHistory(certain=is_certain, horizon=horizon)


def _with_present_vms(past: Past, version: Version) -> Stored | None:
    if version.topology is None:
        return None
    present = past.present
    home = present.home if present else ""
    stored = Stored(version.topology, version.entry.number, {}, version.sources, home=home)
    stored = DanglingReferences()(stored)
    completed = complete_for_model(stored.topology, present.adopted if present else ())
    stored = replace(stored, topology=completed, document=stored.declared)
    if present is None:
        return stored
    return with_joined_nics(stored, place_nics(present, present.joined_nics, stored.topology))


def _select_services(query: TrafficQuery) -> Ranges:
    if (query.protocol == "icmp") != (query.port is None):
        raise UserError(
            "TCP, UDP and SCTP need a port, and a ping has none",
            "give a protocol with its port, such as tcp 22",
        )
    named = PINGS if query.port is None else services(query.protocol, [query.port])
    wanted = connection_requests(named)
    if not wanted:
        raise UserError(
            f"the history cannot judge {query.protocol} port {query.port}",
            "choose another port. Port 0 opens no connection, and ACLs do not block DHCP on the local link",
        )
    return wanted


def _refuse_pointless(traffic: Traffic) -> None:
    if traffic.sender == traffic.receiver:
        raise UserError(
            "the source and the destination are the same, so the traffic passes no switch",
            "correct one of them",
        )
    addresses = (traffic.sender.end.address, traffic.receiver.end.address)
    for version, of_version in VERSIONS.items():
        if traffic.services & OF_VERSION[version] and not any(some - of_version for some in addresses):
            return
    raise UserError(
        "the source, the destination and the traffic have no common IP version", "correct one of them"
    )


def _count_current_life(past: Past) -> int:
    """Count the generations since the topology was created. A rollback after a destroy continues its life."""
    count = 0
    following_kind = ""
    for entry in reversed(past.entries):
        if entry.kind == "destroy" and following_kind != "rollback":
            break
        count += 1
        following_kind = entry.kind
    return count
