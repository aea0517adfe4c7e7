"""Record the steps and the outcome of a live migration on the destination host.

Progress is inferred from the VM's current state, so recording can continue after a daemon restart.
"""

from collections.abc import Iterator, Mapping

from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.migrations import MigrationView, Outcome, Phase, Step, StepView
from vswitchctl.runtime.plurals import counted
from vswitchctl.vms.migration.state_machine import Guest, GuestState

PHASE_EVENT_KINDS: Mapping[Phase, EventKind] = {
    Phase.PREPARE: EventKind.MIGRATION_PREPARE,
    Phase.SWITCH: EventKind.MIGRATION_SWITCH,
    Phase.ACTIVATE: EventKind.MIGRATION_ACTIVATE,
    Phase.FINISH: EventKind.MIGRATION_FINISH,
}

STEP_MESSAGES: Mapping[Step, str] = {
    Step.COMING: "the migration from host {0.from_host} has started",
    Step.PORT_MADE: "the port and its flows are ready on this host",
    Step.CONNECTIONS_COPIED: "this host copied the conntrack state of {connections} from the source host",
    Step.HANDED_OVER: "host {0.from_host} handed the VM or namespace over to this host",
    Step.DIFFERENCE_TAKEN: (
        "this host has received the final conntrack state, which was saved when the VM was paused. The "
        "state contains {connections}"
    ),
    Step.RUNNING: "the VM or namespace is running on this host",
    Step.ANNOUNCED: (
        "this host announced the new location of the VM or namespace. This host also announced {macs} "
        "that the switch had learned on the port of that VM or namespace"
    ),
    Step.CONNECTIONS_RENEWED: (
        "this host refreshed the conntrack entries that were copied from the source host"
    ),
}


def is_migrating_to(guest: Guest, host: str) -> bool:
    """Return whether a VM or namespace is migrating to `host`."""
    has_reported_arrival = any(arrival.host == host for arrival in guest.arrivals)
    return guest.at != host and (
        guest.state is GuestState.COMING or (has_reported_arrival and guest.state is GuestState.RUNNING)
    )


def find_last_handover(guest: Guest) -> Move | None:
    """Return the VM's latest migration to its current host, or None.

    The cluster's copy of a record (a seal, see `intent/joined_nics/seals.py`) has the same number as the
    original. The record of the source host is then preferred.
    """
    valid = [move for move in guest.moves if move.base == guest.base and move.to == guest.at]
    return max(valid, key=lambda move: (move.number, move.host), default=None)


def with_reached_steps(record: MigrationView, guest: Guest, ms: int) -> MigrationView:
    """Return a copy of a migration record with newly completed steps, such as port creation, added."""
    if guest.ported:
        record = with_step(record, Step.PORT_MADE, ms)
    if guest.at == record.to_host:
        record = with_step(record, Step.HANDED_OVER, ms)
        return with_step(record, Step.RUNNING, ms) if _is_running_with_ports(guest) else record
    return record


def _is_running_with_ports(guest: Guest) -> bool:
    return guest.state is GuestState.RUNNING and guest.ported


def with_outcome(record: MigrationView, guest: Guest | None) -> MigrationView:
    """Return the migration record, marked as finished or failed if the migration has ended.

    `guest` is None if the VM or namespace was removed from the topology.
    """
    if guest is None:
        return _with_failure(record, Outcome.FAILED, "the VM or namespace is no longer in its topology")
    if guest.at == record.to_host:
        finished = {"outcome": Outcome.FINISHED}
        return record.model_copy(update=finished) if _is_running_with_ports(guest) else record
    if guest.state is not GuestState.ABSENT:
        return record
    if record.at(Step.HANDED_OVER) is None:
        return _with_failure(
            record,
            Outcome.FAILED,
            f"the migration was aborted before host {guest.at} handed over the VM or namespace",
        )
    return _with_failure(
        record,
        Outcome.ROLLED_BACK,
        (
            "the VM failed to resume on the destination host, so the migration was rolled back to host "
            f"{guest.at}"
        ),
    )


def with_step(record: MigrationView, step: Step, ms: int, took: int | None = None) -> MigrationView:
    """Return the migration record with `step` added, unless the record already contains that step."""
    if record.at(step) is not None:
        return record
    view = StepView(phase=step.phase, step=step, at_ms=ms, took_ms=took, clock=record.to_host)
    steps = sorted((*record.steps, view), key=lambda entry: entry.at_ms)
    return record.model_copy(update={"steps": tuple(steps)})


def _with_failure(record: MigrationView, outcome: Outcome, reason: str) -> MigrationView:
    return record.model_copy(update={"outcome": outcome, "reason": reason})


def migration_events(former: MigrationView | None, after: MigrationView) -> Iterator[NewEvent]:
    """Compare two versions of a migration record, and yield an event for each new step or failure."""
    fields = {"migration": after.id, "domain": after.domain, "from": after.from_host, "to": after.to_host}
    former_steps = () if former is None else former.steps
    new_steps = [step for step in after.steps if step not in former_steps]
    for new_step in new_steps:
        text = STEP_MESSAGES[new_step.step].format(
            after,
            connections=counted(after.connections, "connection"),
            macs=counted(after.macs, "MAC address", "MAC addresses"),
        )
        message = (
            f"the migration of {after.vm_name} reached this step {new_step.at_ms} ms after its start: {text}"
        )
        yield NewEvent(
            PHASE_EVENT_KINDS[new_step.phase],
            message,
            after.topology,
            after.entity,
            {**fields, "step": new_step.step.value, "ms": new_step.at_ms},
        )
    if after.reason and (former is None or not former.reason):
        message = (
            f"the migration of {after.vm_name} from host {after.from_host} to host {after.to_host} failed: "
            f"{after.reason}"
        )
        yield NewEvent(
            EventKind.MIGRATION_FAILED,
            message,
            after.topology,
            after.entity,
            {**fields, "outcome": after.outcome.value},
        )
