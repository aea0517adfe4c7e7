"""Global options, settings and the API client of a command."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any

import typer
lazy from pydantic import ValidationError

from vswitchctl.cli.common.output import progress
from vswitchctl.cli.parsing.options import FILE_OR_FORMAT
from vswitchctl.errors import UserError
from vswitchctl.runtime.differences import without_none
lazy from vswitchctl import config_file
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.api_client.remote import Remote
lazy from vswitchctl.daemon.launch import running_settings
lazy from vswitchctl.settings import PREFIX, Settings


@dataclass
class Invocation:
    """The global options and the state of one `vswitchctl` command.

    - `json` is true if the result is printed as data, and `yaml` then selects YAML instead of JSON.
    - `url`, `token_file` and `ca_file` are used to connect to a remote daemon instead of the local socket.
    - `host` is the host to query, or None for all hosts.
    - `missing` collects an error message for each host that did not reply.
    - `absent` collects the hosts that are off for maintenance, which do not count as missing.
    """

    socket: Path | None = None
    json: bool = False
    yaml: bool = False
    url: str | None = None
    token_file: Path | None = None
    ca_file: Path | None = None
    host: str | None = None
    missing: dict[str, str] = field(default_factory=dict)
    absent: set[str] = field(default_factory=set)


def invocation(ctx: typer.Context) -> Invocation:
    options = ctx.find_root().obj
    if not isinstance(options, Invocation):
        raise TypeError("internal error: the global command-line options were not initialized")
    return options


def _remember_json(ctx: typer.Context, value: bool) -> bool:
    if value:
        invocation(ctx).json = True
    return value


AllWarningsOption = Annotated[
    bool, typer.Option("--verbose", "-v", help="Show each warning on its own line, also the accepted ones.")
]
JsonOption = Annotated[
    bool, typer.Option("--json", help="Print the result as JSON.", callback=_remember_json, is_eager=True)
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept",
        metavar="CODE",
        help="Accept the harm with this code, for this change only. You can repeat the option.",
    ),
]
WaitOption = Annotated[
    bool,
    typer.Option(
        "--wait/--no-wait",
        help=(
            "Wait until the hosts have applied the change. With --no-wait, return as soon as the change "
            "has started."
        ),
    ),
]
TimeoutOption = Annotated[
    float,
    typer.Option(
        "--timeout",
        min=0,
        metavar="SECONDS",
        help="The maximum number of seconds to wait for the change to finish.",
    ),
]
FILE_HELP = "A topology file in one of these formats: YAML, JSON, GraphML, node-link JSON or Python."
FileArgument = Annotated[Path, typer.Argument(metavar="FILE", readable=False, help=FILE_HELP)]

OutOption = Annotated[
    Path | None,
    typer.Option(
        "--output", "-o", metavar="FILE", readable=False, help="Replace this file instead of printing."
    ),
]
OutOrFormatOption = Annotated[
    Path | None,
    typer.Option(
        "--output",
        "-o",
        metavar=FILE_OR_FORMAT,
        readable=False,
        help="Replace this file instead of printing. A word without '.' or '/' is a format: json or yaml.",
    ),
]


def settings(ctx: typer.Context, **given: str | None) -> Settings:
    """Load the settings. Raise UserError if a setting is invalid.

    The order of precedence is: command-line options, VSWITCHCTL_* environment variables, the configuration
    file, and the defaults. Pass the command-line options as keyword arguments, with None for an unset option.
    """
    config_file.check_names(Settings.model_fields)
    options: dict[str, Any] = {"api_socket": invocation(ctx).socket, **given}
    try:
        return Settings(**without_none(options))
    except ValidationError as error:
        first = error.errors()[0]
        variable = PREFIX + str(first["loc"][0]).upper()
        raise UserError(
            f"the setting {variable} is invalid: {first['msg']}",
            f"correct the setting in the environment or in the file {config_file.FILE}",
        ) from error


def local_settings(ctx: typer.Context) -> Settings:
    """Return the settings of this host's daemon, for a command that needs root to reconfigure the host."""
    if os.geteuid() != 0:
        raise UserError(
            f"only root can run '{ctx.command_path}'", f"run the command as root: sudo {ctx.command_path}"
        )
    if invocation(ctx).url:
        raise UserError(
            f"'{ctx.command_path}' acts on the local host, and cannot use the URL of a remote daemon",
            "log in to the host, and run the command there without a URL",
        )
    return running_settings(settings(ctx))


def client(ctx: typer.Context, host: str | None = None) -> Client:
    """Return an API client without connecting to the daemon yet. `host` overrides the --host option."""
    options = invocation(ctx)
    return _with_progress(
        Client(daemon_at(ctx), host or options.host, options.missing, absent=options.absent)
    )


def _with_progress(client: Client) -> Client:
    client.while_waiting = lambda: progress("waiting for the daemon")
    return client


def daemon_at(ctx: typer.Context) -> Path | Remote:
    """Return the daemon's socket path or remote address. Raise UserError if a setting is invalid."""
    options = invocation(ctx)
    if options.url is not None and options.socket is None:
        return Remote(options.url, options.token_file, options.ca_file)
    return settings(ctx).api_socket
