"""Tell the user whose changes a file would undo."""

from vswitchctl.cli.common.output import print_lines
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.plan import PlanView, UndoneGeneration


def print_undone(plan: PlanView, *, err: bool = False) -> None:
    """Print the generations that a plan undoes."""
    undone = plan.undone
    if undone:
        lines = (
            f"This file would undo {counted(len(undone), 'change')} made since a file was last applied:",
            *map(_describe, undone),
            f"To keep such changes, start from the output of: vswitchctl export {plan.topology}",
            "",
        )
        print_lines(lines, err=err)


def needs_overwrite(plan: PlanView) -> bool:
    """Check whether the daemon would refuse the plan's file without `overwrite`."""
    return any(entry.needs_overwrite for entry in plan.undone)


def _describe(entry: UndoneGeneration) -> str:
    time = entry.time and entry.time.astimezone()
    by = f" by {entry.by}" if entry.by else ""
    when = f" at {time:%Y-%m-%d %H:%M:%S}" if time else ""
    return f"  generation {entry.generation}{by}{when}: {entry.summary}"
