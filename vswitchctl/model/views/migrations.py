"""API views of a live migration: its steps, phases, outcome and downtime."""

import re
from collections.abc import Mapping
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

from pydantic import Field

from vswitchctl.model.entity_id import Section
from vswitchctl.model.views.common import TenantId, View

_UUID = re.compile(r"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}", re.IGNORECASE)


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
        member._value_ = text
        member.phase = phase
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

    All times use the destination host's clock. The source host's times are converted to that clock, using the
    moment at which the VM switched hosts as a common reference.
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
    """The source host's report on a completed or aborted live migration.

    All times are in milliseconds, measured with the source host's clock.
    - `time` is the Unix timestamp of the report.
    - `handover` is the ID of the switch-over to the destination host.
    - `still` is how long the VM was paused before the switch-over.
    - `cleared` is the time from the switch-over until the source host finished cleaning up.
    - `paused` is the VM's total downtime, or 0 if libvirt did not measure it.

    If a user aborted the migration, `handover` is the migration's ID, and all durations are 0.
    """

    time: int
    handover: str
    still: int
    cleared: int
    paused: int


class MigrationView(View):
    """The record of one live migration, as seen by the destination host.

    A migration is recorded even if another tool, such as virsh, started it.
    """

    owner = "{entity}"

    began: datetime
    id: str
    topology: str
    entity: str = Field(description="The migrated node, such as 'nodes/db1'.")
    tenant: str = Field(
        "", description="The tenant that owned the node when it migrated. Empty in records of release 0.8.0."
    )
    tenant_id: TenantId = ""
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
        """Return the milliseconds from the start of the migration to the completion of `step`, or None."""
        return next((completed.at_ms for completed in self.steps if completed.step is step), None)

    @property
    def vm_name(self) -> str:
        """Return the libvirt name of the VM, or its node name if only a UUID was recorded."""
        return Section.NODES.name_of(self.entity) if _UUID.fullmatch(self.domain) else self.domain

    @property
    def open(self) -> bool:
        return self.outcome is Outcome.UNDER_WAY

    @property
    def took_ms(self) -> int:
        """Return the duration of the migration in milliseconds.

        The duration ends when the VM runs on the destination host. For an incomplete migration, it ends at
        the last completed step.
        """
        running = self.at(Step.RUNNING)
        return max((step.at_ms for step in self.steps), default=0) if running is None else running

    def phases(self) -> Mapping[Phase, int]:
        """Return the duration of each migration phase in milliseconds.

        Each phase begins when the previous phase ends. The `prepare` phase lasts until the VM switches to the
        destination host.
        """
        end_times = {step.phase: step.at_ms for step in sorted(self.steps, key=lambda step: step.at_ms)}
        end_times[Phase.PREPARE] = self.at(Step.HANDED_OVER) or end_times.get(Phase.PREPARE, 0)
        durations = {}
        previous_end = 0
        for phase in Phase:
            if phase in end_times:
                durations[phase] = max(0, end_times[phase] - previous_end)
                previous_end = max(previous_end, end_times[phase])
        return durations

    def told(self, source: Departure) -> MigrationView:
        """Return a copy of this migration record, updated with the details that the source host sent."""
        if source.handover == self.id:  # An aborted migration has no handover, so it is reported by its ID.
            aborted = f"a user aborted the migration before the switch-over from host {self.from_host}"
            return self.model_copy(update={"reason": aborted} if self.outcome is Outcome.FAILED else {})
        handover_ms = self.at(Step.HANDED_OVER) or 0
        # Clamp the time to 0, because the VM may have been paused before this migration record began.
        paused_at_ms = max(0, handover_ms - source.still)
        times = {Step.STOOD_STILL: paused_at_ms, Step.SOURCE_CLEARED: handover_ms + source.cleared}
        source_steps = (
            StepView(phase=step.phase, step=step, at_ms=ms, clock=self.from_host)
            for step, ms in times.items()
        )
        steps = sorted(
            (*self.steps, *source_steps),
            key=lambda completed: (completed.at_ms, tuple(Step).index(completed.step)),
        )
        return self.model_copy(update={"steps": tuple(steps), "paused_ms": source.paused or None})
