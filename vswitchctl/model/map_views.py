"""The network map: hosts, nodes and links of all topologies with their status, for a picture. No I/O."""

from __future__ import annotations

from pydantic import Field

from vswitchctl.model.views import Status, View


class MapInterface(View):
    """An interface of a node, with the facts that decide which interface a path uses."""

    end: str = Field(description="The name of the interface: 'web1:eth0'.")
    network: str
    router: str = Field("", description="The router of the network, if the network has one.")


class MapNode(View):
    """A node of a topology, where it is now."""

    topology: str
    name: str
    kind: str = Field(description="bridge, linux-bridge, namespace, vm, tun, uplink, overlay or lan")
    host: str = Field("", description="its current host; '' of what joins hosts")
    tenant: str = ""
    networks: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    macs: tuple[str, ...] = ()
    acls: tuple[str, ...] = ()
    interfaces: tuple[str, ...] = Field((), description="ends that a trace may begin and end at")
    attachments: tuple[MapInterface, ...] = Field(
        (), description="The network of each interface, in the order of `interfaces`."
    )
    status: Status
    reason: str = ""
    source: str | None = Field(None, description="'file:line' that declares it, where known")


class MapLink(View):
    """A link between two nodes of a topology, or the cable from an uplink to its physical LAN."""

    topology: str
    name: str
    a: str = Field(description="the node at one end")
    b: str
    status: Status
    reason: str = ""


class NetworkMap(View):
    """All topologies as one picture."""

    host: str = Field(description="the host that answers")
    nodes: tuple[MapNode, ...]
    links: tuple[MapLink, ...]
