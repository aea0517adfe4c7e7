"""The `host` commands, which list the hosts and delete the record of a host that no longer exists."""

from typing import Annotated

import typer

from vswitchctl.api_client.client import quote_name
from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.list_command import add_list_command
from vswitchctl.cli.common.output import print_json, print_text

group = typer.Typer(help="List the hosts, or forget a host that no longer exists.", no_args_is_help=True)
add_list_command(group, "hosts", "the hosts")


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="host")


@group.command()
def forget(
    ctx: typer.Context,
    name: Annotated[
        str, typer.Argument(metavar="NAME", help="The name of a host that has been permanently removed.")
    ],
    json: JsonOption = False,
) -> None:
    """Forget a host that no longer exists.

    After 'host forget', the remaining hosts no longer send requests to the removed host or wait for its
    replies. You cannot forget a host if a topology still uses the host, or if the host's daemon still
    replies. If a removed host reconnects to the cluster, the host appears again in the output of 'host list'.
    """
    with context.client(ctx) as client:
        client.send("DELETE", f"/hosts/{quote_name(name)}")
    if json:
        print_json({"forgotten": name})
    else:
        print_text(f"forgot host {name}")
