"""The model of a link in the topology file, and helpers for the names of links and endpoints."""

from typing import Annotated, Final, Literal

from pydantic import Field

from vswitchctl.model.document.attributes import GraphElement
from vswitchctl.model.document.declaration import Quantity, key
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.document.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.emulation import Emulation
from vswitchctl.model.document.spellings import ANY_CASE
from vswitchctl.model.document.value_types import (
    EndText,
    Name,
    UdpPort,
)
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.model.identifiers import with_link_number

MAX_PARALLEL_LINKS: Final = 64

OpenFlowPort = Annotated[int, Field(ge=1, le=65279), Quantity("a port number")]
"""The range of ofport_request in ovs-vswitchd.conf.db(5)."""


class Link(GraphElement):
    """A link connects two nodes, or connects an interface to a bridge."""

    ends: tuple[EndText, EndText] = key(
        examples=[["web1:eth0", "br-a"], ["br-a", "br-b"]],
        placeholder='["web1:eth0", br-a]',
        description=(
            "The two nodes or interfaces that the link connects, each written as 'node' or 'node:interface'."
        ),
    )
    kind: Annotated[Literal["auto", "veth", "patch", "vxlan", "geneve", "vlan"], ANY_CASE] = key(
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
    encryption: Annotated[Literal["none"], ANY_CASE] | None = key(
        None,
        since="0.15.0",
        since_if=lambda _: False,  # The key is never stored, because each such tunnel has it.
        exclude_if=lambda value: value is None,
        description=(
            "A link between bridges of two hosts is a tunnel that cannot be encrypted, and must say so with "
            "'none'. To encrypt the traffic, link the bridges to an overlay instead."
        ),
    )
    cost: Annotated[int, Quantity("a link cost")] = key(
        1,
        ge=1,
        le=65535,
        description=(
            "The cost of the link. Unicast traffic shares the paths with the lowest total cost. Default: 1."
        ),
    )
    number: Annotated[int, Quantity("a link number")] = key(
        1,
        ge=1,
        le=MAX_PARALLEL_LINKS,
        since="0.10.0",
        description=(
            "The number that tells parallel links between two Open vSwitch bridges of one host apart. "
            "Default: 1."
        ),
    )
    ofports: dict[Name, OpenFlowPort] = key(
        default_factory=dict,
        since="0.11.0",
        examples=[{"s1": 3, "s2": 1}],
        description=(
            "The OpenFlow port numbers of the link, by the name of the bridge, which must have a controller. "
            "A veth device is then named as in Mininet, such as 's1-eth3', if that fits into 15 characters. "
            "Default: an existing port keeps its number, and a new one gets the next."
        ),
    )
    emulate: Emulation | None = key(
        None,
        since="0.11.0",
        examples=[{"rate": "10mbit", "delay": "5ms"}],
        description=(
            "The rate, delay and loss of the link in each direction. This key makes the link a veth pair. "
            "Default: none."
        ),
    )

    def __hash__(self) -> int:
        """Keep a link hashable, although some of its keys are dicts."""
        return hash((self.ends, self.number))

    @property
    def may_be_patch(self) -> bool:
        """Check whether the link's own keys allow patch ports. Its bridges decide the rest."""
        return self.kind in ("auto", "patch") and self.emulate is None

    @property
    def loses_everything(self) -> bool:
        return self.emulate is not None and self.emulate.loss_share == 1

    @property
    def nodes(self) -> tuple[str, str]:
        """Return the names of the two nodes, which are the ends without their interfaces."""
        # Many loops ask this of every link, and `split_end` would take several times as long.
        first, second = self.ends
        return first.partition(":")[0], second.partition(":")[0]

    @property
    def ways(self) -> tuple[tuple[str, str], tuple[str, str]]:
        """Return the two ends of the link in both orders: (a, b) and (b, a)."""
        return self.ends, self.ends[::-1]


def link_name(link: Link) -> str:
    """Return the name of a link, such as 'br-a--br-b' or 'br-a--br-b#2', whatever the order of its ends."""
    return with_link_number("--".join(sorted(link.ends)), link.number)


def link_id(link: Link) -> EntityId:
    return Section.LINKS.id(link_name(link))


def moved_link(link: Link, end: str, bridge: str) -> Link:
    """Return the link of an interface that has migrated to another bridge, which changes the link's name."""
    return link.model_copy(update={"ends": (end, bridge)})


def numbered_port_name(link: Link, bridge: str) -> str:
    """Return a port's name in Mininet, such as 's1-eth3', or '' if no number is stated or it is too long."""
    if bridge not in link.ofports:
        return ""
    name = f"{bridge}-eth{link.ofports[bridge]}"
    return name if len(name) <= IFNAME_MAX else ""


def port_name(topology: str, link: Link, bridge: str, peer: str) -> str:
    """Return the name of the veth device or patch port with which a link leads from a bridge to its peer."""
    return numbered_port_name(link, bridge) or device_name(
        topology, with_link_number(peer, link.number), bridge
    )


def link_key(a: str, b: str, number: int = 1) -> tuple[str, str]:
    """Return the two halves of a link's name, such as ('br-a', 'br-b#2'). They are in ascending order."""
    return min(a, b), with_link_number(max(a, b), number)
