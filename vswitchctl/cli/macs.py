"""The `macs` command, which lists the configured, learned and blocked MAC addresses."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json, print_views, warning_line
lazy from vswitchctl.model.views.connections import MacView

COLUMNS = ("NETWORK", "MAC", "KIND", "BRIDGE", "PORT", "AGE", "ADDRESSES")


class Kind(StrEnum):
    DECLARED = "declared"
    LEARNED = "learned"
    REFUSED = "refused"


def macs(
    ctx: typer.Context,
    mac: Annotated[str | None, typer.Argument(metavar="[MAC]", help="Show only this MAC address.")] = None,
    topology: complete.TopologyOption = None,
    tenant: complete.TenantOption = None,
    network: complete.NetworkOption = None,
    bridge: Annotated[
        str | None,
        typer.Option(
            help="Show only the addresses that are attached to this bridge or were learned by this bridge.",
            autocompletion=complete.bridges,
        ),
    ] = None,
    kind: Annotated[Kind | None, typer.Option(help="Show only the addresses of this kind.")] = None,
    host: complete.HostOption = None,
    json: JsonOption = False,
) -> None:
    """List the MAC address table (FDB).

    The table contains the addresses that a topology declares, the addresses that the switch has learned, and
    the addresses that port security has refused.
    """
    query = {
        "mac": mac,
        "topology": topology,
        "tenant": tenant,
        "network": network,
        "bridge": bridge,
        "kind": None if kind is None else kind.value,
    }
    with context.client(ctx) as client:
        views = client.list("/macs", MacView, **query)
    warn_of_full_ports(views)
    if json:
        print_json(views)
        return
    print_views(
        COLUMNS,
        (
            (
                view.network,
                view.mac,
                view.kind,
                view.bridge or "(every)",
                view.port,
                "" if view.age is None else f"{view.age:.0f} s",
                " ".join(view.ip),
            )
            for view in views
        ),
        views,
    )


def warn_of_full_ports(views: Iterable[MacView]) -> None:
    full = sorted({(view.port, view.network) for view in views if view.is_port_full})
    for port, network in full:
        warning_line(
            f"the list may lack machines behind {port}, which has learned as many MAC addresses in network "
            f"{network} as it may; to see them all, raise its 'learn_limit'"
        )
