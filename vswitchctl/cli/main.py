"""The entry point of `vswitchctl`. To keep the start fast, each command imports its modules when it runs."""

import gc
import os
import sys
from io import TextIOWrapper
from pathlib import Path
from typing import Annotated, Any
lazy from difflib import get_close_matches

import typer

from vswitchctl import config_file
from vswitchctl.cli import completion
from vswitchctl.cli.commands import Commands
from vswitchctl.cli.common.absence import report_absence
from vswitchctl.cli.common.context import Invocation, invocation
from vswitchctl.cli.common.mininet_names import explain_mininet_name
from vswitchctl.cli.common.output import (
    print_document,
    report_error,
    warn_of_missing_hosts,
    yaml_instead_of_json,
)
from vswitchctl.cli.parsing.command_classes import Group, command_words
from vswitchctl.cli.parsing.examples import EXAMPLES
from vswitchctl.cli.parsing.tasks import advise_on_task
from vswitchctl.errors import Aborted, UserError, VswitchctlError
from vswitchctl.runtime.user_namespace import count_users
lazy from vswitchctl.cli.info import version as print_version
lazy from vswitchctl.drivers.single_user import ignore_user_changes
lazy from vswitchctl.runtime import sandbox
lazy from vswitchctl.runtime.disk_faults import blame_disk

EXIT_INTERRUPTED = 130
"""The exit code after Ctrl-C. The value is 128 + SIGINT, which is the convention of sh(1)."""

GC_THRESHOLD = 200_000
"""The number of object allocations between two runs of Python's garbage collector.

The value is high to save time, because a CLI command produces little garbage.
"""

_NOT_IN_SANDBOX = ("init", "vm", "migrate", "evacuate", "cluster", "lab", "service")
_WITHOUT_DAEMON = ("app", "validate", "convert", "schema", "version", "help", "completion")

_CommandLineError: type[Any] = typer.BadParameter.__mro__[2]
"""The ClickException class, which is the base class of all command-line parsing errors.

Newer versions of Typer do not export this class, so it is taken from the base classes of
`typer.BadParameter`, whose chain is BadParameter, UsageError, ClickException.
"""

app = typer.Typer(
    name="vswitchctl",
    cls=Commands,
    help="Manage the virtual networks of KVM hosts from a topology file.",
    epilog=(
        "The manual is in the folder docs of the source code. The Debian package installs it in "
        "/usr/share/doc/vswitchctl/docs."
    ),
    no_args_is_help=False,
    # Disable Typer's shell completion, because vswitchctl has its own, which supports colons in names.
    add_completion=False,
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
    # Typer runs this function before every command, to handle the global options.
    state = invocation(ctx)
    state.socket = socket
    state.url = url or None
    state.token_file = token_file
    state.ca_file = ca_file
    if version:
        print_version()
        raise typer.Exit
    if ctx.invoked_subcommand is None:
        print_document(ctx.get_help())
    elif count_users() == 1:
        _prepare_for_single_user(ctx.invoked_subcommand)


def _prepare_for_single_user(command: str) -> None:
    """Adapt to a sandbox, or to a container that has only one user."""
    if not sandbox.is_inside():
        ignore_user_changes()
    elif command in _NOT_IN_SANDBOX:
        raise UserError(
            f"'vswitchctl {command}' does not work in a sandbox, which has no VMs, other hosts or services",
            f"leave it with 'exit', and {sandbox.USE_THE_HOST}",
        )
    elif command not in _WITHOUT_DAEMON:
        sandbox.wait_for_start()


def main(arguments: list[str] | None = None) -> None:
    """Run a command, by default the one in `sys.argv`, and exit with the command's exit code."""
    gc.set_threshold(GC_THRESHOLD)
    for stream in (sys.stdout, sys.stderr):
        # Skip stdout or stderr if it is None, which means that it was closed at startup.
        if isinstance(stream, TextIOWrapper):
            # Always write UTF-8, because an ASCII locale cannot encode all texts of a topology file.
            stream.reconfigure(encoding="utf-8", errors=stream.errors)
    code = run(sys.argv[1:] if arguments is None else arguments)
    # Call gc.freeze() so that Python does not waste time on garbage collection at exit.
    gc.freeze()
    sys.exit(code)


def run(arguments: list[str]) -> int:
    """Run one command and return its exit code. Print a user error as one line on standard error."""
    state = Invocation()
    if completion.COMPLETION_VARIABLE in os.environ:
        completion.prepare()
    try:
        config_file.load(os.environ)
        # Without standalone mode, Typer raises errors and returns the exit code instead of exiting.
        result = app(arguments, prog_name="vswitchctl", standalone_mode=False, obj=state)
        sys.stdout.flush()
    except _CommandLineError as error:
        # Pydantic puts "Value error, " before the message of a validator.
        message = error.format_message().replace("Value error, ", "").rstrip(".")
        return _handle_error(UserError(message, _help_hint(error, arguments)), state)
    except VswitchctlError as error:
        return _handle_error(explain_mininet_name(error, arguments), state)
    except BrokenPipeError:
        return _handle_broken_pipe()
    except OSError as error:
        return _handle_error(_explain_os_error(error), state)
    except KeyboardInterrupt, typer.Abort:
        return EXIT_INTERRUPTED
    warn_of_missing_hosts(state.missing)
    if state.absent:
        report_absence(state.absent, json=state.json)
    return _exit_code(result, state)


def _exit_code(result: object, state: Invocation) -> int:
    """Return the command's own exit code if it is not 0, and otherwise 1 if a host did not reply."""
    if isinstance(result, int) and result:
        return result
    return 1 if state.missing else 0


def _handle_error(error: VswitchctlError, state: Invocation) -> int:
    try:
        with yaml_instead_of_json(state.yaml):
            report_error(error, json=state.json)
    except BrokenPipeError:
        return _handle_broken_pipe()
    return EXIT_INTERRUPTED if isinstance(error, Aborted) else 1


def _handle_broken_pipe() -> int:
    """Handle a pipe that its reader (such as `head`) has closed, and return the exit code.

    Standard output is redirected to /dev/null, so that the interpreter's final flush does not fail.
    """
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, sys.stdout.fileno())
    return 1


def _help_hint(error: Any, arguments: list[str]) -> str:
    """Say how to do the task that a wrong command line names, or show the closest example of its command."""
    context = getattr(error, "ctx", None)
    if context is None:
        return "see vswitchctl --help"
    command = command_words(context)
    hint = f"see {context.command_path} --help"
    is_group = isinstance(context.command, Group)
    # `NOUN VERB` arrives as `show`. Any other command has its own task, so its words are names or slips.
    is_guess = is_group or command.endswith(" set") or (command == "show" and "show" not in arguments)
    advice = advise_on_task(arguments) if is_guess else ""
    if advice or not command:
        return advice or hint
    if is_group:
        return f"{hint}. The subcommands are: {', '.join(context.command.commands)}"
    examples = [line for line in EXAMPLES.get(command.split()[0], ()) if line.startswith(command)]
    closest = get_close_matches(" ".join(arguments), examples, n=2, cutoff=0)
    quoted = " or ".join(f"`vswitchctl {line}`" for line in closest)
    return f"{hint}. For example, use {quoted}" if closest else hint


def _explain_os_error(error: OSError) -> UserError:
    fault = blame_disk(error)
    if fault is not None:
        return UserError(fault.reason, fault.remedy)
    prefix = f"{error.filename}: " if error.filename else ""
    return UserError(f"{prefix}{error.strerror or error}")


if __name__ == "__main__":
    main()
