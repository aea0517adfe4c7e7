"""The `token` commands, which create, list and revoke the API tokens for the daemon's TCP port."""

from contextlib import suppress
from pathlib import Path
from typing import Annotated, Literal

import typer
lazy from pydantic import ValidationError

from vswitchctl.api_client.client import quote_name
from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, OutOption, YesOption
from vswitchctl.cli.common.durations import parse_duration
from vswitchctl.cli.common.output import (
    note_line,
    print_json,
    print_lines,
    print_table,
    print_text,
    require_consent,
)
from vswitchctl.errors import Unreachable, UserError, VswitchctlError
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.runtime.disk_faults import write_error
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.daemon.remote_access import Access, enable_access, plan_access
lazy from vswitchctl.model.views.tokens import LIFETIME_MAX, CreatedToken, NewToken, Role, TokenView
lazy from vswitchctl.pki.private_file import write_private

COLUMNS = ("NAME", "ID", "ROLE", "TENANT", "EXPIRES", "LAST USED")

RoleName = Literal["viewer", "operator", "admin"]

RoleOption = Annotated[
    RoleName,
    typer.Option(
        "--role",
        help=(
            "The role of the token. A viewer can read, an operator can also make changes, and an admin "
            "can also manage tokens."
        ),
    ),
]
TenantOption = Annotated[
    str | None,
    typer.Option(
        "--tenant",
        metavar="TENANT",
        help=(
            "Limit the token to the objects of this tenant, given as NAME or TOPOLOGY/NAME. Only a "
            "viewer token can be limited to a tenant."
        ),
    ),
]

group = typer.Typer(
    help="Give colleagues and programs remote access, and manage their tokens.", no_args_is_help=True
)


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="token")


@group.command()
def invite(
    ctx: typer.Context,
    name: Annotated[
        str,
        typer.Argument(
            metavar="NAME", help="The name of the token, which the history shows for its changes."
        ),
    ],
    role: RoleOption = "viewer",
    tenant: TenantOption = None,
    expires: Annotated[
        str, typer.Option("--expires", metavar="TIME", help="The lifetime of the token, such as 12h or 365d.")
    ] = "30d",
    address: Annotated[
        str | None,
        typer.Option(
            "--address",
            metavar="ADDRESS[:PORT]",
            help=(
                "The IP address of this host that the colleague connects to. Default: the setting "
                "api_listen, or port 8443 of the address in the cluster or of the default route."
            ),
        ),
    ] = None,
    output: Annotated[
        Path | None,
        typer.Option(
            "--output", "-o", metavar="FILE", help="Write the token to this file instead of printing it."
        ),
    ] = None,
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """Give a colleague access to the web UI and the API of this host.

    The command prints the address, the fingerprint of the certificate and a new token. If the daemon does not
    accept remote connections yet, the command asks, creates the missing certificates and restarts the daemon.

    To avoid the browser's warning, your colleague can compare the fingerprint of the CA file and import it:
    on Windows with 'certutil -user -addstore Root ca.crt', and on macOS into the login keychain with Always
    Trust. The computer then accepts this CA for every website, and root on any member can issue such
    certificates, so a separate Firefox profile or your site's own certificate is safer.
    """
    request = _build_request(role, tenant, name, expires, output)
    plan = plan_access(context.local_settings(ctx), address)
    steps = [f"  - {step}" for step in plan.steps()]
    if steps:
        print_lines(["Remote access needs these changes:", *steps], err=True)
        require_consent("Make these changes?", yes)
    with context.client(ctx) as client:
        # Create the token first, so that a refused name or tenant leaves the host unchanged.
        token = client.one("POST", "/tokens", CreatedToken, request)
        try:
            access = enable_access(plan)
        except VswitchctlError, OSError:
            # Revoke the token. If that fails, it is harmless, because nobody has seen the token's secret.
            with suppress(Unreachable):
                client.send("DELETE", f"/tokens/{quote_name(token.id)}")
            raise
        if output is not None:
            _save_token(client, token, output)
    if json:
        fields = token.model_dump(mode="json", exclude={"secret"} if output is not None else None)
        print_json({**access._asdict(), "token": fields})
    else:
        _print_invitation(access, token, output)


def _print_invitation(access: Access, token: CreatedToken, output: Path | None) -> None:
    scope = f"tenant {token.tenant}" if token.tenant else "the whole site"
    rows = {
        "Web UI": f"{access.url}/ui/",
        "API": access.url,
        "Certificate": f"SHA-256 {access.fingerprint}",
        "CA file": access.ca_file,
        "CA": f"SHA-256 {access.ca_fingerprint}" if access.ca_fingerprint else "",
        "Access": f"{token.role} of {scope}, until {token.expires:%Y-%m-%d %H:%M} UTC",
        "Token": token.secret if output is None else f"in the file {output}",
    }
    print_lines(f"{label:<11}  {value}" for label, value in rows.items() if value)
    note_line(
        "send the token over a private channel, because you cannot display it again. If this host has a "
        f"firewall, allow TCP port {split_socket_address(access.url).port}"
    )


@group.command()
def create(
    ctx: typer.Context,
    role: RoleOption,
    tenant: TenantOption = None,
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="The name that identifies the token in lists and in the log. Default: the token's ID.",
        ),
    ] = None,
    expires: Annotated[
        str | None,
        typer.Option(
            "--expires",
            metavar="TIME",
            help=(
                "The lifetime of the token: a number with the unit s, m, h, d or w, such as 12h or 30d. "
                "The maximum is 3650d. Default: the token never expires."
            ),
        ),
    ] = None,
    output: OutOption = None,
    json: JsonOption = False,
) -> None:
    """Create an API token and print it.

    The daemon does not store the token's secret, so the token is shown only once. With --output, the command
    writes the token to a file that only you can read. You can give that file to --token-file.
    """
    request = _build_request(role, tenant, name, expires, output)
    with context.client(ctx) as client:
        token = client.one("POST", "/tokens", CreatedToken, request)
        if output is not None:
            _save_token(client, token, output)
    if json:
        # If the secret was written to a file, keep the secret out of the terminal's scrollback.
        print_json(token.model_dump(mode="json", exclude={"secret"} if output is not None else None))
    elif output is None:
        print_text(token.secret)
        note_line(
            f"you cannot display the secret of the {token.role} token '{token.name}' again; store the "
            "secret in a file with mode 0600"
        )
    else:
        print_text(f"{output}: token {token.name} ({token.role})")


