"""The `show` command, which lists the objects of one type or shows one object in detail.

An object type, such as `networks` or `vms`, is called a noun. `nouns.py` lists the spellings of the nouns,
and `catalog.py` defines how the objects of each noun are read and printed.
"""

from typing import Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.show.completion import complete_name, complete_noun
from vswitchctl.cli.show.nouns import SPELLINGS
lazy from vswitchctl.cli.show.dispatch import show_objects
lazy from vswitchctl.cli.show.site import Site


def show(
    ctx: typer.Context,
    noun: Annotated[
        str,
        typer.Argument(
            metavar="NOUN",
            help=(
                f"The kind of object to show, in singular or plural: {', '.join(SPELLINGS)}. You can "
                "instead give the name of an object, an IP address or a topology file."
            ),
            autocompletion=complete_noun,
        ),
    ] = "topologies",
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]",
            help="The object to show in detail, as NAME or TOPOLOGY/NAME. Default: list all objects.",
            autocompletion=complete_name,
        ),
    ] = None,
    topology: Annotated[
        str | None,
        typer.Option(
            "--topology",
            metavar="NAME|FILE",
            help="Show only the objects of this topology.",
            autocompletion=complete.topologies,
        ),
    ] = None,
    host: complete.HostOption = None,
    json: JsonOption = False,
) -> None:
    """List networks, VMs, addresses, NAT and other objects, or show one object in detail.

    In 'show addresses', USED includes gateways, DHCP services, next hops, NAT and VMs that are shut off.
    RESERVED counts the unused addresses that are excluded from automatic assignment, and LEASED counts those
    on which a VM replies.

    In 'show leases', a lease is 'taken' if the VM replies at its address, and 'not taken' if it runs but does
    not reply. It is 'inactive' if the VM is off or has just started, and 'unknown' if its host cannot probe
    it.

    With --json, the key 'related' of a single object lists the objects that belong to it.
    """
    with context.client(ctx) as client:
        show_objects(ctx, Site(client, topology, context.invocation(ctx).missing), noun, name, json)
