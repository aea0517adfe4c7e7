"""The `plan` command, which shows what `apply` would change, and the functions that print a plan."""

import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Annotated

import typer
lazy from rich.console import Console
lazy from rich.segment import Segments
lazy from rich.text import Text

from vswitchctl.cli.common import context
from vswitchctl.cli.common.absence import describe_absence
from vswitchctl.cli.common.context import FileArgument, JsonOption
from vswitchctl.cli.common.document import plan_file
from vswitchctl.cli.common.output import console, is_plain, print_json, print_lines, warning_line
from vswitchctl.cli.impact_text import impact_lines
from vswitchctl.cli.plan_text import (
    MARKS,
    Line,
    action_counts,
    address_lines,
    change_lines,
    interruption_lines,
    traffic_lines,
    unmatched_lines,
    without_styles,
)
from vswitchctl.cli.rule_hits_text import rule_hit_lines
from vswitchctl.cli.undone_text import print_undone
from vswitchctl.cli.warning_text import accepted_lines, new_warnings, plan_notes
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.model.consent import Consent, accept_options, exact_values
from vswitchctl.runtime.control_characters import escape_line
from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.cli.common.table_layout import lay_out
lazy from vswitchctl.model.views.plan import ChangeView, FlowCount, PlanView

EXIT_CHANGES = 2
"""The exit code for a plan that contains changes. `terraform plan -detailed-exitcode` uses the same code."""

VerboseOption = Annotated[
    bool,
    typer.Option(
        "--verbose",
        "-v",
        help="Also show the devices, ports, flow counts and accepted warnings, and do not shorten lists.",
    ),
]


