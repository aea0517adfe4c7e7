"""The commands `acl list`, `group list`, `node list` and `host list`, which are aliases of `show`."""

from typing import Annotated, Any

import typer

from vswitchctl.cli.common import complete
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.errors import UserError


def add_list_command(group: typer.Typer, noun: str, description: str) -> None:
    """Add a `list` subcommand as an alias of `show`. For example, `acl list` runs `show acls`."""

    @group.command("list", help=f"List {description}. This command is the same as `vswitchctl show {noun}`.")
    def list_objects(
        ctx: typer.Context,
        topology_argument: Annotated[
            str | None,
            typer.Argument(
                metavar="[TOPOLOGY]",
                help="Select only the objects of this topology, as --topology does.",
                autocompletion=complete.topologies,
            ),
        ] = None,
        topology: complete.TopologyOption = None,
        host: complete.HostOption = None,
        json: JsonOption = False,
    ) -> None:
        if topology_argument is not None and topology is not None:
            raise UserError(
                "the topology is given both as an argument and with --topology", "omit --topology"
            )
        selected = topology if topology_argument is None else topology_argument
        arguments = [noun]
        if json:
            arguments.append("--json")
        if selected is not None:
            arguments.append(f"--topology={selected}")
        root: Any = ctx.find_root()
        show = root.command.get_command(root, "show")
        with show.make_context("show", arguments, parent=root) as show_context:
            show.invoke(show_context)
