"""Print all CLI output, as tables, plain text, JSON or YAML.

Control characters and newlines are escaped, so that a malicious object name cannot fake a line of output. Use
`print_lines` to print several lines.
"""

import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import BinaryIO, Final, TextIO
lazy from json import dumps

lazy import typer
lazy from pydantic import BaseModel
lazy from pydantic_core import PydanticSerializationError, to_json, to_jsonable_python
lazy from rich.console import Console
lazy from rich.segment import Segments
lazy from rich.text import Text

from vswitchctl.cli.common.progress import Step, show_progress
from vswitchctl.cli.common.short_names import display_line
from vswitchctl.errors import UserError
from vswitchctl.runtime.control_characters import escape_document, escape_line, escape_markup
lazy from vswitchctl.cli.common.escaping_console import EscapingConsole
lazy from vswitchctl.cli.common.table_layout import Cell, lay_out
lazy from vswitchctl.cli.common.yaml_output import yaml_text
lazy from vswitchctl.errors import InvalidTopology, VswitchctlError
lazy from vswitchctl.model.views.common import OnHost

PIPE_WIDTH = 100_000
"""The console width if the output is not a terminal. The value is so large that table rows never wrap."""

STATUS_STYLES = {
    "in-sync": "green",
    "applying": "cyan",
    "pending": "yellow",
    "bypasses": "yellow",
    "failed": "red",
    "stale": "magenta",
    "ok": "green",
    "degraded": "yellow",
    "down": "red",
    "unknown": "magenta",
}

PRINTS_YAML: Final = ContextVar("prints_yaml", default=False)


@contextmanager
def yaml_instead_of_json(is_wanted: bool) -> Iterator[None]:
    """Make `print_json` and `print_record` write YAML. This gives `-o yaml` to each command with --json."""
    token = PRINTS_YAML.set(is_wanted)
    try:
        yield
    finally:
        PRINTS_YAML.reset(token)


def console(*, err: bool = False, pipe_width: int = PIPE_WIDTH) -> Console:
    """Return a Rich console for standard output or standard error.

    The console uses colours only on a terminal, and only if NO_COLOR is not set (no-color.org).
    """
    stream = sys.stderr if err else sys.stdout
    width = None if stream.isatty() or "COLUMNS" in os.environ else pipe_width
    return EscapingConsole(file=stream, width=width, highlight=False, markup=False, emoji=False)


RICH_FORMAT_VARIABLES: Final = ("COLUMNS", "FORCE_COLOR", "TTY_COMPATIBLE", "JUPYTER_COLUMNS")
"""The environment variables that make Rich colour or wrap text even if the output is a pipe."""


def is_plain(stream: TextIO) -> bool:
    """Return whether output to the stream needs neither colours nor wrapping.

    For such a stream, the caller can avoid the slow import of Rich.
    """
    return not stream.isatty() and not any(name in os.environ for name in RICH_FORMAT_VARIABLES)


def print_text(text: str) -> None:
    """Print one line with control characters escaped. If the line is JSON, it remains valid JSON."""
    sys.stdout.write(f"{display_line(text)}\n")


def print_lines(lines: Iterable[str], *, err: bool = False) -> None:
    """Print each text on a line of its own, on standard output or standard error."""
    stream = sys.stderr if err else sys.stdout
    stream.writelines(f"{display_line(line)}\n" for line in lines)
    stream.flush()  # Flush, so that stdout and stderr stay in order if both go to one file.


def overwrite_line(text: str, old_width: int) -> int:
    """Replace the unfinished line on standard error, and return its new width. An empty text clears it."""
    line = escape_line(text).ljust(old_width)
    sys.stderr.write(f"\r{line}" if text else f"\r{line}\r")
    sys.stderr.flush()
    return len(line)


def progress(text: str) -> AbstractContextManager[Step]:
    """Show a line on standard error during the block, which may change its text but must print nothing."""
    return show_progress(text, overwrite_line)


def print_document(text: str, *, markup: bool = False) -> None:
    """Print multi-line text such as YAML, keeping line breaks but escaping unsafe characters.

    Pass `markup=True` for XML or Graphviz DOT, which need escapes such as `&#13;`.
    """
    escaped = escape_markup(text) if markup else escape_document(text)
    sys.stdout.write(escaped if escaped.endswith("\n") else escaped + "\n")


def binary_stdout() -> BinaryIO:
    """Return standard output for a stream of binary data. The caller must check that it is not a terminal."""
    return sys.stdout.buffer


def write_binary(data: bytes) -> None:
    """Write binary data to standard output. The caller must check that the output is not a terminal."""
    binary_stdout().write(data)


