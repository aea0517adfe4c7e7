"""API views for drawing a network map: the nodes and links of all topologies, with their status."""

from pydantic import Field

from vswitchctl.model.views.common import Status, View


class MapInterface(View):
    """A node's interface on the network map, with its network and that network's router."""

    end: str = Field(description="The name of the interface, such as 'web1:eth0'.")
    network: str
    router: str = Field("", description="The router of the network, if the network has one.")
    addresses: tuple[str, ...] = Field((), description="The IP addresses, without their prefix lengths.")


class MapNode(View):
    """A node of a topology, with the host that the node is currently on."""

    topology: str
    name: str
    kind: str = Field(
        description="The kind of the node: bridge, linux-bridge, namespace, vm, tun, host-port, wireguard, "
        "uplink, overlay or lan."
    )
    host: str = Field(
        "",
        description=(
            "The host that the node is currently on. Empty for a LAN or an overlay, because these "
            "nodes span several hosts."
        ),
    )
    tenant: str = ""
    networks: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    macs: tuple[str, ...] = ()
    acls: tuple[str, ...] = ()
    interfaces: tuple[str, ...] = Field(
        (), description="The interfaces of the node that can be the source or the destination of a trace."
    )
    attachments: tuple[MapInterface, ...] = Field(
        (), description="The network of each interface, in the same order as the field `interfaces`."
    )
    devices: tuple[str, ...] = Field((), description="The network devices of the host that an uplink uses.")
    vlans: tuple[int, ...] = Field((), description="The VLAN IDs that an uplink carries, in ascending order.")
    tier: int | None = Field(
        None,
        description=(
            "The row of a bridge in a drawing, which is its distance from the nearest bridge with endpoints. "
            "Null for other nodes, and for the bridges of a ring or a mesh."
        ),
    )
    column: int | None = Field(None, description="The position of the bridge in that row, from the left.")
    status: Status
    reason: str = ""
    source: str | None = Field(None, description="The 'file:line' that declares the node, if known.")


class MapLink(View):
    """A link between two nodes of a topology, or the cable from an uplink to its physical LAN."""

    topology: str
    name: str
    a: str = Field(description="The node at one end of the link.")
    b: str
    status: Status
    reason: str = ""
    emulate: str = Field("", description="The values of the key `emulate`, as in 'rate 10mbit, delay 5ms'.")
    rate: int | None = Field(None, description="The emulated rate of each direction in bit/s, if any.")


class NetworkMap(View):
    """The nodes and links of all topologies, for drawing a network map."""

    host: str = Field(description="The host that sent this reply.")
    nodes: tuple[MapNode, ...]
    links: tuple[MapLink, ...]


class TraceEnds(View):
    """The values of `source` and `to` for a trace."""

    source: str
    to: str
    topology: str = Field(description="The topology of the ends, if one of them is on the map.")
    source_address: str = Field("", description="The address by which the source interface was selected.")
