"""The keys of hosts and of static routes."""

from __future__ import annotations

from typing import Annotated

from pydantic import (
    Field,
)

from vswitchctl.model.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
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
from vswitchctl.model.kernel_limits import IFNAME_MAX


class Route(Entity):
    """A static route. You can add static routes to a namespace or to a host.

    A host uses its routes to reach the other hosts.
    """

    to: RouteTarget = Field(
        description=(
            "The destination subnet of the route, such as 10.2.0.0/24. The value 'default' stands for "
            "0.0.0.0/0."
        )
    )
    via: Address = Field(description="The IP address of the next hop.")


class Host(Entity):
    """A host that runs the vswitchctl daemon.

    If a topology file has no `hosts` key, the topology runs on the host where you first applied the file.
    """

    address: TunnelAddress | None = Field(
        None,
        description=(
            "The IPv4 or IPv6 address of this host's tunnel endpoint (VTEP). Include the prefix length if "
            "you set 'underlay'. Default: the host has no tunnels."
        ),
    )
    underlay: str | None = Field(
        None,
        min_length=1,
        max_length=IFNAME_MAX,
        description=(
            "The network device that carries the tunnels to other hosts. vswitchctl assigns the host's "
            "'address' to this device. Default: vswitchctl uses the existing addresses and routes of the "
            "host."
        ),
    )
    routes: Annotated[tuple[Route, ...], ONE_OR_MANY] = Field(
        (),
        description=(
            "The static routes that this host uses to reach other hosts. You need a route if another "
            "host is outside the subnet of this host's 'address'. Default: none."
        ),
    )
    mtu: Mtu = Field(1500, description="The MTU of the path to the other hosts, in bytes. Default: 1500.")
    labels: dict[Name, str] = Field(
        default_factory=dict,
        description=(
            "Labels that describe the host, such as {rack: a}. Labels do not affect the network. Default: "
            "none."
        ),
    )
