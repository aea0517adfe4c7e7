"""The `warning` commands, which list the warnings of the site, accept one, and withdraw an acceptance."""

from typing import Annotated

import typer
lazy from pydantic import ValidationError

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import (
    print_json,
    print_table,
    print_text,
    warn_of_missing_hosts,
)
from vswitchctl.errors import UserError
lazy from vswitchctl.model.views.accepted_warnings import (
    AcceptRequest,
    StandingWarningsView,
    StandingWarningView,
    WarningSelection,
)

COLUMNS = ("CODE", "OBJECT", "STATE", "WARNING")

CodeArgument = Annotated[
    str, typer.Argument(metavar="CODE", help="The code, as 'warning list' or 'status' shows it.")
]
ObjectArgument = Annotated[
    str | None,
    typer.Argument(metavar="[OBJECT]", help="The object. Default: every object that has this code now."),
]


def register(app: typer.Typer) -> None:
    text = "List the warnings of the site, or accept a known one."
    commands = typer.Typer(name="warning", help=text, no_args_is_help=True)
    commands.command("list")(list_warnings)
    commands.command()(accept)
    commands.command()(withdraw)
    app.add_typer(commands)


def list_warnings(ctx: typer.Context, json: JsonOption = False) -> None:
    """List the warnings of all hosts and stored topologies, and those that are accepted.

    A 'changed' warning is shown again, because it is worse, or about something else. An 'absent' one is
    accepted, but does not occur now.
    """
    with context.client(ctx) as client:
        view = client.one("GET", "/warnings", StandingWarningsView)
    if json:
        print_json(view)
    elif view.warnings:
        rows = ((one.code, one.object, one.state, _details(one)) for one in view.warnings)
        print_table(COLUMNS, rows)
    else:
        print_text("No warning was found.")
    warn_of_missing_hosts(view.unknown)


def _details(warning: StandingWarningView) -> list[str]:
    if warning.time is None:
        return list(warning.texts)
    return [*warning.texts, f"accepted by {warning.by} on {warning.time:%Y-%m-%d}: {warning.reason}"]


def accept(
    ctx: typer.Context,
    code: CodeArgument,
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="Why the warning needs no action.")],
    name: ObjectArgument = None,
    json: JsonOption = False,
) -> None:
    """Accept a present warning on all hosts, so that only --verbose shows it.

    The warning returns if it gets worse. A fault cannot be accepted. Run this command on a member of the
    database cluster.
    """
    view = _send(ctx, "accept", code=code, object=name, reason=reason)
    if json:
        print_json(view)
    else:
        for warning in view.warnings:
            print_text(f"accepted {warning.code} for {warning.object}: {'. '.join(warning.texts)}")
    warn_of_missing_hosts(view.unknown)


def withdraw(
    ctx: typer.Context, code: CodeArgument, name: ObjectArgument = None, json: JsonOption = False
) -> None:
    """Withdraw the acceptance of a warning, so that it is shown again."""
    view = _send(ctx, "withdraw", code=code, object=name)
    if json:
        print_json(view)
        return
    for warning in view.warnings:
        print_text(f"{warning.code} for {warning.object} is no longer accepted")


def _send(ctx: typer.Context, action: str, code: str, **fields: str | None) -> StandingWarningsView:
    fields["code"] = code.replace(" ", "-")  # `status` prints a code as words.
    try:
        body = (AcceptRequest if action == "accept" else WarningSelection).model_validate(fields)
    except ValidationError as error:
        first = error.errors()[0]
        raise UserError(f"the {first['loc'][0]} is invalid: {first['msg']}") from error
    with context.client(ctx) as client:
        return client.one("POST", f"/warnings:{action}", StandingWarningsView, body)
