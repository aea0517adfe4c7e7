"""The command line: `vswitchctl`. Commands import what they need when they run, so that it starts fast."""

from __future__ import annotations

import gc
import os
import sys
from io import TextIOWrapper
from pathlib import Path
from typing import Annotated, Any

import typer

from vswitchctl import config_file
from vswitchctl.cli import completion
from vswitchctl.cli.commands import Commands
from vswitchctl.cli.common.context import Invocation, invocation
from vswitchctl.errors import Aborted, UserError, VswitchctlError

INTERRUPTED = 130
"""128 + SIGINT, as sh(1) reports it."""

GC_THRESHOLD = 200_000
"""Most objects come from imports and never become garbage, so frequent collections waste time."""

_CommandLineError: type[Any] = typer.BadParameter.__mro__[2]
"""ClickException: newer Typer carries its own copy of click, and exports only the leaves of its tree."""

app = typer.Typer(
    name="vswitchctl",
    cls=Commands,
    help="Manage the virtual networks of KVM hosts from a topology file.",
    epilog=(
        "The manual is in /usr/share/doc/vswitchctl/docs if the package is installed, and in docs/ of a "
        "checkout."
    ),
    no_args_is_help=False,
    add_completion=False,  # `vswitchctl completion` handles colons in names
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    context_settings={"help_option_names": ["-h", "--help"]},
)


@app.callback(invoke_without_command=True)
def options(
    ctx: typer.Context,
    socket: Annotated[
        Path | None,
        typer.Option(
            "--socket",
            metavar="PATH",
            readable=False,
            help=(
                "The path of the daemon's API socket. Overrides the environment variable "
                "VSWITCHCTL_API_SOCKET."
            ),
        ),
    ] = None,
    url: Annotated[
        str | None,
        typer.Option(
            "--url",
            envvar="VSWITCHCTL_URL",
            metavar="https://HOST:PORT",
            help="The address of a daemon on another host. --socket overrides this option.",
        ),
    ] = None,
    token_file: Annotated[
        Path | None,
        typer.Option(
            "--token-file",
            envvar="VSWITCHCTL_TOKEN_FILE",
            metavar="FILE",
            readable=False,
            help="The file that contains the API token for the daemon at --url.",
        ),
    ] = None,
    ca_file: Annotated[
        Path | None,
        typer.Option(
            "--ca-file",
            envvar="VSWITCHCTL_CA_FILE",
            metavar="FILE",
            readable=False,
            help="CA certificate that verifies --url. Default: the system's CA certificates.",
        ),
    ] = None,
    version: Annotated[bool, typer.Option("--version", help="Print the version.")] = False,
) -> None:
    state = invocation(ctx)
    state.socket, state.url, state.token_file, state.ca_file = socket, url or None, token_file, ca_file
    if version:
        from vswitchctl.cli.info import version as print_version

        print_version()
        raise typer.Exit
    if ctx.invoked_subcommand is None:
        from vswitchctl.cli.common.output import print_document

        print_document(ctx.get_help())


def main() -> None:
    """Run one command; exits with its code."""
    gc.set_threshold(GC_THRESHOLD)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, TextIOWrapper):  # None where it is closed
            # Topology files are UTF-8 in any locale, and an ASCII one cannot show their texts at all.
            stream.reconfigure(encoding="utf-8", errors=stream.errors)
    code = run(sys.argv[1:])
    # The process ends: no need for the interpreter to search all that it has for garbage, twice.
    gc.freeze()
    sys.exit(code)


def run(arguments: list[str]) -> int:
    """Run one command and return its exit code. A user error is one line on standard error."""
    state = Invocation()
    if completion.VARIABLE in os.environ:
        completion.prepare()
    try:
        config_file.load(os.environ)
        code = app(arguments, prog_name="vswitchctl", standalone_mode=False, obj=state)
        sys.stdout.flush()
    except _CommandLineError as error:
        return _report(
            UserError(error.format_message().replace("Value error, ", "").rstrip("."), _usage(error)), state
        )
    except VswitchctlError as error:
        return _report(error, state)
    except BrokenPipeError:
        return _reader_gone()
    except OSError as error:
        return _report(UserError(_os_error(error)), state)
    except (KeyboardInterrupt, typer.Abort):
        return INTERRUPTED
    _name_missing(state)
    return code if isinstance(code, int) and code else int(bool(state.missing))


def _report(error: VswitchctlError, state: Invocation) -> int:
    from vswitchctl.cli.common.output import report_error

    try:
        report_error(error, json=state.json)
    except BrokenPipeError:
        return _reader_gone()
    return INTERRUPTED if isinstance(error, Aborted) else 1


def _name_missing(state: Invocation) -> None:
    """Warn of hosts that are missing in a partial result."""
    from vswitchctl.cli.common.output import warning_line

    for name, reason in state.missing.items():
        missing = "other hosts" if name == "*" else f"host {name}"
        warning_line(f"the result contains no data from {missing}: {reason}")


def _reader_gone() -> int:
    """The reader of the pipe left, as `head` does: keep the interpreter from flushing into it at exit."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, sys.stdout.fileno())
    return 1


def _usage(error: Any) -> str:
    context = getattr(error, "ctx", None)
    return f"see {context.command_path} --help" if context is not None else "see vswitchctl --help"


def _os_error(error: OSError) -> str:
    where = f"{error.filename}: " if error.filename else ""
    return f"{where}{error.strerror or error}"


if __name__ == "__main__":
    main()
