"""The `link` commands, which hold a link down for a rehearsal, and release it."""

from typing import Annotated

import typer

from vswitchctl.api_client.client import hold_path
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption, YesOption
from vswitchctl.cli.common.list_command import add_list_command
from vswitchctl.cli.common.output import print_json, print_text, require_consent, warning_line
from vswitchctl.cli.common.topology_argument import only_topology
from vswitchctl.shell_words import shell_word
lazy from vswitchctl.model.views.links import LinkHoldView

BridgeArgument = Annotated[
    str,
    typer.Argument(
        metavar="BRIDGE",
        help="The bridge, namespace or interface at one end.",
        autocompletion=complete.bridges,
    ),
]
PeerArgument = Annotated[
    str, typer.Argument(metavar="PEER", help="The other end.", autocompletion=complete.bridges)
]
NumberOption = Annotated[
    int, typer.Option(metavar="N", min=1, help="The number of one of several parallel links.")
]
TopologyOption = Annotated[
    str | None,
    typer.Option(
        help="The topology of the bridges. Default: the only topology.", autocompletion=complete.topologies
    ),
]


def register(app: typer.Typer) -> None:
    text = "List links, or hold one down to rehearse its failure."
    commands = typer.Typer(name="link", help=text, no_args_is_help=True)
    add_list_command(commands, "links", "the links")
    commands.command()(down)
    commands.command()(up)
    app.add_typer(commands)


def down(
    ctx: typer.Context,
    bridge: BridgeArgument,
    peer: PeerArgument,
    number: NumberOption = 1,
    topology: TopologyOption = None,
    silent: Annotated[
        bool, typer.Option("--silent", help="Only drop all frames, so that BFD or a controller must notice.")
    ] = False,
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """Hold a link or tunnel between two bridges, or the link of a namespace, down.

    It asks first if managed bridges have no other path. The hold outlasts restarts and changes of the
    topology, and 'status' reports it until you run 'link up' or remove the link.
    """
    with context.client(ctx) as client:
        path = hold_path(topology or only_topology(client), bridge, peer)
        view = client.one("GET", path, LinkHoldView, number=number)
        if view.splits and not view.held:
            warning_line(
                f"holding link {view.name} down cuts traffic, because these networks have no other path: "
                f"{', '.join(view.splits)}"
            )
            require_consent("Hold the link down?", yes)
        query = {"number": number, "allow_split": bool(view.splits), "silent": silent or None}
        view = client.one("PUT", path, LinkHoldView, **query)
    if json:
        print_json(view)
    else:
        option = "" if number == 1 else f" --number {number}"
        state = "silently loses all frames" if silent else "is held down"
        print_text(
            f"Link {view.name} of topology {view.topology} {state}. To end the rehearsal, run: "
            f"vswitchctl link up {shell_word(bridge)} {shell_word(peer)}{option} --topology {view.topology}"
        )


def up(
    ctx: typer.Context,
    bridge: BridgeArgument,
    peer: PeerArgument,
    number: NumberOption = 1,
    topology: TopologyOption = None,
    json: JsonOption = False,
) -> None:
    """End the hold of a link, or the wait of a flapping link, tunnel or uplink."""
    with context.client(ctx) as client:
        path = hold_path(topology or only_topology(client), bridge, peer)
        before = client.one("GET", path, LinkHoldView, number=number)
        client.send("DELETE", path, query={"number": number})
    if json:
        print_json(before.model_copy(update={"held": False}))
    else:
        state = (
            "is no longer held down"
            if before.held
            else "was not held down. If it was flapping, its wait has ended"
        )
        print_text(f"Link {before.name} of topology {before.topology} {state}.")
