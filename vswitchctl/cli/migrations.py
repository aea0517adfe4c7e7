"""The `migrations` command, which reports on past VM migrations, including their downtime."""

from typing import Annotated
lazy from collections.abc import Iterator, Sequence

import typer

from vswitchctl.api_client.client import quote_name
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json, print_table, print_text
lazy from vswitchctl.model.views.migrations import MigrationView

COLUMNS = ("ID", "BEGAN", "VM", "FROM", "TO", "OUTCOME", "TOOK", "CONNECTIONS")
STEP_COLUMNS = ("PHASE", "STEP", "AFTER", "")


STEP_LABELS = {
    "coming": "VM detected on destination",
    "port-made": "port created",
    "connections-copied": "connections copied",
    "stood-still": "VM paused",
    "handed-over": "VM handed over",
    "announced": "MAC addresses announced",
    "difference-taken": "last connection changes copied",
    "running": "VM running on destination",
    "source-cleared": "source host cleaned up",
    "connections-renewed": "connections refreshed",
}
"""Maps each step of a VM migration to the label that the CLI prints in its text output."""

TIMELINE_WIDTH = 28
"""The width of a migration's timeline chart in characters, chosen to fit an 80-column terminal.

The timeline ends at the moment when the VM resumes on the destination host.
"""


def migrations(
    ctx: typer.Context,
    migration: Annotated[
        str | None,
        typer.Argument(
            metavar="[ID]",
            help="Show the steps of the migration that has this ID. Default: list all migrations.",
            autocompletion=complete.migrations,
        ),
    ] = None,
    topology: complete.TopologyOption = None,
    domain: Annotated[
        str | None, typer.Option(help="List only the migrations of this VM. Give its name or UUID.")
    ] = None,
    json: JsonOption = False,
) -> None:
    """List the migrations of VMs, or show the steps of one migration.

    The list of migrations is sorted from newest to oldest. The list also includes migrations that were
    started by other tools, such as virsh.
    """
    if migration is not None:
        with context.client(ctx) as client:
            view = client.one("GET", f"/migrations/{quote_name(migration)}", MigrationView)
        if json:
            print_json(view)
        else:
            _print_steps(view)
        return
    with context.client(ctx) as client:
        history = client.list("/migrations", MigrationView, topology=topology)
    views = tuple(view for view in reversed(history) if domain is None or _is_of_vm(view, domain))
    if json:
        print_json(views)
    else:
        print_table(COLUMNS, map(_migration_row, views))


def _is_of_vm(view: MigrationView, name_or_uuid: str) -> bool:
    return name_or_uuid in (view.domain, view.vm_name)


def _migration_row(view: MigrationView) -> Sequence[str]:
    left_behind = sum(view.left.values())
    took = "" if view.open else _format_ms(view.took_ms)
    connections = f"{view.connections}, {left_behind} left" if left_behind else str(view.connections)
    return (
        view.id,
        _format_start(view),
        view.vm_name,
        view.from_host,
        view.to_host,
        _replace_hyphens(view.outcome),
        took,
        connections,
    )


def _print_steps(view: MigrationView) -> None:
    title = (
        f"migration of {view.vm_name} from {view.from_host} to {view.to_host}, started {_format_start(view)}"
    )
    reason = f" ({view.reason})" if view.reason else ""
    print_text(f"{title}: {_replace_hyphens(view.outcome)}{reason}")
    print_text("")
    print_table(STEP_COLUMNS, _step_rows(view))
    print_text("")
    print_text(along(view))
    if view.macs:
        print_text(
            "MAC addresses that were learned on the VM's ports and announced by the destination host: "
            f"{view.macs}"
        )
    if view.flows:
        print_text(f"OpenFlow flows for the VM's ports on the destination host: {view.flows}")
    if view.paused_ms is not None:
        print_text(f"the VM was paused for {view.paused_ms} ms")


def _step_rows(view: MigrationView) -> Iterator[Sequence[str]]:
    """Yield a table row for each migration step, with a bar that shows the time since the previous step."""
    phase = ""
    previous_ms = 0
    for step in view.steps:
        start = _timeline_column(previous_ms, view.took_ms)
        end = _timeline_column(step.at_ms, view.took_ms)
        bar = " " * start + "━" * (end - start)
        new_phase = "" if step.phase == phase else step.phase
        yield new_phase, STEP_LABELS[step.step], _format_ms(step.at_ms), bar
        phase = step.phase
        previous_ms = step.at_ms


def _timeline_column(ms: int, total_ms: int) -> int:
    return min(TIMELINE_WIDTH, round(TIMELINE_WIDTH * ms / max(1, total_ms)))


def along(view: MigrationView) -> str:
    """Describe how many open connections moved along with a VM, and why any were left behind."""
    count = "1 connection" if view.connections == 1 else f"{view.connections or 'no'} connections"
    transferred = f"{count} transferred to the destination host"
    if not view.left:
        return transferred
    reasons = "; ".join(f"{number} {reason}" for reason, number in sorted(view.left.items()))
    left = f"Connections that were not transferred: {sum(view.left.values())} ({reasons})"
    return f"{transferred}. {left}"


def _replace_hyphens(text: str) -> str:
    return text.replace("-", " ")


def _format_ms(ms: int) -> str:
    return f"{ms} ms" if ms < 10_000 else f"{ms / 1000:.1f} s"


def _format_start(view: MigrationView) -> str:
    """Format the start time of a migration in the local time zone."""
    return f"{view.began.astimezone():%Y-%m-%d %H:%M:%S}"
