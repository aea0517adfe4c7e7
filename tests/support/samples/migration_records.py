"""Records of migrations as a host stores them in the intent database."""

from datetime import UTC, datetime

from vswitchctl.model.views.migrations import MigrationView, Outcome, Step, StepView


def record(number: str, outcome: Outcome = Outcome.FINISHED, **more: str) -> MigrationView:
    handed = StepView(phase=Step.HANDED_OVER.phase, step=Step.HANDED_OVER, at_ms=500, clock="hv2")
    fields = {"domain": "db", "from_host": "hv1", "to_host": "hv2", **more}
    return MigrationView(
        began=datetime(2026, 1, 31, tzinfo=UTC),
        id=number,
        topology="l",
        entity="nodes/db",
        outcome=outcome,
        steps=(handed,),
        **fields,
    )
