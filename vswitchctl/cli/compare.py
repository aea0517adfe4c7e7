"""The `compare` command, which shows what a change of a topology file does, without a daemon."""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.document import load_file
from vswitchctl.cli.common.output import print_json, print_lines, progress
from vswitchctl.cli.impact_text import impact_lines
from vswitchctl.cli.plan_text import action_counts, address_lines, change_lines, traffic_lines, without_styles
from vswitchctl.cli.warning_text import new_warnings, plan_notes
from vswitchctl.errors import UserError
lazy from vswitchctl.changes.comparison import compare_topologies
lazy from vswitchctl.model.views.comparison import ComparisonView

EXIT_GAINED = 2

_OLD_HELP = "The topology file before the change, in any format, or /dev/null if the topology is new."
_GAIN_HELP = "Exit with 2 if any traffic is gained, or if the traffic was not fully compared."
_VERBOSE_HELP = "Do not shorten lists, and show the rules that allow or block the changed traffic."


def compare(
    old: Annotated[Path, typer.Argument(metavar="OLD", readable=False, help=_OLD_HELP)],
    new: Annotated[Path, typer.Argument(metavar="NEW", readable=False, help="The file after the change.")],
    fail_on_gain: Annotated[bool, typer.Option("--fail-on-gain", help=_GAIN_HELP)] = False,
    markdown: Annotated[bool, typer.Option("--markdown", help="Print Markdown for a pull request.")] = False,
    verbose: Annotated[bool, typer.Option("--verbose", "-v", help=_VERBOSE_HELP)] = False,
    json: JsonOption = False,
) -> None:
    """Show what a change of a file does, without a daemon.

    The exit code is 1 if a file has errors, or if an assertion of the new file does not hold.
    """
    if json and markdown:
        raise UserError("--json and --markdown exclude each other", "give only one of them")
    before = None if old == Path(os.devnull) else load_file(old)
    after = load_file(new)
    with progress("comparing the files"):
        view = compare_topologies(before, after)
    if json:
        print_json(view)
    elif markdown:
        print_lines(_markdown_lines(view, verbose))
    else:
        for lines in _sections(view, verbose).values():
            print_lines(lines)
        print_lines(_closing_lines(view))
    if not view.holds:
        raise typer.Exit(1)
    if fail_on_gain and view.may_gain:
        raise typer.Exit(EXIT_GAINED)


def _sections(view: ComparisonView, verbose: bool) -> dict[str, list[str]]:
    """Return the lines under each heading that has some."""
    declared = view.declared
    objects = [*change_lines(declared.changes, verbose=verbose)]
    objects += address_lines(declared.addresses, verbose=verbose)
    traffic = [without_styles(line) for line in traffic_lines(declared, verbose=verbose, offers_impact=False)]
    if verbose and view.impact.lines:
        traffic += impact_lines(view.impact)
    warnings = [f"warning: {text}" for text in new_warnings(view, verbose=verbose)]
    warnings += (f"note: {text}" for text in plan_notes(view))
    sections = {
        "Objects": [without_styles(line) for line in objects],
        "Traffic": traffic,
        "Assertions": list(_assertion_lines(view)),
        "Warnings": warnings,
    }
    return {heading: lines for heading, lines in sections.items() if lines}


def _assertion_lines(view: ComparisonView) -> Iterator[str]:
    for assertion in view.assertions:
        if assertion.status == "holds":
            assumption = f", assuming that {assertion.assumption}" if assertion.assumption else ""
            yield f"assertion holds: {assertion.text}{assumption}"
        else:
            place = f" ({assertion.line})" if assertion.line else ""
            yield f"assertion is {assertion.status}: {assertion.text}{place}: {assertion.reason}"
            yield f"  {assertion.remedy}"


def _closing_lines(view: ComparisonView) -> Iterator[str]:
    actions = [change.action for change in view.declared.changes if not change.generated]
    yield f"Only a plan on the site knows {'; '.join(view.not_checked)}."
    yield f"Changes: {action_counts(actions)}"


def _markdown_lines(view: ComparisonView, verbose: bool) -> Iterator[str]:
    """Put all text from the files into code blocks, where it makes no link, mention or HTML."""
    for heading, lines in _sections(view, verbose).items():
        # Only a fence of at least the same length ends a block (CommonMark 0.31, section 4.5).
        longest_run = max(map(len, re.findall("`+", "\n".join(lines))), default=0)
        fence = "`" * max(3, longest_run + 1)
        yield from (f"### {heading}", "", f"{fence}diff", *lines, fence, "")
    for line in _closing_lines(view):
        yield from (line, "")
