"""Run the checks of a host, with or without its daemon, and convert the faults to the results of `doctor`."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial

from vswitchctl.diagnostics.doctor.checks import HOST_CHECKS
from vswitchctl.diagnostics.doctor.collect import read_daemon_facts, read_standalone_facts
from vswitchctl.diagnostics.doctor.stopped_loop import StoppedLoop
from vswitchctl.diagnostics.health.assemble import create_health_checks
from vswitchctl.diagnostics.health.check import Needs
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.errors import RetryableError, Unreachable
from vswitchctl.model.faults import Fault
from vswitchctl.model.health_parts import PARTS, PartKind
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import Health, is_switch_stopped, switch_cause
from vswitchctl.model.views.verify import ProtectionView
from vswitchctl.settings import Settings


@dataclass(frozen=True)
class Doctor:
    """Answers `vswitchctl doctor` inside the daemon. The class is thread-safe."""

    sources: HealthSources
    monitor: HealthMonitor
    read_protections: Callable[..., Sequence[ProtectionView]]

    def diagnose(
        self, parts: Sequence[Fault], detections: Iterable[Detection], *, only_errors: bool = False
    ) -> tuple[FindingView, ...]:
        """Check the configuration of this host, and report its faults together with the faulty `parts`.

        With `only_errors`, run only the continuous checks. Their warnings may then be wrong.
        """
        switch_parts = (part.as_health() for part in parts if part.kind == "switch")
        available = Needs.DAEMON if is_switch_stopped(switch_parts) else Needs.SWITCH
        if available is Needs.SWITCH and self._loop_hangs():
            available = Needs.DAEMON
            with closing(StoppedLoop(self.sources.settings())) as loop:
                facts = read_standalone_facts(loop, only_errors=only_errors)
        else:
            read_protections: Callable[[], Sequence[ProtectionView]] = tuple
            if available is Needs.SWITCH:
                read_protections = partial(self.read_protections, only_errors=only_errors)
            facts = read_daemon_facts(
                self.sources, read_protections, self._vswitchd_error(parts), only_errors
            )
        faults = list(self.monitor.inspect(facts, available))
        if available is Needs.SWITCH:
            with suppress(RetryableError):  # The other faults already describe the underlying problem.
                for detection in detections:
                    faults += detection.faults(tuple(faults))
        return *_describe_parts(parts), *_describe_consequences(faults, parts)

    def _vswitchd_error(self, parts: Iterable[Fault]) -> str:
        stopped = switch_cause(self.sources.loop.host), Health.DOWN
        return next((part.reason for part in parts if (part.cause, part.severity) == stopped), "")

    def _loop_hangs(self) -> bool:
        try:
            with self.sources.loop.paused():  # Wait for the running reconcile pass to finish or time out.
                return False
        except Unreachable:
            return True


def diagnose_without_daemon(settings: Settings, daemon: str) -> tuple[FindingView, ...]:
    """Run the checks that need no daemon. `daemon` is the error with which the daemon was not reached."""
    with closing(StoppedLoop(settings)) as loop:
        facts = read_standalone_facts(loop, daemon)
        loop.reconstruct_pass(facts)
        monitor, _ = create_health_checks(loop.as_sources(), tuple, HOST_CHECKS, Needs.HOST)
        faults = monitor.inspect(facts, Needs.HOST)
        return *(fault.as_finding() for fault in faults), *_describe_parts(monitor.faults())


def _describe_consequences(faults: Iterable[Fault], parts: Iterable[Fault]) -> Iterator[FindingView]:
    """Give each fault the cause of the faulty part that explains it, so that `status` counts it only once."""
    causes = {part.cause for part in parts}
    for fault in faults:
        cause = next((cause for cause in fault.explained_by if cause in causes), fault.cause)
        yield fault._replace(cause=cause).as_finding()


def _describe_parts(parts: Iterable[Fault]) -> Iterator[FindingView]:
    """Yield a result for each faulty part, and a single 'ok' result for each kind of part without faults."""
    parts_by_kind: dict[PartKind, list[Fault]] = defaultdict(list)
    for part in parts:
        if part.check:
            yield part.as_finding()
        else:
            parts_by_kind[part.kind].append(part)
    for kind, labels in PARTS.items():
        if labels.doctor is None or not parts_by_kind[kind]:
            continue
        area, check = labels.doctor
        faults = [part for part in parts_by_kind[kind] if part.is_present]
        for fault in faults or [Fault(Health.OK, _count_states(parts_by_kind[kind]))]:
            yield fault._replace(area=area, check=check).as_finding()


def _count_states(parts: list[Fault]) -> str:
    """Count the parts in each state, and return a text such as '3 working, 1 inactive'."""
    words = {Health.OK: "working", Health.INACTIVE: "inactive", Health.UNCHECKED: "unchecked"}
    counts = {word: sum(part.severity is health for part in parts) for health, word in words.items()}
    return ", ".join(f"{count} {word}" for word, count in counts.items() if count)
