"""The models of routers and their static routes in the topology file."""

from typing import Annotated

from pydantic import StrictBool

from vswitchctl.model.document import patterns
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.nat import Forward, OuterAddress, Pool, names_address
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
    names_joined_vm,
)


class RouterRoute(Entity):
    """A static route of a router."""

    to: RouteTarget = key(
        schema=patterns.ROUTE_TARGET,
        placeholder="10.2.0.0/24",
        examples=["default", "::/0"],
        description=(
            "The destination subnet of the route, such as 10.2.0.0/24. The value 'default' stands for "
            "0.0.0.0/0."
        ),
    )
    via: Address = key(
        schema=patterns.ADDRESS,
        placeholder="10.1.0.1",
        examples=["192.0.2.1"],
        description=(
            "The IP address of the next hop. It must be in a subnet of one of the router's networks, unless "
            "it is link-local or you set 'network'. On a router with 'through_host', leave it out to open "
            "a further network of the host."
        ),
    )
    network: Name | None = key(
        None,
        since="0.9.0",
        description=(
            "The network in which the next hop is, even if its address is outside the network's subnets. "
            "Default: the network that has the address, or the outside network for a link-local address."
        ),
    )
    mac: Mac | None = key(
        None,
        schema=patterns.MAC,
        description=(
            "The MAC address of the next hop, if the next hop is behind an uplink. Default: the daemon "
            "resolves the MAC address with ARP or neighbour discovery."
        ),
    )
    through_host: StrictBool = key(
        False,
        since="0.10.0",
        description=(
            "If true, the exit host forwards to this subnet through any of its devices, such as a VPN. On a "
            "router with 'through_host', leave out 'via' instead of writing this key. Default: false."
        ),
    )


class Router(Entity):
    """A distributed router forwards packets between networks.

    The first bridge that receives a packet routes that packet.
    """

    tenant: Name
    networks: Annotated[tuple[Name, ...], ONE_OR_MANY] = key(
        schema=patterns.NAME,
        examples=[["red-web", "red-db"]],
        placeholder="[red-web, red-db]",
        description="The names of the networks that the router connects. Each network must have a 'gateway'.",
    )
    connects: Annotated[tuple[Name, ...], ONE_OR_MANY] = key(
        (),
        schema=patterns.NAME,
        examples=["blue", ["blue", "green"]],
        description="The other tenants whose networks the router may connect to. Default: none.",
    )
    routes: Annotated[tuple[RouterRoute, ...], ONE_OR_MANY] = key(
        (), description="The static routes of the router. Default: none."
    )
    outside: Name | None = key(
        None,
        since="0.2.0",
        exclude_if=None,
        description=(
            "The name of the network on the outside of the router's NAT. Several routers can share an "
            "outside network. Default: no NAT."
        ),
    )
    nat: Pool | None = key(
        None,
        schema=patterns.POOL,
        description=(
            "The router's source NAT address in the outside network. You can also give a pool of "
            "addresses, such as 198.51.100.16/30. Default: no source NAT. Without source NAT, an "
            "interface needs a floating IP to reach the outside network."
        ),
    )
    floating: dict[OuterAddress, EndText] = key(
        default_factory=dict,
        since="0.3.0",
        since_if=names_joined_vm,
        later_values=[("0.13.0", names_address)],
        schema={"type": "object", "propertyNames": patterns.IPV4, "additionalProperties": patterns.TEXT},
        examples=[{"198.51.100.11": "web1"}],
        description=(
            "The floating IPs (one-to-one NAT), as a mapping from an outside address to a target. Write "
            "the target as 'node', 'node:interface', NETWORK/DOMAIN or a virtual IP. Default: none."
        ),
    )
    forwards: Annotated[tuple[Forward, ...], ONE_OR_MANY] = key(
        (), description="The port forwards from the outside network to interfaces. Default: none."
    )
