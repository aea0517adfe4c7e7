"""Global options, settings and the API client of a command."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from vswitchctl.errors import UserError

if TYPE_CHECKING:
    from vswitchctl.cli.common.client import Client
    from vswitchctl.cli.common.remote import Remote
    from vswitchctl.settings import Settings


@dataclass
class Invocation:
    """socket: of --socket. json: the command answers in JSON, its errors too.

    url, token_file, ca_file: of a daemon elsewhere, which takes the place of the socket.
    host: the one that is asked about; None: all of them. missing: hosts that did not answer -> why.
    """

    socket: Path | None = None
    json: bool = False
    url: str | None = None
    token_file: Path | None = None
    ca_file: Path | None = None
    host: str | None = None
    missing: dict[str, str] = field(default_factory=dict)


def invocation(ctx: typer.Context) -> Invocation:
    found = ctx.find_root().obj
    if not isinstance(found, Invocation):
        raise TypeError("internal error: the global command-line options were not initialized")
    return found


def _remember_json(ctx: typer.Context, value: bool) -> bool:
    if value:
        invocation(ctx).json = True
    return value


JsonOption = Annotated[
    bool, typer.Option("--json", help="Print the result as JSON.", callback=_remember_json, is_eager=True)
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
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
FileArgument = Annotated[
    Path,
    typer.Argument(
        metavar="FILE",
        readable=False,
        help="A topology file in one of these formats: YAML, JSON, GraphML, node-link JSON or Python.",
    ),
]

OutOption = Annotated[
    Path | None,
    typer.Option("--output", "-o", metavar="FILE", help="Write to this file instead of standard output."),
]


def settings(ctx: typer.Context, **given: str | None) -> Settings:
    """Options first, then VSWITCHCTL_* of the environment, the file, the defaults. Raises UserError.

    given: by the names of settings, what a command's own options say; None: nothing.
    """
    from pydantic import ValidationError

    from vswitchctl import config_file
    from vswitchctl.settings import PREFIX, Settings

    config_file.check_names(Settings.model_fields)
    options: dict[str, Any] = {"api_socket": invocation(ctx).socket, **given}
    try:
        return Settings(**{name: value for name, value in options.items() if value is not None})
    except ValidationError as error:
        name, reason = error.errors()[0]["loc"][0], error.errors()[0]["msg"]
        variable = PREFIX + str(name).upper()
        raise UserError(
            f"the setting {variable} is invalid: {reason}",
            f"correct the setting in the environment or in the file {config_file.FILE}",
        ) from error


def client(ctx: typer.Context, host: str | None = None) -> Client:
    """A client of the daemon; nothing is sent yet. host: answers in place of the one of --host."""
    from vswitchctl.cli.common.client import Client

    asked = invocation(ctx)
    return Client(daemon_at(ctx), host or asked.host, asked.missing)


def apply_client(ctx: typer.Context) -> Client:
    """Return a client for a command that changes a topology and prints the result as text.

    Importing pydantic takes longer than a small change. If neither the settings nor the options need
    pydantic, the client therefore does not validate the replies of the local daemon.
    """
    from vswitchctl.cli.common.client import Client

    socket = _socket_without_validation(invocation(ctx))
    return client(ctx) if socket is None else Client(socket, validate=False)


FREE_TEXT_SETTINGS: Final = frozenset(
    {"run_dir", "state_dir", "api_socket", "api_listen", "pki_dir", "api_cert", "api_key", "peer_listen"}
    | {"host", "ovs_remote", "ovs_rundir", "system_ovs_rundir", "libvirt_uris"}
)
"""Settings of which no value is wrong: with these alone, nothing is checked before the daemon is asked."""


def _socket_without_validation(asked: Invocation) -> Path | None:
    """The daemon's socket on this machine; None where the settings have to be checked, or it is elsewhere."""
    from vswitchctl import config_file

    start, known = config_file.PREFIX.lower(), {*FREE_TEXT_SETTINGS, *config_file.CLIENT, "config"}
    variables = [
        (name.lower().removeprefix(start), text)
        for name, text in os.environ.items()
        if name.lower().startswith(start)
    ]
    if asked.json or asked.host or (asked.url and asked.socket is None):
        return None
    if not known.issuperset(name for name, _ in variables):
        return None
    given = {name: text for name, text in variables if text}
    named = given.get("api_socket")
    return asked.socket or Path(named or f"{given.get('run_dir') or '/run/vswitchctl'}/api.sock")


def daemon_at(ctx: typer.Context) -> Path | Remote:
    """The daemon that is asked. Raises UserError."""
    from vswitchctl.cli.common.remote import Remote

    asked = invocation(ctx)
    if asked.url is not None and asked.socket is None:
        return Remote(asked.url, asked.token_file, asked.ca_file)
    return settings(ctx).api_socket
