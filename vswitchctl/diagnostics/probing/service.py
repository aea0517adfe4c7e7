"""Choose the packets that a probe needs, trace each, and have the hosts of its two ends send and watch it."""

import secrets
import time
from functools import partial
from typing import Final

from pydantic import ValidationError

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.diagnostics.probing.local_host import LocalProbes, limit_duration
from vswitchctl.diagnostics.probing.plan import IS_LOST, ProbeFaults, check_request, find_obstacle, make_plan
from vswitchctl.diagnostics.probing.verdict import (
    Attempt,
    describe_attempt,
    judge,
    judge_size,
    name_closed_host_port,
)
from vswitchctl.diagnostics.tracing.outside_source import trace_any_source
from vswitchctl.diagnostics.tracing.trace import Traced, TraceService
from vswitchctl.diagnostics.verification.ping_pairs import ChosenPair
from vswitchctl.errors import Forbidden, NotFound, Unreachable, UserError, VswitchctlError
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.reports.migration_grants import GRANT_HEADER, GrantedRequest
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.ping import INTERVAL, PingResult
from vswitchctl.model.views.probe import PortReport, ProbePlan, ProbeResult, ProbeStep
from vswitchctl.model.views.trace import TraceRequest, TraceView

_SOURCE_PORTS: Final = range(10000, 32768)
"""Linux gives its clients higher ports (net.ipv4.ip_local_port_range), so a collision is rare."""

_TOKENS: Final = range(1, 0xFFFFFFFF)
_PATH: Final = "/api/v1/probes:step"


