"""Check that the installed flows allow and block the expected traffic, using `ofproto/trace`."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from copy import copy
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address
from operator import itemgetter
from typing import NamedTuple

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.inventory.bridges import ovs_bridge_views
from vswitchctl.diagnostics.inventory.views import topology_view
from vswitchctl.diagnostics.tracing.conversation import Conversation
from vswitchctl.diagnostics.tracing.decision import ANY_RECEIVER, Destination
from vswitchctl.diagnostics.tracing.entry import Sender, enter_managed_bridge, find_entry, find_sender
from vswitchctl.diagnostics.tracing.equal_paths import Hashes
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Sending, Transcript
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.neighbours import Neighbours
from vswitchctl.diagnostics.tracing.path import TraceCutOff, Walker, reply_states
from vswitchctl.diagnostics.tracing.site_faults import SiteFaults
from vswitchctl.diagnostics.tracing.verdict import Judge, describe_unfollowed
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.diagnostics.verification.assumptions import assumptions
from vswitchctl.diagnostics.verification.batches import Batches, TraceGenerator
from vswitchctl.diagnostics.verification.blocked_pairs import BlockedPairs
from vswitchctl.diagnostics.verification.coverage import Coverage
from vswitchctl.diagnostics.verification.expectations import Expectations, select_endpoints
from vswitchctl.diagnostics.verification.hosts import HostUnavailable, Switches
from vswitchctl.diagnostics.verification.isolation import Isolation, count_tenant_pairs
from vswitchctl.diagnostics.verification.matrix import Matrix
from vswitchctl.diagnostics.verification.nat_paths import (
    NatPath,
    find_failed_check,
    find_nat_paths,
    list_outside_receivers,
    outside_view,
)
from vswitchctl.diagnostics.verification.packets import (
    SentPacket,
    build_flooded_frames,
    first_packet,
    incoming_packet,
    is_apart,
    macs,
    outgoing_packet,
    packet_on,
    relayed_packet,
)
from vswitchctl.diagnostics.verification.path_choice import PathChoice, vary_single_paths
from vswitchctl.diagnostics.verification.progress import at_intervals
from vswitchctl.diagnostics.verification.protections import site_protections
from vswitchctl.diagnostics.verification.proven_ports import ProvenPorts
from vswitchctl.diagnostics.verification.reasons import deciding_entity, explain_verdict
from vswitchctl.diagnostics.verification.sample import (
    Sample,
    SampledPacket,
    choose_sample,
    group_by_policy_and_bridge,
)
from vswitchctl.diagnostics.verification.unknowns import (
    controller_assumptions,
    find_unknowns,
)
from vswitchctl.diagnostics.verification.view import (
    expectation_views,
    line_of,
)
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import UserError
from vswitchctl.model.document.nodes import external_bridges
from vswitchctl.model.state.host_guard import GuardRule
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.views.health import HealthView, ReadHealth
from vswitchctl.model.views.inventory import BridgeView
from vswitchctl.model.views.verify import (
    TRACES_PER_PACKET,
    DifferenceView,
    ProofView,
    ProtectionView,
    UnknownView,
    VerifyProgress,
    VerifyRequest,
    VerifyView,
)
from vswitchctl.pipeline.tables import EXIT_GUARD
from vswitchctl.reachability.check import stored_assertion_views
from vswitchctl.reachability.routers import router_models
from vswitchctl.reachability.ways import Way
from vswitchctl.reconcile.first_pass import wait_for_first_pass
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.queries.routing import find_router, uplinks_of
from vswitchctl.topology.queries.traffic_classes import (
    Addressing,
    Traffic,
    list_traffic_classes,
    with_other_ways,
)
from vswitchctl.topology.queries.virtual_ips import possible_holders
from vswitchctl.topology.resolved.endpoints import resolve_end

MAX_UNPROVEN_REASONS = 20

MAX_OUTSIDE_PATHS = 500
"""The maximum number of inbound and outbound NAT tests in one run of the `verify` command."""


class _Check(NamedTuple):
    """A packet to trace. `run` returns False if it finds a difference, and `kind` is a noun for the user."""

    kind: str
    run: Callable[[PathChoice], TraceGenerator[bool]]


_PAIR = "packet"
_FLOOD = "flood test"
_NAT_PATH = "NAT path"

_ONE_WAY = "the topology promises no reply"


class _Carrier(NamedTuple):
    """Carries the packets of one check over some equal paths. They must arrive if it `is_expected`."""

    proof: _Proof
    paths: PathChoice
    is_expected: bool

    @property
    def names(self) -> HostNames:
        return self.proof.names

    def locate(self, near: Sender, end: str) -> Sender:
        return self.proof.locate(end)

    def follow(self, sent: Sending) -> TraceGenerator[Leg]:
        return self.proof.follow(sent, self.paths, is_expected=self.is_expected or bool(sent.title))


class VerifyService:
    """A thread-safe service that checks whether the installed OpenFlow flows match a topology.

    Test packets are only simulated. The hosts may still send real packets for health checks.
    """

    def __init__(
        self,
        flows: FlowService,
        loop: LoopHandle,
        commands: Unixctl,
        peers: Peers | None = None,
        whole: Callable[[], Intent] = dict,
        protections: Callable[[], tuple[ProtectionView, ...]] = tuple,
        health: ReadHealth = lambda _: (),
    ) -> None:
        """Create the service behind the `verify` command.

        - `peers` sends requests to the daemons of remote hosts.
        - The callback `whole` returns all topologies of the cluster.
        - The callback `protections` reports on this host's safeguards, such as packet filters.

        The default callbacks return empty results.
        """
        self._flows = flows
        self._loop = loop
        self._commands = commands
        self._peers = peers
        self._read_all_topologies = whole
        self._protections = protections
        self._health = health

    def verify(self, request: VerifyRequest) -> Iterator[VerifyProgress]:
        """Verify a topology and yield progress reports. The last report contains the result.

        No work is done between two reports unless the caller asks for the next one. Raise NotFound for an
        unknown name, and Unreachable if the local switch or the database does not reply.
        """
        last_pass = wait_for_first_pass(self._loop)
        faults = SiteFaults(self._loop.host, self._health, self._peers)
        hosts = Hosts(
            self._flows.names(),
            last_pass.desired.cookies,
            self._commands,
            self._peers,
            self._read_all_topologies,
            faults,
            outcomes=last_pass.outcomes,
        )
        stored = hosts.topology(request.topology)
        expectations = Expectations(
            stored.topology, with_other_ways(list_traffic_classes(stored.topology), stored.topology)
        )
        sources = select_endpoints(expectations, request.source)
        targets = select_endpoints(expectations, request.to)
        matrix = Matrix(stored, expectations, sources, targets)
        matrix.reserve_tenant_pairs(count_tenant_pairs(expectations, sources, targets))
        for _ in at_intervals(matrix.fill()):
            yield VerifyProgress(done=0, total=0)
        sample = choose_sample(expectations, sources, targets, request.limit)
        switches = Switches(hosts, stored, self._commands)
        proof = _Proof(hosts, switches, stored, expectations, request.limit)
        with closing(proof):
            yield from proof.run(sample, sources, targets)
        site = site_protections(stored, self._loop.host, self._protections(), self._peers, switches.silent)
        # Treat each port mirror as a possible traffic leak, since flows cannot filter mirrored packets.
        exposed = sum(view.status == "open" for view in site.views) + len(proof.mirror_ports)
        blocked = proof.blocked.views()
        bridges = [*self._local_bridges(stored, switches), *hosts.remote_bridges]
        bridges.sort(key=lambda bridge: (bridge.host, bridge.name))
        unknowns = [unknown for bridge in bridges for unknown in find_unknowns(bridge)]
        unknowns += proof.unknowns.values()
        coverage = proof.view(sample)
        if coverage.unproven and not (coverage.traces or coverage.beyond or unknowns):
            remedy = "Start or connect the selected endpoints, and verify again."
            unknowns.append(
                UnknownView(kind="incomplete-trace", reason="no packet could be traced", remedy=remedy)
            )
        view = VerifyView(
            topology=stored.topology.name,
            generation=stored.generation,
            status=topology_view(stored, last_pass).status.value,
            traffic=matrix.traffic,
            groups=matrix.groups,
            cells=tuple(matrix.cells),
            differences=(
                *expectation_views(stored, expectations, sources, targets),
                *proof.differences,
            ),
            isolation=proof.isolation.views(exposed, unknowns[0].reason if unknowns else ""),
            proof=coverage,
            outside=tuple(outside_view(stored, way) for way in proof.outside),
            protections=site.summary,
            assumptions=(
                *assumptions(stored.topology, site.views),
                *site.unread,
                *controller_assumptions(hosts.controlled_bridges),
            ),
            unknowns=tuple(unknowns),
            assertions=stored_assertion_views(stored),
            blocked=blocked,
            other_faults=proof.blocked.other_faults(faults.of_topology(stored.topology.name)),
            mirror_ports=tuple(sorted(proof.mirror_ports)),
            unresolved=tuple(sorted(proof.unresolved)),
        )
        yield proof.progress().model_copy(update={"result": view})

    def _local_bridges(self, stored: Stored, switches: Switches) -> list[BridgeView]:
        """Return the topology's bridges on this host. A stopped switch is reported by the traces."""
        host = self._loop.host
        if host in switches.silent:
            return []
        views = ovs_bridge_views(self._loop, stored.topology.name)
        return [view.model_copy(update={"host": host}) for view in views]


