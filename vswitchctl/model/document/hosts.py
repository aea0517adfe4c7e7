"""The models of hosts and static routes in the topology file."""

from typing import Annotated

from vswitchctl.model.document import patterns
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.document.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.spellings import (
    ONE_OR_MANY,
)
from vswitchctl.model.document.value_types import (
    Address,
    Entity,
    Mtu,
    Name,
    RouteTarget,
    TunnelAddress,
)


class Route(Entity):
    """A static route. You can add static routes to a namespace or to a host.

    A host uses its routes to reach the other hosts.
    """

    to: RouteTarget = key(
        schema=patterns.ROUTE_TARGET,
        placeholder="10.2.0.0/24",
        examples=["default", "10.2.0.0/24"],
        description=(
            "The destination subnet of the route, such as 10.2.0.0/24. The value 'default' stands for "
            "0.0.0.0/0."
        ),
    )
    via: Address = key(
        schema=patterns.ADDRESS,
        placeholder="10.1.0.1",
        examples=["10.1.0.1"],
        description="The IP address of the next hop.",
    )


class Host(Entity):
    """A host that runs the vswitchctl daemon.

    If a topology file has no `hosts` key, the topology runs on the host where you first applied the file.
    """

    address: TunnelAddress | None = key(
        None,
        description=(
            "The IPv4 or IPv6 address of this host's tunnel endpoint (VTEP). Include the prefix length if "
            "you set 'underlay'. Default: the host has no tunnels."
        ),
    )
    underlay: str | None = key(
        None,
        min_length=1,
        max_length=IFNAME_MAX,
        description=(
            "The network device that carries the tunnels to other hosts. vswitchctl assigns the host's "
            "'address' to this device. Tunnels on the userspace datapath need this key. Default: vswitchctl "
            "uses the existing addresses and routes of the host."
        ),
    )
    routes: Annotated[tuple[Route, ...], ONE_OR_MANY] = key(
        (),
        description=(
            "The static routes that this host uses to reach other hosts. You need a route if another "
            "host is outside the subnet of this host's 'address'. Default: none."
        ),
    )
    mtu: Mtu = key(1500, description="The MTU of the path to the other hosts, in bytes. Default: 1500.")
    labels: dict[Name, str] = key(
        default_factory=dict,
        description=(
            "Labels that describe the host, such as {rack: a}. Labels do not affect the network. Default: "
            "none."
        ),
    )