@group.command("list")
def list_tokens(ctx: typer.Context, json: JsonOption = False) -> None:
    """List the API tokens.

    The list shows when each token was last used since the daemon started.
    """
    with context.client(ctx) as client:
        tokens = client.list("/tokens", TokenView)
    if json:
        print_json(tokens)
        return
    print_table(COLUMNS, (_token_row(token) for token in tokens))


@group.command()
def revoke(
    ctx: typer.Context,
    token: Annotated[str, typer.Argument(metavar="TOKEN", help="The name or ID of the token.")],
    json: JsonOption = False,
) -> None:
    """Revoke an API token.

    The daemon refuses all further requests with the token, and closes the streams that were opened with the
    token.
    """
    with context.client(ctx) as client:
        client.send("DELETE", f"/tokens/{quote_name(token)}")
    if json:
        print_json({"revoked": token})
    else:
        print_text(f"revoked {token}")


def _build_request(
    role: RoleName, tenant: str | None, name: str | None, expires: str | None, output: Path | None
) -> NewToken:
    lifetime = None if expires is None else parse_lifetime(expires)
    try:
        request = NewToken(role=Role(role), tenant=tenant, name=name, lifetime=lifetime)
    except ValidationError as error:
        raise UserError(error.errors()[0]["msg"].removeprefix("Value error, ")) from error
    if output is not None and output.exists():
        raise UserError(f"the file {output} already exists", "choose another file")
    return request


def _save_token(client: Client, token: CreatedToken, output: Path) -> None:
    """Write a new token to a file. If the write fails, revoke the token and raise UserError."""
    try:
        write_private(output, f"{token.secret}\n".encode())
    except OSError as error:
        client.send("DELETE", f"/tokens/{quote_name(token.id)}")
        failure = f"cannot write the token to the file {output}, so the new token was revoked"
        raise write_error(failure, output, error, "name another file") from error


def _token_row(token: TokenView) -> tuple[str, ...]:
    expires = f"{token.expires:%Y-%m-%d %H:%M}" if token.expires is not None else "never"
    used = f"{token.last_used:%Y-%m-%d %H:%M}" if token.last_used is not None else ""
    return (
        token.name,
        token.id,
        token.role,
        token.tenant or "all",
        f"{expires} (expired)" if token.expired else expires,
        used,
    )


def parse_lifetime(text: str) -> int:
    """Convert a lifetime such as '30d' to seconds. Raise UserError if the lifetime is invalid."""
    seconds = parse_duration(text) or 0
    if not 0 < seconds <= LIFETIME_MAX:
        raise UserError(
            f"--expires: '{text}' is not a valid lifetime of at most {LIFETIME_MAX // 86400} days",
            "write the lifetime as a number and a unit, such as 12h, 30d or 8w",
        )
    return seconds