def _count_error(counts: Counter[str], error: UserError) -> None:
    counts[error.message] += 1


class _Proof:
    """One run of the `verify` command.

    The run traces each test packet, and checks that the packet does not leak to another tenant. The
    `_verify_*` methods record their findings in the run, and return False for a difference.

    Each packet is first traced over one path, so that the limit goes to as many different packets as
    possible. Those that have further equal paths are then traced again over all of them.
    """

    def __init__(
        self, hosts: Hosts, switches: Switches, stored: Stored, expectations: Expectations, limit: int
    ) -> None:
        self._hosts = hosts
        self._switches = switches
        self._stored = stored
        self._expectations = expectations
        self._judge = Judge(switches.names, hosts.owners)
        self._mtus = network_mtus(stored.topology)
        routers = router_models(stored.topology)
        self._target_counts = Counter(entrance.entity for router in routers for entrance in router.entrances)
        self._senders: dict[str, Sender | UserError] = {}
        self._known_macs: dict[tuple[str, str], str] = {}
        self.names = switches.names
        self._unproven = Counter[str]()
        record_unproven = partial(_count_error, self._unproven)
        self._batches = Batches(switches.many, record_unproven, limit * TRACES_PER_PACKET)
        self._coverage = Coverage(switches.names, stored.topology.name)
        self._untraced = Counter[str]()
        """The number of checks of each kind that have not ended."""
        self._branching: list[_Check] = []
        """The checks that have passed on one path, but have further ones."""
        self._total = 0
        self._is_limited = False
        self._tested: set[SampledPacket] = set()
        self._proven = ProvenPorts(expectations)
        self._incomplete_count = 0
        self.outside: list[NatPath] = []
        self.differences: list[DifferenceView] = []
        self.isolation = Isolation(stored, expectations, self._judge)
        self.blocked = BlockedPairs()
        self.unresolved: set[str] = set()
        self.mirror_ports: set[str] = set()
        self.unknowns: dict[str, UnknownView] = {}

    def run(self, sample: Sample, sources: Sequence[str], targets: Sequence[str]) -> Iterator[VerifyProgress]:
        checks = self._list_checks(sample, sources, targets)
        self.isolation.begin(sources, targets)
        self._coverage.endpoints.update(sources, targets)
        self._untraced.update(check.kind for check in checks)
        self._total = len(checks)
        yield self.progress()
        single_paths = vary_single_paths(self.names.bridges)
        yield from self._run_round(map(self._trace_one_path, checks, single_paths, strict=False))
        self._total += len(self._branching)
        ended_before = self._batches.ended
        yield from self._run_round(map(self._trace_all_paths, self._branching))
        repeated = self._batches.ended - ended_before
        self._note_left_out(sample, partly_traced=len(self._branching) - repeated)
        self._total = self._batches.ended
        self.differences.sort(key=lambda difference: (difference.source, difference.to, difference.traffic))

    def close(self) -> None:
        """Drop the remaining checks, which refer to this object and would keep it in a reference cycle."""
        self._branching.clear()
        self._batches.abandon()

    def progress(self) -> VerifyProgress:
        return VerifyProgress(done=self._batches.ended, total=self._total, traces=self._batches.used)

    def _list_checks(self, sample: Sample, sources: Sequence[str], targets: Sequence[str]) -> list[_Check]:
        """Return the checks with their kinds evenly mixed, because the limit may cut off the last ones."""
        senders = [group[0].end for group in group_by_policy_and_bridge(self._expectations, sources)]
        nat_paths = self._select_nat_paths(sources, targets)
        by_kind = (
            [
                _Check(_PAIR, partial(self._check_pair, packet))
                for packet in self._proven.order(sample.questions)
            ],
            [_Check(_FLOOD, partial(self._check_flooding, end)) for end in senders],
            [_Check(_NAT_PATH, partial(self._check_nat_path, path)) for path in nat_paths],
        )
        placed = []
        for checks in by_kind:
            placed += [(number / len(checks), check) for number, check in enumerate(checks)]
        placed.sort(key=itemgetter(0))
        return [check for _, check in placed]

    def _run_round(self, traces: Iterable[TraceGenerator[None]]) -> Iterator[VerifyProgress]:
        for _ in at_intervals(self._batches.run(traces)):
            yield self.progress()

    def _trace_one_path(self, check: _Check, paths: PathChoice) -> TraceGenerator[None]:
        try:
            has_passed = yield from check.run(paths)
        except UserError:  # The check is reported as unproven instead.
            self._untraced[check.kind] -= 1
            raise
        self._untraced[check.kind] -= 1
        if has_passed and paths.has_skipped_paths:
            self._branching.append(check)

    def _trace_all_paths(self, check: _Check) -> TraceGenerator[None]:
        yield from check.run(PathChoice())

    def _note_left_out(self, sample: Sample, partly_traced: int) -> None:
        """Record what the limit has left out, unless the other packets of a sample stand for it."""
        untraced = +self._untraced
        if sample.is_thinned:
            untraced[_PAIR] += sample.of - len(sample.questions)
        parts = [counted(count, kind) for kind, count in untraced.items()]
        if partly_traced:
            parts.append(f"the further equal paths of {counted(partly_traced, 'traced packet')}")
        if parts:
            self._is_limited = True
            *others, last = parts
            listed = f"{', '.join(others)} and {last}" if others else last
            reason = f"the limit leaves out {listed}"
            remedy = "Raise --limit, or select fewer endpoints with --from and --to."
            self.unknowns[reason] = UnknownView(kind="limit", reason=reason, remedy=remedy)

    def _check_pair(self, sampled: SampledPacket, paths: PathChoice) -> TraceGenerator[bool]:
        alike = self._proven.find(sampled, paths)
        if alike is not None:
            paths.has_skipped_paths = alike.has_skipped_paths
            self._tested.add(sampled)
            return True
        trace = self._verify_packet(sampled, paths)
        if self._expectations.verdicts(sampled.source, sampled.to)[sampled.traffic].reaches:
            trace = self._noting_stopped_hosts((sampled.source, sampled.to), trace)
        try:
            has_passed = yield from self._counted(sampled.source, trace)
        except UserError:
            self._tested.discard(sampled)  # It may have passed on its first path.
            raise
        self._tested.add(sampled)
        if has_passed:
            self._proven.add(sampled, paths)
        return has_passed

    def _check_flooding(self, end: str, paths: PathChoice) -> TraceGenerator[bool]:
        # The flooded frames are not part of the sample, so they count as none of its questions.
        return self._counted(end, self._verify_flooding(end, paths), questions=0)

    def _check_nat_path(self, path: NatPath, paths: PathChoice) -> TraceGenerator[bool]:
        return self._noting_stopped_hosts(_pair_of(path), self._verify_nat_path(path, paths))

    def _select_nat_paths(self, sources: Sequence[str], targets: Sequence[str]) -> list[NatPath]:
        """Return the NAT paths to test for the given endpoints, at most `MAX_OUTSIDE_PATHS`."""
        everyone = len(self._expectations.endpoints)
        # If only one side is selected, the paths of the other endpoints were not asked for.
        senders = set(targets if len(sources) == everyone else sources)
        receivers = set(sources if len(targets) == everyone else targets)
        nat_paths = find_nat_paths(self._expectations, senders | receivers)
        self.outside = [path for path in nat_paths if path.end in (receivers if path.incoming else senders)]
        if len(self.outside) > MAX_OUTSIDE_PATHS:
            reason = (
                f"the verify command checks at most {MAX_OUTSIDE_PATHS} NAT paths, inbound and "
                "outbound together"
            )
            self._note_unknown(
                "limit",
                f"{reason}, but there are {len(self.outside)}",
                "Select fewer endpoints with --from and --to.",
            )
        return self.outside[:MAX_OUTSIDE_PATHS]

    def _verify_nat_path(self, path: NatPath, paths: PathChoice) -> TraceGenerator[bool]:
        """Trace a packet through NAT, and record any difference from the expected result.

        Raise UserError if the path is unpredictable because several hosts could act as the gateway.
        """
        topology = self._stored.topology
        fault = find_failed_check(path, topology, self._hosts.faults.of_topology(topology.name))
        if fault:
            self.blocked.add(fault, *_pair_of(path))
            return True
        endpoint = self._locate_endpoint(path.end)
        if path.router:
            outside_network = topology.routers[path.router].outside or ""
            uplinks = list(uplinks_of(topology, outside_network))
            receivers = {*uplinks, *list_outside_receivers(topology, outside_network)}
        else:
            outside_network = endpoint.network
            uplinks = external_bridges(topology.nodes, outside_network)
            receivers = set(uplinks)
        if path.incoming and len(uplinks) != 1:
            raise UserError(
                "several hosts share the physical LAN, so any of them might receive the packets for an "
                "external address of the router. The hosts choose the receiver at run time"
            )
        if path.incoming:
            ingress = replace(self._locate_uplink(uplinks[0]), arrival_network=outside_network)
            packet = incoming_packet(path, topology, uplinks[0], outside_network)
            receivers = {path.end, endpoint.via}
        else:
            ingress = endpoint
            packet = outgoing_packet(path, endpoint)
        carrier = _Carrier(self, paths, True)
        conversation = Conversation(carrier, Neighbours(carrier, self._known_macs))
        yield from conversation.resolve(ingress, *packet.addresses, None)
        to = endpoint if path.incoming else None
        goal = Destination(frozenset(receivers), end=True)
        request = yield from conversation.send(Sending(ingress, packet, _pair_of(path)[1], goal, endpoint=to))
        _reject_guarded_peer(path, request)
        if path.incoming and not request.arrives:
            _reject_moved_virtual_ip(endpoint, path.endpoint_address, request.walk)
        if request.arrives and not _is_translated_correctly(
            request.walk, path, is_shared_lan=len(uplinks) > 1
        ):
            self.differences.append(self._describe_nat_difference(path, request))
            return False
        # An endpoint that is the next hop has its own rules, and a shared LAN chooses a host at run time.
        is_predictable = request.end in uplinks and (len(uplinks) == 1 or bool(request.walk.translations))
        has_reply = path.has_reply and (path.incoming or is_predictable)
        if request.arrives and has_reply:
            yield from (
                conversation.reply_from(to, request) if to else conversation.reply_from_outside(request)
            )
        transcript = Transcript(
            ingress, request.sent.to, tuple(conversation.legs), "" if has_reply else _ONE_WAY
        )
        if fault := _find_fault(transcript):
            self.blocked.add(fault, *_pair_of(path))
        elif transcript.loss:
            self.differences.append(self._describe_nat_difference(path, transcript.loss))
            return False
        return True

    def _endpoint_mtu(self, endpoint: Sender) -> int:
        interface = endpoint.topology.interface(endpoint.end)
        return (interface.mtu if interface else None) or self._mtus[endpoint.network]

    def _outside_mtu(self, endpoint: Sender) -> int:
        router = find_router(endpoint.topology, endpoint.network)
        return self._mtus[(router.outside if router else None) or endpoint.network]

    def _noting_stopped_hosts(
        self, pair: tuple[str, str], trace: TraceGenerator[bool]
    ) -> TraceGenerator[bool]:
        """Run a trace between two endpoints, and report them as blocked if a host on the path is down."""
        try:
            return (yield from trace)
        except HostUnavailable as error:
            if error.fault is not None:
                self.blocked.add(error.fault, *pair)
            raise

    def _describe_nat_difference(self, path: NatPath, leg: Leg) -> DifferenceView:
        found = (
            "the traced packet does not reach its destination, or is not translated to the expected "
            "NAT address"
        )
        if leg.sent.title or leg.sent.answers:
            found = _describe_leg(leg, leg.switching.sentence)
        return DifferenceView(
            source="outside" if path.incoming else path.end,
            to=path.end if path.incoming else "outside",
            traffic=path.traffic.text,
            expected=True,
            reason=f"the outside address of the endpoint is {path.address}",
            line=outside_view(self._stored, path).line,
            shown_by="trace",
            found=found,
            decided=self._judge.hop(leg.walk.steps[-1]) if leg.walk.steps else None,
        )

    def view(self, sample: Sample) -> ProofView:
        lines = [f"{counted(count, 'packet')}: {reason}" for reason, count in sorted(self._unproven.items())]
        omitted = len(lines) - MAX_UNPROVEN_REASONS
        if omitted > 0:
            lines = [
                *lines[:MAX_UNPROVEN_REASONS],
                f"{omitted} more reasons are not shown; to see them, select fewer sources with --from",
            ]
        words = [sample.words] if sample.words else []
        if sample.words or self._is_limited:
            words.append(self._coverage.describe())
        return ProofView(
            asked=len(self._tested),
            of=sample.of,
            traces=self._batches.used,
            untraced_endpoints=tuple(sorted(self._coverage.endpoints)),
            untraced_links=tuple(sorted(self._coverage.links)),
            beyond=self._incomplete_count,
            sample="; ".join(words),
            unproven=tuple(lines),
        )

    def _note_unknown(self, kind: str, reason: str, remedy: str) -> None:
        """Record a reason why isolation is not proven. Further reasons beyond a limit would add nothing."""
        if len(self.unknowns) < MAX_UNPROVEN_REASONS:
            self.unknowns[reason] = UnknownView(kind=kind, reason=reason, remedy=remedy)

    def _counted(self, source: str, trace: TraceGenerator[bool], questions: int = 1) -> TraceGenerator[bool]:
        """Run a packet trace, and record a failure to trace the whole path.

        An incomplete trace cannot prove that the packet stays inside its tenant's networks. `questions` is
        the number of sampled packets that the trace stands for.
        """
        try:
            return (yield from trace)
        except HostUnavailable, TraceCutOff:
            self._incomplete_count += questions
            self.isolation.lose(source)
            raise

    def _locate_endpoint(self, end: str) -> Sender:
        """Return the bridge and the port of an endpoint.

        Raise HostUnavailable if the endpoint's host cannot be queried, and UserError if the endpoint is
        disconnected.
        """
        if end not in self._senders:
            try:
                names = self._switches.cross(resolve_end(self._stored.topology, end).node_name)
                found = self._hosts.require_attached(
                    find_sender(names, f"{self._stored.topology.name}/{end}")
                )
                self._senders[end] = enter_managed_bridge(names, found)
            except UserError as error:
                # A copy has no traceback, whose frames would form a reference cycle with this object.
                self._senders[end] = copy(error)
        sender = self._senders[end]
        if isinstance(sender, UserError):
            raise copy(sender)
        return sender

    def _verify_flooding(self, end: str, paths: PathChoice) -> TraceGenerator[bool]:
        """Trace the frames of an endpoint that a switch floods, so that a leak to another tenant shows."""
        source = self._locate_endpoint(end)
        host_error = None
        for packet in build_flooded_frames(source):
            try:
                yield from self._follow(Sending(source, packet, "", ANY_RECEIVER), paths)
            except (HostUnavailable, TraceCutOff) as error:
                host_error = error
        if host_error is not None:
            raise host_error
        return True

    def _verify_packet(self, sampled: SampledPacket, paths: PathChoice) -> TraceGenerator[bool]:
        """Trace a sampled packet, and record a difference from the expected verdict or a fault on its path.

        `traffic.way` is empty if the packet goes between the primary addresses of the two endpoints. A
        relayed packet leaves through one router, and the exit host passes it to another router.
        """
        source = self._locate_endpoint(sampled.source)
        to = self._locate_endpoint(sampled.to)
        if source.via == to.via and source.via in self.names.controlled:
            raise UserError(f"the controller of bridge {source.via} decides about these packets")
        if source.via and source.via == to.via:
            raise UserError(f"Linux bridge {source.via} forwards these packets without Open vSwitch")
        traffic = self._expectations.traffic[sampled.traffic]
        verdict = self._expectations.verdicts(sampled.source, sampled.to)[sampled.traffic]
        carrier = _Carrier(self, paths, verdict.reaches)
        if verdict.is_relayed:
            if not traffic.way:
                # Also try the direct path, so that a leak on it is recorded.
                packet = first_packet(traffic, source, to, to.mac)
                yield from self._converse(source, to, packet, _Carrier(self, paths, False), one_way=True)
            packet, way = self._build_predicted_packet(source, to, traffic)
            transcript = yield from self._trace_through_host(source, to, packet, carrier, way)
        elif traffic.way:
            packet, _ = self._build_predicted_packet(source, to, traffic)
            one_way = traffic.way is Addressing.OTHER_ADDRESS
            transcript = yield from self._converse(source, to, packet, carrier, one_way=one_way)
        else:
            one_way = is_apart(verdict) or not traffic.version
            for mac in macs(self._expectations, source, to, traffic, verdict):
                packet = first_packet(traffic, source, to, mac)
                transcript = yield from self._converse(source, to, packet, carrier, one_way=one_way)
                if transcript.loss is None:
                    break
        if verdict.reaches and (fault := _find_fault(transcript)):
            self.blocked.add(fault, sampled.source, sampled.to)
        elif (transcript.loss is None) != verdict.reaches:
            self.differences.append(
                self._describe_difference(sampled, transcript.loss or transcript.requests[-1])
            )
            return False
        return True

    def _build_predicted_packet(self, source: Sender, to: Sender, traffic: Traffic) -> tuple[SentPacket, Way]:
        """Return the packet that the model chose for a kind of traffic, and the way that it takes."""
        _, way, service = self._expectations.pair(source.end, to.end).predict(traffic)
        assert way is not None  # noqa: S101  # The sample omits the verdicts that have no packet.
        self._refuse_untraceable(way)
        return packet_on(way, service, source, to, traffic), way

    def _refuse_untraceable(self, way: Way) -> None:
        """Raise UserError if the path of a packet through NAT is chosen at run time."""
        if not way.targets or not way.is_certain:
            return
        if self._target_counts[way.entity] > 1:
            raise UserError("a port forward with several targets chooses the receiver of these packets")
        if len(uplinks_of(self._stored.topology, way.networks[0])) > 1:
            raise UserError(
                "several hosts share the physical LAN, so any of them might translate these packets"
            )

    def _trace_through_host(
        self, source: Sender, to: Sender, packet: SentPacket, carrier: _Carrier, way: Way
    ) -> TraceGenerator[Transcript]:
        """Trace a connection to the exit host, and again from there to the receiver."""
        topology = self._stored.topology
        exit_uplink, entry_uplink = (
            self._locate_uplink(uplinks_of(topology, name)[0]) for name in way.outer_networks
        )
        first = yield from self._converse(source, exit_uplink, packet, carrier)
        if first.loss is not None:
            return first
        second = yield from self._converse(entry_uplink, to, relayed_packet(packet, way, topology), carrier)
        return replace(second, legs=first.legs + second.legs)

    def locate(self, end: str) -> Sender:
        return (
            self._locate_endpoint(end) if self._stored.topology.interface(end) else self._locate_uplink(end)
        )

    def _locate_uplink(self, name: str) -> Sender:
        return find_entry(self._switches.cross(name), f"{self._stored.topology.name}/{name}")

    def _converse(
        self, source: Sender, to: Sender, packet: SentPacket, carrier: _Carrier, *, one_way: bool = False
    ) -> TraceGenerator[Transcript]:
        """Trace a packet and its reply. A packet that must not arrive is sent without asking for a MAC."""
        conversation = Conversation(carrier, Neighbours(carrier, self._known_macs))
        if carrier.is_expected and not one_way:
            yield from conversation.resolve(source, *packet.addresses, to)
        goal = Destination(frozenset({to.via or to.end}), end=True)
        request = yield from conversation.send(Sending(source, packet, to.end, goal, endpoint=to))
        if request.arrives and not one_way:
            reply = (
                conversation.reply_from(to, request)
                if to.is_endpoint
                else conversation.reply_from_outside(request)
            )
            yield from reply
        return Transcript(source, to.end, tuple(conversation.legs), _ONE_WAY if one_way else "")

    def follow(self, sent: Sending, paths: PathChoice, *, is_expected: bool) -> TraceGenerator[Leg]:
        """Return the worst of the equal paths of a packet, which must arrive if it `is_expected`."""
        walks = yield from self._follow(sent, paths)
        for walk in walks if not sent.title else ():
            self._coverage.note(sent.sender.end, sent.to, walk)
        legs = [self._judge_walk(sent, walk) for walk in walks]
        wrong = [leg for leg in legs if leg.arrives != is_expected]
        unexplained = [leg for leg in wrong if leg.switching.loss is None]
        lost = [leg for leg in legs if leg.switching.loss is not None]
        return (unexplained or wrong or lost or legs)[0]

    def _judge_walk(self, sent: Sending, walk: Walk) -> Leg:
        """Judge the flows alone, and only note the fault that would stop a packet."""
        source, packet, to = sent.sender, sent.packet, sent.endpoint
        decision = self._judge.judge(walk, packet, source, sent.to, sent.goal)
        if to is not None and decision.verdict == "elsewhere":
            _reject_moved_virtual_ip(to, packet.addresses[1], walk)
        if decision.verdict == "unknown" and (ends := sent.goal.wanted.intersection(walk.reached)):
            # Our flows have done their part, and a controller or a physical switch does the rest.
            decision = decision._replace(verdict="delivered", receivers=ends)
        size = 0
        if not sent.title:  # Check the path against the smaller of the two MTUs.
            size = min(
                self._endpoint_mtu(source), self._endpoint_mtu(to) if to else self._outside_mtu(source)
            )
        losses = Losses(self._hosts, source, walk, size, packet.ip_version)
        lost = [losses.before_end(end) for end in sorted(decision.receivers)] or [losses.at_held_link()]
        return Leg(sent, decision._replace(loss=lost[0] if all(lost) else None), walk)

    def _follow(self, sent: Sending, paths: PathChoice) -> TraceGenerator[list[Walk]]:
        """Trace a packet and all of its copies through the network, on the chosen equal paths.

        Raise HostUnavailable if a host cannot be queried, and TraceCutOff if the packet cannot be followed.
        """
        source, packet = sent.sender, sent.packet
        to = sent.endpoint.end if sent.endpoint else None
        request = sent.answers.walk if sent.answers else None
        host_errors: list[HostUnavailable] = []

        def cross(node: str) -> HostNames:
            try:
                return self._switches.cross(node)
            # Save the error for later, so that the remaining copies of the packet are still traced.
            except HostUnavailable as error:
                host_errors.append(error)
                return self.names

        zone_states = reply_states(request) if request else {}
        translations = request.translations if request else ()

        def create_walker(hashes: Hashes) -> Walker:
            return Walker(
                _empty_conntrack_dump,
                self.names,
                packet,
                zone_states,
                cross=None if sent.stays_on_host else cross,
                translations=translations,
                hashes=hashes,
                endpoints_only=True,
                datapath_ports=self._hosts.datapath_ports,
            )

        walks = yield from paths.trace(create_walker, source.bridge, source.port)
        for walk in walks:
            self.unresolved.update(walk.unresolved)
            self.mirror_ports.update(walk.mirror_ports.values())
            if source.is_endpoint and not sent.title:
                self.isolation.note(source.end, to, packet, walk)
        for walk in walks:
            if walk.unfollowed or walk.is_cut_off:
                cut_off = TraceCutOff(describe_unfollowed(walk)) if walk.unfollowed else TraceCutOff()
                self._note_unknown("incomplete-trace", cut_off.message, "List the flows: vswitchctl flows")
                raise cut_off
        # Ignore an unavailable host, such as a standby gateway, if NAT still delivered the packet.
        is_delivered_through_nat = all(walk.translations and walk.reached.keys() == {to} for walk in walks)
        if host_errors and not is_delivered_through_nat:
            raise host_errors[0]
        return walks

    def _describe_difference(self, sampled: SampledPacket, leg: Leg) -> DifferenceView:
        expectations = self._expectations
        source = expectations.endpoints[sampled.source]
        to = expectations.endpoints[sampled.to]
        verdict = expectations.verdicts(sampled.source, sampled.to)[sampled.traffic]
        foreign_step = self._find_foreign_step(leg)
        sentence = leg.switching.sentence
        decided = _deciding_step(leg) if foreign_step is None else foreign_step
        hop = None if decided is None else self._judge.hop(leg.walk.steps[decided])
        if foreign_step is not None and hop is not None:
            fate = "delivered" if leg.arrives else "dropped"
            sentence = (
                f"the packet is {fate} by a flow that vswitchctl did not install, in table {hop.table} "
                f"of bridge {hop.bridge}"
            )
        return DifferenceView(
            source=sampled.source,
            to=sampled.to,
            traffic=expectations.traffic[sampled.traffic].text,
            expected=verdict.reaches,
            reason=explain_verdict(verdict, source, to),
            line=line_of(self._stored, deciding_entity(verdict, source, to), verdict.rule),
            shown_by="trace",
            found=_describe_leg(leg, sentence),
            decided=hop,
        )

    def _find_foreign_step(self, leg: Leg) -> int | None:
        """Return the first trace step that matched a flow not installed by vswitchctl, or None."""
        walk = leg.walk
        ends = [*walk.reached.values(), *walk.ends] if leg.arrives else walk.ends
        for end in ends:
            for number in walk.way_to(end):
                if walk.steps[number].priority is not None and self._judge.owner(walk.steps[number]) is None:
                    return number
        return None