class ProbeService:
    def __init__(
        self, traces: TraceService, health: HealthMonitor, local: LocalProbes, store: Database, peers: Peers
    ) -> None:
        self.local = local
        self._traces = traces
        self._health = health
        self._store = store
        self._peers = peers

    def probe(self, request: TraceRequest) -> tuple[TraceView, ProbeResult]:
        """Trace a packet, and send it unless the trace shows that it is lost or would do harm."""
        check_request(request)
        faults = ProbeFaults(self._health, self._peers)
        traced = self._trace(request, faults)
        if obstacle := find_obstacle(traced):
            sentence = f"the packet was not sent, because {obstacle}"
            return traced.view, ProbeResult(outcome="not-sent", sentence=sentence)
        attempts = [self._attempt(make_plan(traced))]
        # A router may lose the first packet while it resolves a hop, or its port may belong to a connection.
        again = None if attempts[0].near.answer else self._trace(request, faults)
        if again and not find_obstacle(again):
            traced = again
            attempts.append(self._attempt(make_plan(traced)).following(attempts[0]))
        last = attempts[-1]
        result = _add_health(self._conclude(request, attempts, faults), last, faults)
        result = name_closed_host_port(result, last, traced.transcript.source.topology)
        return traced.view, result.model_copy(update={"observations": tuple(map(describe_attempt, attempts))})

    def _trace(self, request: TraceRequest, faults: ProbeFaults) -> Traced:
        if request.protocol == "tcp":  # The trace needs the port, which selects the target of a forward.
            request = request.model_copy(update={"source_port": secrets.choice(_SOURCE_PORTS)})
        trace = partial(self._traces.trace, faults=faults)
        return trace_any_source(request, trace, self._traces.read_all_topologies, self._peers.host)

    def _conclude(self, request: TraceRequest, attempts: list[Attempt], faults: ProbeFaults) -> ProbeResult:
        """Judge the last attempt, and append the echo requests that narrow its result down."""
        last = attempts[-1]
        result = judge(last)
        needs_size = request.size and result.outcome in ("answered", "refused")
        is_silent = last.far.first("probe") and not last.near.answer
        echo = last if request.protocol == "icmp" else None
        needs_echo = echo is None and (needs_size or is_silent)
        if needs_echo and (plan := self._plan_echo(request, last.plan, faults)):
            echo = self._attempt(plan.model_copy(update={"seconds": plan.seconds / 2}) if is_silent else plan)
            attempts.append(echo)
            result = judge(last, echo)
        if not needs_size:
            return result
        if echo is None or not echo.near.first("echo-reply"):
            sentence = f"--size was not tested, because even a small echo request fails; {result.sentence}"
            return result.model_copy(update={"outcome": "unknown", "sentence": sentence})
        large = echo.plan.model_copy(update={"size": request.size})
        attempts.append(self._attempt(large))
        if not attempts[-1].near.answer:
            attempts.append(self._attempt(large))
        return judge_size(result, attempts[-1])

    def _plan_echo(self, request: TraceRequest, syn: ProbePlan, faults: ProbeFaults) -> ProbePlan | None:
        """Plan an echo request, unless it must not be sent or would not reach the same port as the SYN."""
        addressing = request.model_dump(include={"source", "to", "version", "packet"})
        try:
            traced = self._trace(TraceRequest(**addressing), faults)
        except UserError:  # The result of the SYN stands without the echo request.
            return None
        plan = None if find_obstacle(traced) else make_plan(traced)
        return plan if plan and (plan.near, plan.far) == (syn.near, syn.far) else None

    def ping(self, topology: str, pair: ChosenPair, count: int, timeout: float) -> PingResult:
        """Ping from the port of an endpoint on this host, until the first reply and then `count` times."""
        faults = ProbeFaults(self._health, self._peers)
        traced = self._trace(TraceRequest(source=f"{topology}/{pair.source}", to=pair.address), faults)
        obstacle = find_obstacle(traced)
        if obstacle == IS_LOST:
            return pair.unreachable(f"not sent: {traced.view.sentence}")
        if obstacle:
            return pair.unknown(obstacle)
        plan = make_plan(traced)

        def send_one() -> float | None:
            report = self.local.run(ProbeStep(action="send", plan=plan, token=secrets.choice(_TOKENS)))
            return report.round_trip_ms if report.first("echo-reply") else None

        deadline = time.monotonic() + timeout
        while (first := send_one()) is None:
            if time.monotonic() >= deadline:
                finding = faults.describe(topology, plan.far, recent=True) if plan.far else ""
                return pair.unreachable(f"no reply within {timeout:.3g} s{finding}")
            time.sleep(INTERVAL)
        if finding := faults.describe(topology, plan.near, recent=False):
            return pair.unknown(f"a reply reaches the port of {pair.source}{finding}")
        times = tuple(send_one() for _ in range(count))
        status = "loss" if None in times else "ok"
        update = {"status": status, "first_reply_ms": first, "round_trips_ms": times}
        return pair.unknown("").model_copy(update=update)

    def _attempt(self, plan: ProbePlan) -> Attempt:
        """Send one packet. If its last port cannot be watched, the report of that port says why."""
        step = ProbeStep(action="send", plan=plan, token=secrets.choice(_TOKENS))
        far_host = plan.far.host if plan.far else ""

        def at_far_end(action: str) -> PortReport:
            try:
                return self._run(far_host, step.model_copy(update={"action": action}))
            except VswitchctlError as error:
                return PortReport(gap=str(error))

        started = at_far_end("watch")
        try:
            near = self._run(plan.near.host, step)
        finally:
            far = started if started.gap else at_far_end("collect")
        return Attempt(plan, near, far)

    def _run(self, host: str, step: ProbeStep) -> PortReport:
        if host in ("", self._peers.host):
            return self.local.run(step)
        content = step.model_dump_json().encode()
        try:
            with self._store.grant(GrantedRequest(self._peers.host, host, "POST", _PATH)) as secret:
                headers = {"content-type": "application/json", GRANT_HEADER: secret}
                request = PeerRequest(_PATH, (), "POST", headers, content, seconds=limit_duration(step.plan))
                reply = self._peers.ask(host, request)
            return PortReport.model_validate_json(b"".join(reply.lines()))
        except Forbidden as error:
            message = f"only a member of the database cluster may use host '{host}' for a probe"
            raise Forbidden(message, "run the command on a member") from error
        except (NotFound, ValidationError) as error:
            message = f"host '{host}' did not understand its part of the probe"
            raise Unreachable(message, "check that it runs this release") from error


def _add_health(result: ProbeResult, attempt: Attempt, faults: ProbeFaults) -> ProbeResult:
    """Add what the health check says of an end that has not shown that it works."""
    plan, near, _ = attempt
    side = plan.near if near.answer else plan.far
    if side is None or near.first("reset", "refusal", "error"):
        return result
    # Silence outlasts the check that the first trace has started or joined, so `recent` gives its result.
    finding = faults.describe(plan.topology, side, recent=not near.answer)
    if finding and result.outcome == "answered":  # The finding is about the source.
        sentence = f"{finding.removeprefix('; ')}; {result.sentence}"
        return result.model_copy(update={"outcome": "unknown", "sentence": sentence})
    return result.model_copy(update={"sentence": result.sentence + finding})
