"""The keys of links, and the names of their endpoints."""

from __future__ import annotations

from typing import Annotated, Literal

from vswitchctl.model.document.declaration import Quantity, key
from vswitchctl.model.document.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.value_types import (
    EndText,
    Entity,
    UdpPort,
)


class Link(Entity):
    """A link connects two nodes, or connects an interface to a bridge."""

    ends: tuple[EndText, EndText] = key(
        examples=[["web1:eth0", "br-a"], ["br-a", "br-b"]],
        placeholder='["web1:eth0", br-a]',
        description=(
            "The two nodes or interfaces that the link connects, each written as 'node' or 'node:interface'."
        ),
    )
    kind: Literal["auto", "veth", "patch", "vxlan", "geneve", "vlan"] = key(
        "auto",
        description=(
            "The type of the link. Use 'veth' or 'patch' on one host, and 'vxlan' or 'geneve' between "
            "hosts. vswitchctl sets 'vlan' on the links of VLAN interfaces. Default: auto, which selects a "
            "suitable type."
        ),
    )
    port: UdpPort | None = key(
        None,
        description=(
            "The UDP port of the tunnel, if the link is a tunnel. Default: 4789 for VXLAN, and 6081 for "
            "Geneve."
        ),
    )
    cost: Annotated[int, Quantity("a link cost")] = key(
        1,
        ge=1,
        le=65535,
        description=(
            "The cost of the link. Unicast traffic uses the path with the lowest total cost. Default: 1."
        ),
    )

    @property
    def ways(self) -> tuple[tuple[str, str], tuple[str, str]]:
        """Each end, with the other one."""
        return self.ends, self.ends[::-1]


def split_end(end: str) -> tuple[str, str]:
    """'web1:eth0' -> ('web1', 'eth0'); 'br-a' -> ('br-a', '')."""
    node, _, interface = end.partition(":")
    return node, interface


def link_name(link: Link) -> str:
    """The entity name of a link: its ends in order, so that swapping them changes nothing."""
    return "--".join(sorted(link.ends))
