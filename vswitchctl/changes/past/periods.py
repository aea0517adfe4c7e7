"""Divide the history of a topology into the periods in which some traffic had the same result."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from vswitchctl.changes.past.deciding_changes import DecidingChanges
from vswitchctl.changes.past.ends import Traffic
from vswitchctl.changes.past.evaluation import Evaluation, Evaluator
from vswitchctl.intent.topologies.past import Past, Version
from vswitchctl.model.views.history import Horizon, TrafficPeriod, Turn
from vswitchctl.model.views.plan import DeclaredChange
from vswitchctl.reachability.work import TooMuchWork

MAX_CHANGES = 20
"""A reply lists at most this many changes of one generation."""

UPGRADE = "the upgrade to release 0.13.0, whose routers reach the machines that the file does not declare"


@dataclass
class Period:
    """Consecutive generations with one result. `before` precedes them, unless it is not known."""

    first: Evaluation
    last: Evaluation
    before: Evaluation | None = None


def _split_at_upgrade(versions: Iterable[Version]) -> Iterator[Version]:
    """Yield a generation twice if it was in force both after and before the upgrade to 0.13.0."""
    for version in versions:
        if version.era == "upgraded" and version.topology is not None:
            yield version._replace(entry=replace(version.entry, time=None, by="", summary=UPGRADE))
            yield version._replace(era="earlier")
        else:
            yield version


class Periods:
    """The search of one request."""

    def __init__(self, past: Past, traffic: Traffic) -> None:
        self.evaluator = Evaluator(traffic, past.present)
        self._deciding = DecidingChanges(self.evaluator)
        self._oldest: Evaluation | None = None
        self._has_address = "address" in (traffic.sender.end.kind, traffic.receiver.end.kind)
        self._has_joined_vms = False
        self._is_complete = True

    def walk_back(self, versions: Iterable[Version]) -> Iterator[Period]:
        """Yield the periods of some generations, both newest first. The work limit ends the walk."""
        period: Period | None = None
        for evaluation in self.evaluate_each(versions):
            if period is None:
                period = Period(first=evaluation, last=evaluation)
            elif period.first.result == evaluation.result:
                period.first = evaluation
            else:
                period.before = evaluation
                yield period
                period = Period(first=evaluation, last=evaluation)
        if period is not None:
            yield period

    def evaluate_each(self, versions: Iterable[Version]) -> Iterator[Evaluation]:
        try:
            for version in _split_at_upgrade(versions):
                evaluation = self.evaluator.evaluate(version)
                self._oldest = evaluation
                self._has_joined_vms |= self._may_involve_joined_vms(evaluation)
                yield evaluation
        except TooMuchWork:
            self._is_complete = False

    def _may_involve_joined_vms(self, evaluation: Evaluation) -> bool:
        if evaluation.reduced is None:
            return False
        # An address may have led to a VM that has left, or that has another address now.
        networks = evaluation.reduced.topology.networks.values()
        may_be_gone = self._has_address and any(network.libvirt for network in networks)
        return may_be_gone or bool(evaluation.reduced.nics)

    def horizon(self) -> Horizon:
        """Say how far back the search has looked so far."""
        entry = self._oldest.version.entry if self._oldest else None
        return Horizon(
            generation=entry.number if entry else 0,
            time=entry.time if entry else None,
            complete=self._is_complete,
            joined_vms=self._has_joined_vms,
        )

    def describe_turn(self, before: Evaluation | None, after: Evaluation) -> Turn:
        changes: tuple[DeclaredChange, ...] = ()
        if before is not None:
            with suppress(TooMuchWork):  # The summary of the generation then stands for its changes.
                changes = self._deciding.find(before, after)
        entry = after.version.entry
        return Turn(
            generation=entry.number,
            time=entry.time,
            kind=entry.kind,
            by=entry.by,
            summary=entry.summary,
            changes=changes[:MAX_CHANGES],
            more=max(0, len(changes) - MAX_CHANGES),
        )

    def describe(self, period: Period) -> TrafficPeriod:
        last = period.last
        return TrafficPeriod(
            verdict=last.result.verdict,
            scope=last.result.scope,
            reason=last.answer.cause.text,
            line=last.answer.cause.line(last.version.sources),
            begins=self.describe_turn(period.before, period.first),
            last_generation=last.version.entry.number,
        )
