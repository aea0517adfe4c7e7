"""The `doctor` command, which finds configuration problems on the hosts and suggests remedies."""

from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.absence import find_expected_causes
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json, print_table, print_text, warning_line
from vswitchctl.errors import Unreachable
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.cli.bundle.archive import write_bundle
lazy from vswitchctl.cli.common.table_layout import Cell
lazy from vswitchctl.diagnostics.doctor.findings import diagnose_without_daemon
lazy from vswitchctl.model.views.doctor import FindingView

COLUMNS = ("", "AREA", "CHECK", "FOUND")


def doctor(
    ctx: typer.Context,
    everything: Annotated[
        bool,
        typer.Option("--all", "--verbose", help="Also show the checks that passed, and accepted warnings."),
    ] = False,
    bundle: Annotated[
        Path | None,
        typer.Option(
            "--bundle",
            metavar="FILE",
            readable=False,
            help=(
                "Write the versions, settings, status, events, logs and flows of the hosts to a new .tar.gz "
                "file, for a bug report. It holds at most 32 MiB of them, and no keys, tokens or payload."
            ),
        ),
    ] = None,
    host: complete.HostOption = None,
    json: JsonOption = False,
) -> None:
    """Check the hosts for configuration problems.

    The checks cover Open vSwitch, the databases, the kernel and the MTUs. Some checks also work if the daemon
    is not running. The exit code is 1 if a check finds an error. With --bundle, it is 0 once the file is
    written.
    """
    if bundle is not None:
        _write_bundle(ctx, bundle, json)
        return
    views = _run_checks(ctx)
    if json:
        print_json(views)
    else:
        shown = [view for view in views if everything or _level(view) in ("error", "warning")]
        if shown:
            _print_findings(shown)
        print_text(_format_summary(views))
    if any(view.level == "error" for view in views):
        raise typer.Exit(1)


def _write_bundle(ctx: typer.Context, path: Path, json: bool) -> None:
    contents = write_bundle(ctx, path)
    if json:
        print_json(contents)
        return
    names_by_reason: dict[str, list[str]] = {}
    for name, reason in contents.missing.items():
        names_by_reason.setdefault(reason, []).append(name)
    for reason, names in names_by_reason.items():
        warning_line(f"the bundle lacks {', '.join(names)}: {reason}")
    if contents.cut:
        warning_line(f"these files were cut because of their size: {', '.join(contents.cut)}")
    print_text(f"wrote {counted(len(contents.files), 'file')} to {path} ({path.stat().st_size:,} bytes)")
    print_text("The bundle contains names and addresses, so read it before you pass it on.")


def _run_checks(ctx: typer.Context) -> tuple[FindingView, ...]:
    try:
        with context.client(ctx) as client:
            findings = client.list("/doctor", FindingView)
            faults = client.faults() if client.absent_hosts else ()
            expected = find_expected_causes(faults, client.absent_hosts)
            return tuple(finding for finding in findings if finding.cause not in expected)
    except Unreachable as error:
        return diagnose_without_daemon(context.settings(ctx), error.message)


def _print_findings(views: list[FindingView]) -> None:
    """Print the results of the diagnostic checks as a table, with the severity in the first column."""
    columns = list(COLUMNS)
    rows = [list(_finding_row(view)) for view in views]
    if len({view.host for view in views}) > 1:
        columns.insert(1, "HOST")
        for view, row in zip(views, rows, strict=True):
            row.insert(1, view.host)
    print_table(columns, rows)


def _finding_row(view: FindingView) -> tuple[Cell, ...]:
    location = []
    if view.entity:
        location.append(f"{view.topology}/{view.entity}")
    if view.source:
        location.append(f"({view.source})")
    lines = [f"{view.found}: {' '.join(location)}" if location else view.found]
    if view.remedy:
        lines.append(f"→ {view.remedy}")
    if view.accepted:
        lines.append(f"accepted because: {view.accepted}")
    return _level(view), view.area, view.check, lines


def _level(view: FindingView) -> str:
    return "accepted" if view.accepted else view.level


def _format_summary(views: tuple[FindingView, ...]) -> str:
    """Return a summary such as '18 checks: 1 error, 2 warnings'."""
    counts = [(sum(_level(view) == level for view in views), level) for level in ("error", "warning")]
    problems = ", ".join(counted(count, level) for count, level in counts if count)
    return f"{counted(len(views), 'check')}: {problems or 'all is well'}"