def plan(
    ctx: typer.Context,
    file: FileArgument,
    flows: Annotated[bool, typer.Option("--flows", help="List each flow change. Implies --verbose.")] = False,
    impact: Annotated[
        bool,
        typer.Option(
            "--impact",
            help=(
                "Show the rules that allow or block the changed traffic, and the flow counts. Also raise "
                "the work limit of the comparison."
            ),
        ),
    ] = False,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Show what an apply would change.

    The exit code is 0 if there are no changes, 2 if there are changes, and 1 if an error occurs.
    """
    with context.client(ctx) as client:
        document, view = plan_file(client, file, flows=flows, impact=impact, verbose=verbose or flows)
    if json:
        print_json(view)
    else:
        print_undone(view)
        show_plan(view, verbose=verbose or flows, document=document)
    raise typer.Exit(0 if view.empty else EXIT_CHANGES)


def show_plan(view: PlanView, *, err: bool = False, verbose: bool = False, document: object = None) -> None:
    """Print the planned changes on standard output, or on standard error if `err` is true.

    Warnings that were printed while loading the topology file (`document`) are not repeated.
    """
    has_table = view.changes and (verbose or view.declared is None)
    # `print_plan` uses Rich, which is slow to import, so call it only for a table or for colours.
    needs_rich = has_table or not is_plain(sys.stderr if err else sys.stdout)
    if needs_rich:
        print_plan(console(err=err), view, verbose=verbose, document=document)
    else:
        lines = (*_declared_lines(view, verbose), *_closing_lines(view, verbose, document))
        print_lines(map(without_styles, lines), err=err)


def accept_harms(view: PlanView, accept: Sequence[str] | None) -> list[str]:
    """Return the values that accept a plan's harms and no others. Raise ConsentRequired if one is missing."""
    Consent(accept or ()).require(view.warning_details)
    return exact_values(view.warning_details)


def announce_interruptions(make_plan: Callable[[], PlanView], *, err: bool) -> PlanView | None:
    """Print what a change interrupts, for a command that shows no plan. Return the plan if there is one."""
    try:
        view = make_plan()
    except UserError:
        return None  # The change itself is refused for the same reason, and with a more exact message.
    except VswitchctlError as error:
        warning_line(f"the interruptions that this change causes are unknown: {error.message}")
        return None
    lines = interruption_lines(view.interruptions)
    texts = [without_styles(line) for line in lines]
    if texts:
        print_lines(texts, err=err)
    return view


def print_plan(terminal: Console, view: PlanView, *, verbose: bool = False, document: object = None) -> None:
    """Print the planned changes, their effects and the totals. With `verbose`, also list device changes."""
    _print_styled(terminal, _declared_lines(view, verbose))
    if verbose or view.declared is None:
        _print_devices(terminal, view.changes)
    _print_styled(terminal, _closing_lines(view, verbose, document))


def _print_styled(terminal: Console, lines: Iterable[Line]) -> None:
    for line in lines:
        # Escape the text first, because Rich would delete some control characters instead of showing them.
        terminal.print(Text.assemble(*((escape_line(text), style) for text, style in line)), soft_wrap=True)


def _print_devices(terminal: Console, changes: Sequence[ChangeView]) -> None:
    """Print the planned device changes, with one table for each kind of device.

    Each row gives the reason for the change and the related line of the topology file.
    """
    for kind, of_kind in group_by(changes, lambda change: change.kind).items():
        rows = []
        for change in of_kind:
            mark, style = MARKS[change.action]
            label = Text.assemble((change.name, style), (f" on {change.host}" if change.host else "", "dim"))
            rows.append((Text(f"  {mark}", style=style), label, _format_reason(change)))
        terminal.print(Text(kind, style="bold"))
        terminal.print(Segments(lay_out(terminal, rows)), crop=False)


def _declared_lines(view: PlanView, verbose: bool) -> Iterator[Line]:
    if view.declared is not None:
        yield from change_lines(view.declared.changes, verbose=verbose)


def _closing_lines(view: PlanView, verbose: bool, document: object) -> Iterator[Line]:
    """Yield the last lines of a plan: address changes, effects on traffic, warnings and totals."""
    declared = view.declared
    impact_texts = impact_lines(view.impact) if view.impact is not None else ()
    impact_details = [_unstyled_line(text) for text in impact_texts]
    if declared is None:  # A caller with a host's certificate gets only devices and flows.
        yield from _flow_and_address_lines(view)
        yield from _warning_lines(view, document, verbose)
        yield [(f"Plan: {_device_counts(view)}", "")]
        yield from impact_details
        return
    if verbose:
        yield from _flow_and_address_lines(view, {change.interface for change in declared.addresses})
        yield [(f"Devices and flows: {_device_counts(view)}", "")]
    yield from address_lines(declared.addresses, verbose=verbose)
    affects_network = any(not change.cosmetic for change in declared.changes)
    if affects_network:
        yield from traffic_lines(declared, verbose=verbose, offers_impact=view.impact is None)
    elif view.changes or view.flows:
        yield [(_repair_text(view, verbose), "yellow")]
    yield from impact_details
    yield from interruption_lines(view.interruptions, verbose=verbose)
    yield from rule_hit_lines(view.rule_hits, verbose=verbose)
    yield from unmatched_lines(declared.unmatched_vms, verbose=verbose)
    if view.absent_hosts:
        yield _unstyled_line(f"Not in the plan: {describe_absence(view.absent_hosts)}")
    yield from _warning_lines(view, document, verbose)
    actions = [change.action for change in declared.changes if not change.generated]
    yield [(f"Plan: {action_counts(actions)}", "")]


def _unstyled_line(text: str) -> Line:
    return [(text, "")]


def _flow_and_address_lines(view: PlanView, named_elsewhere: Collection[str] = ()) -> Iterator[Line]:
    for count in view.flows:
        location = f"on {count.bridge} of {count.host}: " if count.host else f"on {count.bridge}: "
        yield [("flows ", "bold"), (location, ""), *_flow_counts(count)]
    for interface, addresses in view.addresses.items():
        if interface not in named_elsewhere:
            yield [("address ", "bold"), (f"of {interface}: {', '.join(addresses)}", "")]


def _warning_lines(view: PlanView, document: object, verbose: bool) -> Iterator[Line]:
    for warning in new_warnings(view, document, verbose=verbose):
        yield [("warning: ", "yellow"), (warning, "")]
    if options := accept_options(view.warning_details):
        yield [("This change harms something that it does not name, and needs ", ""), (options, "bold")]
    for note in plan_notes(view):
        yield [(f"note: {note}", "")]
    if verbose:
        yield from ([(text, "dim")] for text in accepted_lines(view))
    for name in view.foreign:
        yield [("vswitchctl does not manage this object and will not change it: ", "dim"), (name, "")]


def _repair_text(view: PlanView, verbose: bool) -> str:
    """Explain a plan that changes devices or flows, although no change in the file affects the network."""
    counts = {"device": len(_device_actions(view)), "flow": flow_total(view)}
    repaired = " and ".join(counted(count, noun) for noun, count in counts.items() if count)
    # Report drift only if devices differ. Flows can differ just because routes were reordered.
    if _device_actions(view):
        cause = "A host has drifted from the topology."
    else:
        cause = (
            "The installed flows differ from the file. Either the flows were changed on a host, or the "
            "file lists routes or NAT entries in a new order."
        )
    text = f"{cause} If you apply the file, vswitchctl will repair {repaired}."
    return text if verbose else f"{text} Add --verbose for details."


def _device_counts(view: PlanView) -> str:
    return f"{action_counts(_device_actions(view))}, {counted(flow_total(view), 'flow')}"


def _device_actions(view: PlanView) -> list[str]:
    return [change.action for change in view.changes if change.kind != "flow"]


def flow_total(view: PlanView) -> int:
    """Return the number of flows that the plan adds, changes or removes."""
    return sum(count.add + count.change + count.remove for count in view.flows)


def _format_reason(change: ChangeView) -> str:
    parts = (change.detail, change.reason, f"({change.source})" if change.source else "")
    return "  ".join(part for part in parts if part)


def _flow_counts(count: FlowCount) -> Line:
    numbers = {"add": count.add, "change": count.change, "remove": count.remove}
    return [
        (f"{mark}{numbers[action]} ", style if numbers[action] else "dim")
        for action, (mark, style) in MARKS.items()
    ]
