"""The keys of routers and their routes."""

from __future__ import annotations

from typing import Annotated

from pydantic import (
    Field,
)

from vswitchctl.model.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.nat import Forward, OuterAddress, Pool
from vswitchctl.model.document.spellings import (
    ONE_OR_MANY,
)
from vswitchctl.model.document.value_types import (
    Address,
    EndText,
    Entity,
    Mac,
    Name,
    RouteTarget,
)


class RouterRoute(Entity):
    """A static route of a router."""

    to: RouteTarget = Field(
        description=(
            "The destination subnet of the route, such as 10.2.0.0/24. The value 'default' stands for "
            "0.0.0.0/0."
        )
    )
    via: Address = Field(
        description="The IP address of the next hop, which must be in one of the router's networks."
    )
    mac: Mac | None = Field(
        None,
        description=(
            "The MAC address of the next hop, if the next hop is behind an uplink. Default: the daemon "
            "resolves the MAC address with ARP or neighbour discovery."
        ),
    )


class Router(Entity):
    """A distributed router forwards packets between networks.

    The first bridge that receives a packet routes that packet.
    """

    tenant: Name
    networks: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        description="The names of the networks that the router connects. Each network must have a 'gateway'."
    )
    connects: Annotated[tuple[Name, ...], ONE_OR_MANY] = Field(
        (), description="The other tenants whose networks the router may connect to. Default: none."
    )
    routes: Annotated[tuple[RouterRoute, ...], ONE_OR_MANY] = Field(
        (), description="The static routes of the router. Default: none."
    )
    outside: Name | None = Field(
        None,
        description=(
            "The name of the network on the outside of the router's NAT. Several routers can share an "
            "outside network. Default: no NAT."
        ),
    )
    nat: Pool | None = Field(
        None,
        description=(
            "The router's source NAT address in the outside network. You can also give a pool of "
            "addresses, such as 198.51.100.16/30. Default: no source NAT. Without source NAT, an "
            "interface needs a floating IP to reach the outside network."
        ),
    )
    floating: dict[OuterAddress, EndText] = Field(
        default_factory=dict,
        description=(
            "The floating IPs (one-to-one NAT), as a mapping from an outside address to a target. Write "
            "the target as 'node', 'node:interface' or NETWORK/DOMAIN. Default: none."
        ),
    )
    forwards: Annotated[tuple[Forward, ...], ONE_OR_MANY] = Field(
        (), description="The port forwards from the outside network to interfaces. Default: none."
    )