def print_json(value: BaseModel | Sequence[BaseModel | dict[str, object]] | dict[str, object]) -> None:
    """Print a value as one JSON document, or as a YAML document if the user has asked for YAML."""
    if PRINTS_YAML.get():
        print_document(yaml_text(value))
        return
    try:
        text = to_json(value, indent=2).decode()
    except PydanticSerializationError:  # Fall back to `json` for file names that are not UTF-8.
        text = dumps(to_jsonable_python(value), indent=2, ensure_ascii=False)
    print_document(text)


def print_record(value: BaseModel | Sequence[BaseModel] | dict[str, object]) -> None:
    """Print one item of a stream at once, as a line of JSON or as a YAML document."""
    if PRINTS_YAML.get():
        print_text("---")
        print_json(value)
    else:
        print_text(to_json(value).decode())
    sys.stdout.flush()


def can_ask() -> bool:
    """Check whether standard input is a terminal. Python has no `sys.stdin` if the descriptor is closed."""
    return sys.stdin is not None and sys.stdin.isatty()


def ask_yes_or_no(question: str, *, err: bool = True, abort: bool = False) -> bool:
    """Ask the user a yes/no question. If `abort` is true, answering no raises typer.Abort."""
    return typer.confirm(display_line(question), err=err, abort=abort)


def require_consent(question: str, yes: bool) -> None:
    """Ask a question unless --yes is given. Raise UserError for the answer no, or without a terminal."""
    if yes:
        return
    if not can_ask():
        raise UserError("cannot ask for confirmation: standard input is not a terminal", "add --yes")
    if not ask_yes_or_no(question):
        raise UserError("nothing was changed")


def error_line(message: str) -> None:
    """Print an error message as one line on standard error."""
    console(err=True).print(_label_message("error", "bold red", message), soft_wrap=True)


def warning_line(message: str) -> None:
    console(err=True).print(_label_message("warning", "yellow", message), soft_wrap=True)


def warn_of_missing_hosts(reasons: Mapping[str, str]) -> None:
    """Print a warning for each host whose data is missing from the result. '*' means all other hosts."""
    for name, reason in reasons.items():
        missing = "other hosts" if name == "*" else f"host {name}"
        warning_line(f"the result contains no data from {missing}: {reason}")


def note_line(message: str) -> None:
    console(err=True).print(_label_message("note", "cyan", message), soft_wrap=True)


def print_findings(findings: Iterable[object]) -> None:
    """Print the errors and warnings of a topology file on standard error, one per line."""
    print_lines(map(str, findings), err=True)


def report_error(error: VswitchctlError, *, json: bool) -> None:
    """Print an error and its suggested fix on standard error.

    With --json, also print the error as JSON on standard output.
    """
    if json:
        print_json(_error_as_json(error))
    if isinstance(error, InvalidTopology):
        print_findings(error.findings)
    else:
        error_line(" ".join(str(error).split()))


def _error_as_json(error: VswitchctlError) -> dict[str, object]:
    findings = list(error.findings) if isinstance(error, InvalidTopology) else []
    return {"error": error.message, "remedy": error.remedy, "findings": findings}


def _label_message(label: str, style: str, message: str) -> Text:
    return Text.assemble((f"{label}: ", style), message)


def status_text(status: str) -> Text:
    return Text(status, style=STATUS_STYLES.get(status, ""))


def print_views(columns: Sequence[str], rows: Iterable[Sequence[Cell]], views: Sequence[OnHost]) -> None:
    """Print a table with one row for each object. Add a HOST column if the objects are on several hosts."""
    if len({view.host for view in views}) > 1:
        columns = ("HOST", *columns)
        rows = ((view.host, *row) for view, row in zip(views, rows, strict=True))
    print_table(columns, rows)


def print_table(columns: Sequence[str], rows: Iterable[Sequence[Cell]]) -> None:
    """Print a table that fits the terminal. Long cells are wrapped and never truncated."""
    header = [Text(display_line(column), style="bold") for column in columns]
    print_rows([header, *rows])


def print_rows(rows: Sequence[Sequence[Cell]]) -> None:
    """Print a table that has no header."""
    terminal = console()
    with progress(f"formatting {len(rows)} rows"), terminal.capture() as capture:
        terminal.print(Segments(lay_out(terminal, rows)), crop=False)
    # The padding of the last column is unwanted in piped or copied text.
    sys.stdout.writelines(f"{line.rstrip()}\n" for line in capture.get().splitlines())
    sys.stdout.flush()
