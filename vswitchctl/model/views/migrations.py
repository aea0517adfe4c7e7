"""The record of a live migration: steps, phases, outcome, downtime. Frozen pydantic models, no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

from pydantic import Field

from vswitchctl.model.views.common import View


class Phase(StrEnum):
    PREPARE = "prepare"
    SWITCH = "switch"
    ACTIVATE = "activate"
    FINISH = "finish"


class Step(StrEnum):
    """A step of a live migration. The values are listed in the order in which the steps happen."""

    phase: Phase

    def __new__(cls, text: str, phase: Phase) -> Step:
        member = str.__new__(cls, text)
        member._value_, member.phase = text, phase
        return member

    COMING = "coming", Phase.PREPARE
    PORT_MADE = "port-made", Phase.PREPARE
    CONNECTIONS_COPIED = "connections-copied", Phase.PREPARE
    STOOD_STILL = "stood-still", Phase.SWITCH
    HANDED_OVER = "handed-over", Phase.SWITCH
    ANNOUNCED = "announced", Phase.SWITCH
    DIFFERENCE_TAKEN = "difference-taken", Phase.SWITCH
    RUNNING = "running", Phase.ACTIVATE
    SOURCE_CLEARED = "source-cleared", Phase.FINISH
    CONNECTIONS_RENEWED = "connections-renewed", Phase.FINISH


class Outcome(StrEnum):
    UNDER_WAY = "under-way"
    FINISHED = "finished"
    ROLLED_BACK = "rolled-back"
    FAILED = "failed"


class StepView(View):
    """A completed step of a live migration.

    The destination host measures the times with its own clock. If the source host reports a step, the source
    host measures the time relative to the switch-over, which both hosts observe.
    """

    phase: Phase
    step: Step
    at_ms: int = Field(
        description=(
            "The time at which the migration step was completed, in milliseconds since the start of "
            "the migration."
        )
    )
    took_ms: int | None = Field(
        None,
        description=(
            "The duration of the migration step in milliseconds. Null if the duration was not measured."
        ),
    )
    clock: str = Field(description="The host that recorded the time of this migration step.")


class Departure(NamedTuple):
    """The source host's report of a live migration, in ms by its own clock; or that a person aborted it.

    time: since the epoch. handover: names the moment of the switch-over; of an aborted migration its id, and
    the rest is 0. still: how long the guest had been paused by then. cleared: how long after it nothing of
    the guest was left. paused: the whole downtime, as libvirt measured it; 0 where that does not say.
    """

    time: int
    handover: str
    still: int
    cleared: int
    paused: int


class MigrationView(View):
    """The network side of a live migration, as reported by the destination host.

    Migrations that other tools started are also recorded.
    """

    owner = "{entity}"

    began: datetime
    id: str
    topology: str
    entity: str = Field(description="The migrated node, such as 'nodes/db1'.")
    domain: str = Field(
        description="The name of the VM's libvirt domain, or the name of the migrated namespace."
    )
    from_host: str
    to_host: str
    outcome: Outcome = Outcome.UNDER_WAY
    reason: str = Field("", description="The reason why the migration failed or was rolled back.")
    steps: tuple[StepView, ...] = ()
    connections: int = Field(
        0, description="The number of connections that were transferred to the destination host."
    )
    left: Mapping[str, int] = Field(
        default_factory=dict,
        description="The number of connections that were not transferred, grouped by reason.",
    )
    macs: int = Field(
        0,
        description=(
            "The number of additional MAC addresses that the destination host announced after the "
            "migration. The source host had learned these addresses on the ports of the VM or "
            "namespace."
        ),
    )
    flows: int = Field(
        0,
        description=(
            "The number of flows for the ports of the migrated VM or namespace on the destination host."
        ),
    )
    paused_ms: int | None = Field(
        None,
        description="The downtime of the VM in milliseconds. Null if libvirt did not measure the downtime.",
    )
    handover: str = Field(
        "", description="An identifier of the switch-over from the source host to the destination host."
    )

    def at(self, step: Step) -> int | None:
        """When a step was completed, in ms since the beginning."""
        return next((one.at_ms for one in self.steps if one.step is step), None)

    @property
    def open(self) -> bool:
        return self.outcome is Outcome.UNDER_WAY

    @property
    def took_ms(self) -> int:
        """Duration until the guest ran on the destination host; else until the last step."""
        running = self.at(Step.RUNNING)
        return max((one.at_ms for one in self.steps), default=0) if running is None else running

    def phases(self) -> Mapping[Phase, int]:
        """Duration of each phase in ms: since the end of the one before it.

        That of the second counts since the switch-over.
        """
        ends = {one.phase: one.at_ms for one in sorted(self.steps, key=lambda one: one.at_ms)}
        ends[Phase.PREPARE] = self.at(Step.HANDED_OVER) or ends.get(Phase.PREPARE, 0)
        found, before = {}, 0
        for phase in Phase:
            if phase in ends:
                found[phase] = max(0, ends[phase] - before)
                before = max(before, ends[phase])
        return found

    def told(self, source: Departure) -> MigrationView:
        """The record with the source host's report merged in."""
        if source.handover == self.id:
            aborted = f"a user aborted the migration before the switch-over from host {self.from_host}"
            return self.model_copy(update={"reason": aborted} if self.outcome is Outcome.FAILED else {})
        handed = self.at(Step.HANDED_OVER) or 0
        # It may have stood still before this host knew of it.
        stood_still = max(0, handed - source.still)
        times = {Step.STOOD_STILL: stood_still, Step.SOURCE_CLEARED: handed + source.cleared}
        more = (
            StepView(phase=step.phase, step=step, at_ms=ms, clock=self.from_host)
            for step, ms in times.items()
        )
        steps = sorted((*self.steps, *more), key=lambda one: (one.at_ms, tuple(Step).index(one.step)))
        return self.model_copy(update={"steps": tuple(steps), "paused_ms": source.paused or None})
