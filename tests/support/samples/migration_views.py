"""A finished migration as the REST API reports it."""

from datetime import UTC, datetime

from vswitchctl.model.views.migrations import MigrationView, Outcome, Step, StepView


def steps(**times: int) -> tuple[StepView, ...]:
    found = {Step[name.upper()]: ms for name, ms in times.items()}
    return tuple(StepView(phase=step.phase, step=step, at_ms=ms, clock="hv2") for step, ms in found.items())


CAME = MigrationView(
    began=datetime(2026, 1, 31, 12, tzinfo=UTC),
    id="5b7d4c21",
    topology="t",
    entity="nodes/db",
    domain="db",
    from_host="hv1",
    to_host="hv2",
    outcome=Outcome.FINISHED,
    connections=12,
    paused_ms=45,
    macs=2,
    flows=15,
    left={"half-open: the client retries": 2},
    steps=steps(coming=0, port_made=300, handed_over=1200, running=1500, connections_renewed=11_000),
)
