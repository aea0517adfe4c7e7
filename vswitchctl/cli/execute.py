"""The `exec` command, which runs a program in a namespace."""

import os
from typing import Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.errors import UserError
lazy from vswitchctl.api_client.local_namespace import find_namespace
lazy from vswitchctl.drivers.namespace_exec import become


def register(app: typer.Typer) -> None:
    app.command("exec", context_settings={"allow_interspersed_args": False})(execute)


def execute(
    ctx: typer.Context,
    node: Annotated[str, typer.Argument(metavar="NODE", help="A namespace on this host.")],
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="[COMMAND...]", help="The program and its arguments. Default: your shell."),
    ] = None,
    literal: Annotated[bool, typer.Option("--literal", help="Do not replace the names of nodes.")] = False,
) -> None:
    """Run a command in a namespace.

    The command resolves the names of the nodes, and uses the DNS service of a network with dhcp. An argument
    that is a node's name becomes its first IP address. The command keeps your terminal, privileges and files,
    and you get its exit code. 'destroy' does not end it.
    """
    if command and command[0] == "--":
        command = command[1:]
    program, *arguments = command or [os.environ.get("SHELL") or "sh"]
    if program.startswith("-"):
        raise UserError(f"'{program}' is not a program", "put the options of 'exec' before the node")
    with context.client(ctx) as client:
        namespace = find_namespace(client, node)
    if not literal:
        arguments = [namespace.addresses.get(word, word) for word in arguments]
    os.environ["debian_chroot"] = namespace.name  # noqa: SIM112 - The prompts of Debian and Ubuntu show it.
    become(namespace.name, [program, *arguments], namespace.resolv_conf, namespace.hosts)