def _find_fault(transcript: Transcript) -> HealthView | None:
    """Return the fault that stops a conversation, unless the flows alone lose one of its packets."""
    legs = [transcript.loss] if transcript.loss else [*transcript.requests, *transcript.replies]
    return next((leg.switching.loss.fault for leg in legs if leg.switching.loss), None)


def _describe_leg(leg: Leg, sentence: str) -> str:
    if leg.sent.title:
        return f"{leg.sent.title} is lost: {sentence}"
    return f"the reply does not come back: {sentence}" if leg.sent.answers else sentence


def _deciding_step(leg: Leg) -> int | None:
    """Return the deciding step of a trace, or else its last step, unless a mirror port dropped the packet."""
    if leg.switching.decided is not None:
        return leg.switching.decided
    is_dropped_by_mirror = not leg.arrives and leg.walk.mirror_ports
    if is_dropped_by_mirror or not leg.walk.steps:
        return None
    return len(leg.walk.steps) - 1


def _is_translated_correctly(walk: Walk, path: NatPath, *, is_shared_lan: bool) -> bool:
    """Check that an outbound IPv4 packet was translated to one of the addresses of a NAT path.

    Raise UserError if the translation happens beyond the trace.
    """
    if path.incoming or path.traffic.version != 4 or not path.router:
        return True
    if not walk.translations and is_shared_lan:
        raise UserError("another host on the physical LAN translates the source address of these packets")
    translated = (translation.after for translation in walk.translations)
    addresses = [int(IPv4Address(address)) for address, _port in translated]
    return any(address in path.addresses for address in addresses)


