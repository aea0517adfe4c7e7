"""A single node with interfaces, and its links: the change of one in a running topology."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field

from vswitchctl.model.document.spellings import ONE_OR_MANY
from vswitchctl.model.topology import (
    EndpointNode,
    InterfaceAddress,
    Link,
    Namespace,
    Topology,
    Tun,
    Vm,
    link_name,
)


class NodeDocument(BaseModel):
    """A namespace or a VM with the same keys as in a topology file, and the links of its interfaces."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    node: Annotated[Namespace | Tun | Vm, Field(discriminator="kind")]
    links: Annotated[tuple[Link, ...], ONE_OR_MANY] | None = Field(
        None,
        description=(
            "The links that connect the node's interfaces to bridges. Default: the existing links are "
            "kept. In a topology with exactly one bridge, new interfaces are linked to that bridge by "
            "default."
        ),
    )
    addresses: dict[str, tuple[InterfaceAddress, ...]] = Field(
        default_factory=dict,
        description=(
            "The IP addresses of each interface that has `ip: auto`. In an API request, list the "
            "addresses that you prefer. The API response lists the assigned addresses."
        ),
    )

    def file_form(self) -> dict[str, Any]:
        """As plain data without defaults, with `ip: [auto]` as it was written."""
        data: dict[str, Any] = self.model_dump(mode="json", exclude_defaults=True)
        for interface in data["node"].get("interfaces", {}).values():
            chosen = interface.pop("chosen", None)
            if chosen is not None:
                interface["ip"] = [text for text in interface.get("ip", ()) if text not in chosen] + ["auto"]
        return data


@dataclass(frozen=True, slots=True)
class NodeChange:
    """One node, added, replaced or removed. node: None to remove it. sources: entity -> 'file:line'."""

    name: str
    node: Namespace | Vm | None
    links: tuple[Link, ...] = ()
    sources: Mapping[str, str] = field(default_factory=dict)

    def applied(self, topology: Topology) -> Topology:
        """The topology with this change; everything else in it is the same objects."""
        nodes = dict(topology.nodes)
        if self.node is None:
            nodes.pop(self.name, None)
        else:
            nodes[self.name] = self.node
        fresh = {link_name(link): link for link in self.links}
        own = set(map(id, links_at(topology, self.name)))
        links = [fresh.pop(link_name(link), None) if id(link) in own else link for link in topology.links]
        kept = tuple(link for link in links if link is not None)
        return topology.model_copy(update={"nodes": nodes, "links": (*kept, *fresh.values())})


def is_of(link: Link, node: str) -> bool:
    """Whether an end of the link is at an interface of the node."""
    a, b = link.ends
    return a.startswith(f"{node}:") or b.startswith(f"{node}:")


def node_document(topology: Topology, name: str) -> NodeDocument | None:
    """A node with its links, and the addresses that were chosen; None where there is none with interfaces.

    Whether it is `standalone` follows from how it is written, so that is left out.
    """
    node = topology.nodes.get(name)
    if not isinstance(node, EndpointNode):
        return None
    return NodeDocument(
        node=node.model_copy(update={"standalone": False}),
        links=tuple(link for link in links_at(topology, name) if link.kind != "vlan"),
        addresses={one: interface.chosen for one, interface in node.interfaces.items() if interface.chosen},
    )


def links_at(topology: Topology, node: str) -> tuple[Link, ...]:
    start = f"{node}:"
    return tuple(
        link for link in topology.links if link.ends[0].startswith(start) or link.ends[1].startswith(start)
    )


def entities_at(topology: Topology, name: str) -> tuple[str, ...]:
    """The entities of a node and its links, by the names that owners and sources use."""
    node = topology.nodes.get(name)
    interfaces = node.interfaces if isinstance(node, EndpointNode) else ()
    return (
        f"nodes/{name}",
        *(f"interfaces/{name}:{interface}" for interface in interfaces),
        *(f"links/{link_name(link)}" for link in links_at(topology, name)),
    )
