"""The `status` command, which summarizes the health of all hosts and networks on one screen."""

from collections.abc import Iterator, Sequence
from typing import Annotated, Final

import typer
lazy from rich.text import Text

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.adoption_hints import adoption_hints
from vswitchctl.cli.common.context import AllWarningsOption, JsonOption
from vswitchctl.cli.common.output import console, print_json, print_lines, status_text
from vswitchctl.cli.common.topology_argument import FILE_SUFFIXES, is_file, topology_name
from vswitchctl.cli.plan_text import first_lines
from vswitchctl.cli.warning_text import accepted_lines, status_warnings
from vswitchctl.errors import Unreachable
from vswitchctl.model.health_parts import title_of
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.status import PartCount, ProblemView, StatusView

MAX_PROBLEMS: Final = 8
MAX_LISTED: Final = 3
"""The maximum number of items in each list, so that the output fits on one screen. --json omits nothing."""


def status(
    ctx: typer.Context,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]",
            help=(
                "Show only what concerns this host, topology, network, router, VM or other node. You can "
                "also give the IP address of an endpoint. Default: the whole site."
            ),
        ),
    ] = None,
    host: complete.HostOption = None,
    verbose: AllWarningsOption = False,
    json: JsonOption = False,
) -> None:
    """Show whether everything in the site works. Problems are grouped by cause, and each has a remedy.

    The exit code is 0 if all is well, and 1 if there is a problem.
    """
    view = _read_status(ctx, name)
    if json:
        print_json(view)
    else:
        hints = adoption_hints(ctx) if view.healthy and name is None else None
        _print_status(view, verbose, hints or ())
    if not view.healthy:
        raise typer.Exit(1)


def _read_status(ctx: typer.Context, name: str | None) -> StatusView:
    try:
        with context.client(ctx) as client:
            if name is not None and name.lower().endswith(FILE_SUFFIXES) and is_file(name):
                name = topology_name(client, name)
            return client.one("GET", "/status", StatusView, name=name)
    except Unreachable as error:
        problem = ProblemView(
            cause="daemon", kind="host", severity="unknown", reason=error.message, remedy=error.remedy
        )
        return StatusView(healthy=False, problems=(problem,))


def _print_status(view: StatusView, verbose: bool, hints: Sequence[str] = ()) -> None:
    if view.parts:
        print_lines([*_overview(view), ""])
    for problem in view.problems[:MAX_PROBLEMS]:
        _print_problem(problem)
    print_lines([*hints, *_closing_lines(view, verbose)])


def _overview(view: StatusView) -> Iterator[str]:
    rows = [("Status of", _join_names(view.subjects))] if view.subjects else []
    rows += [("Topologies", f"{view.topologies_in_sync} of {view.topologies} in sync")]
    rows += [(title_of(count.kind), _count_text(count)) for count in view.parts]
    width = max(len(label) for label, _ in rows)
    return (f"{label:{width}}  {text}" for label, text in rows)


def _count_text(count: PartCount) -> str:
    """Summarize the health of one kind of component as a text such as '2 working, 1 faulty'."""
    numbers = {
        "working": count.working,
        "degraded": count.degraded,
        "faulty": count.faulty - count.degraded,  # `faulty` includes the degraded parts.
        "inactive": count.inactive,
        "unchecked": count.unchecked,
    }
    return ", ".join(f"{number} {word}" for word, number in numbers.items() if number)


def _print_problem(problem: ProblemView) -> None:
    console().print(Text.assemble(status_text(problem.severity), f": {problem.reason}"), soft_wrap=True)
    place = []
    if problem.hosts:
        noun = "host" if len(problem.hosts) == 1 else "hosts"
        place.append(f"{noun} {_join_names(problem.hosts)}")
    if problem.entity:
        place.append(f"{problem.topology}/{problem.entity}")
    if problem.source:
        place.append(problem.source)

    lines = []
    if place:
        lines.append(f"  Where:  {'; '.join(place)}")
    if problem.endpoints:
        lines.append(f"  Impact: up to {counted(problem.endpoints, 'endpoint')}")
    for consequence in first_lines(problem.consequences, MAX_LISTED, "consequence"):
        lines.append(f"  Also:   {consequence}")
    if problem.remedy:
        lines.append(f"  Remedy: {problem.remedy}")
    print_lines([*lines, ""])


def _join_names(names: tuple[str, ...]) -> str:
    omitted = len(names) - MAX_LISTED
    text = ", ".join(names[:MAX_LISTED])
    if omitted > 0:
        text += f" and {omitted} more (add --json to list all names)"
    return text


def _unconfirmed_lines(view: StatusView) -> Iterator[str]:
    for change, rollback in zip(view.unconfirmed, view.rollbacks, strict=True):
        yield f"Not confirmed: {change}"
        effects = [f"The rollback {interruption.message}" for interruption in rollback.interruptions]
        for line in first_lines(effects, MAX_PROBLEMS, "interruption"):
            yield f"  {line}"


def _closing_lines(view: StatusView, verbose: bool = False) -> Iterator[str]:
    reasons = list(dict.fromkeys(part.reason for part in view.unchecked))
    for reason in first_lines(reasons, MAX_LISTED, "reason"):
        yield f"Not checked: {reason}"
    if view.audited:
        yield f"Not protected: the ACLs of {_join_names(view.audited)} are in audit mode."
    for host in view.maintenance:
        yield f"In maintenance: {host.reason}."
    yield from _unconfirmed_lines(view)
    for line in status_warnings(view, verbose=verbose):
        yield f"Warning: {line}"
    if view.warnings:
        yield "A warning does not count as a problem. To list or accept it, see: vswitchctl warning --help"
    if verbose:
        yield from accepted_lines(view)
    count = len(view.problems)
    if count > MAX_PROBLEMS:
        yield f"There are {count} problems. The first {MAX_PROBLEMS} are shown, and --json lists all of them."
    elif count:
        yield "There is 1 problem." if count == 1 else f"There are {count} problems."
    elif any(rollback.interruptions for rollback in view.rollbacks):
        kinds = {one.kind for rollback in view.rollbacks for one in rollback.interruptions}
        verb = "may" if kinds == {"unknown"} else "will"
        yield f"There is no problem now, but a pending rollback {verb} interrupt traffic."
    elif view.maintenance:
        yield "There is no problem apart from the maintenance."
    else:
        yield f"No problem concerns {_join_names(view.subjects)}." if view.subjects else "All is well."