def _reject_guarded_peer(path: NatPath, request: Leg) -> None:
    """Raise UserError if a packet is for an address that only the exit host knows to be its own."""
    decided = request.switching.decided
    step = None if request.arrives or decided is None else request.walk.steps[decided]
    if step and step.table == EXIT_GUARD.id and step.priority in (GuardRule.OWN, GuardRule.PEER):
        raise UserError(
            f"the tested address {path.peer} belongs to a host, so the exit host does not forward it"
        )


def _pair_of(path: NatPath) -> tuple[str, str]:
    return ("outside", path.end) if path.incoming else (path.end, "outside")


def _reject_moved_virtual_ip(to: Sender, address: str, walk: Walk) -> None:
    """Raise UserError if the target's virtual IP has moved to a different endpoint.

    The test packet then arrives at that other endpoint, so the target cannot be tested.
    """
    holders = possible_holders(to.topology, to.network, address) if address else ()
    moved = walk.reached.keys() & set(holders)
    if moved:
        raise UserError(
            f"address {address} of endpoint {to.end} is a virtual IP, and a different endpoint "
            f"({min(moved)}) currently holds it"
        )


def _empty_conntrack_dump(*_: str) -> str:
    """Return an empty conntrack table, so that a trace treats each packet as a new connection."""
    return ""
