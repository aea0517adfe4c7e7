"""API views of topologies, hosts, bridges, ports, links and tenants, with their sync status."""

from datetime import datetime
from typing import Literal

from pydantic import Field

from vswitchctl.model.state.domains import Transport
from vswitchctl.model.views.common import OnHost, Status, View


class EntityStatus(View):
    entity: str
    status: Status
    reason: str = ""
    source: str | None = None
    addresses: tuple[str, ...] = Field(
        (), description="The IP addresses with their prefix lengths, if the topology object is an interface."
    )


class TopologyView(View):
    name: str
    description: str = ""
    generation: int
    applied: int = Field(description="The latest generation that this host has applied and verified.")
    status: Status
    reason: str = ""
    nodes: int
    networks: int
    links: int
    confirm_by: datetime | None = Field(
        None,
        description=(
            "The deadline for confirming the last change. An unconfirmed change is rolled back at this "
            "time. Null if no confirmation is needed."
        ),
    )


class PartView(OnHost):
    """The sync status of a topology on one host."""

    topology: str
    generation: int = Field(
        description=(
            "The generation number of the topology on this host. A host that is in sync reports the "
            "generation that it has applied and verified. Any other host reports 0."
        )
    )
    status: Status
    reason: str = ""
    is_awaited: bool = Field(
        False, description="True if the host only waits for something normal, such as the spanning tree."
    )
    entities: tuple[EntityStatus, ...] = Field(
        (), description="The topology objects that are not in sync on the host."
    )
    manual_changes: tuple[EntityStatus, ...] = Field(
        (),
        description="The objects that were changed by hand in a sandbox, and stay so until the next apply.",
    )
    gateways: tuple[str, ...] = Field(
        (), description="The networks on a physical LAN whose active gateway is this host."
    )


class HostView(View):
    """A host that is registered in the cluster's configuration database.

    Some fields come from the host's daemon. They are empty while that daemon is unreachable.
    """

    name: str
    status: Status
    reason: str = ""
    problems: tuple[str, ...] = Field(
        (),
        description=(
            "Problems with the servers that vswitchctl needs on this host. For example, the host's "
            "database server may have a problem with its cluster membership."
        ),
    )
    reachable: bool = Field(True, description="True if the host's daemon replied during this request.")
    maintenance: bool = Field(False, description="True if the host is in maintenance.")
    absent: bool = Field(
        False, description="True if the host is off, after its maintenance has found it safe to switch off."
    )
    member: bool = Field(False, description="True if the host stores the database of a cluster.")
    gateways: tuple[str, ...] = Field(
        (),
        description="The networks on a LAN whose active gateway is this host, as 'TOPOLOGY/NETWORK'.",
    )
    uplink_mtus: dict[str, int] = Field(
        default_factory=dict, description="The present MTU of each NIC of the host's uplinks, in bytes."
    )
    address: str = Field(
        "", description="The address on which the host's daemon accepts requests from other hosts."
    )
    labels: dict[str, str] = Field(
        default_factory=dict,
        description=(
            "The labels of the host, as declared in the topology files. If a label has different "
            "values in different files, all values are shown."
        ),
    )
    version: str = Field("", description="The version of vswitchctl on the host.")
    applied: dict[str, int] = Field(
        default_factory=dict,
        description="A mapping from each topology name to the latest generation that the host has applied.",
    )
    datapath: str = Field(
        "", description="The datapath type that the host uses for bridges with 'datapath: auto'."
    )
    can_encrypt: bool | None = Field(
        None,
        description=(
            "True if the host can encrypt tunnels, which needs the kernel datapath and WireGuard. Null if "
            "that is unknown."
        ),
    )
    ovs_version: str = ""
    topologies: int = 0
    flows: int = 0
    last_sync_seconds: float | None = Field(
        None, description="The duration of the last reconciliation, in seconds."
    )
    libvirt: Transport = Field(
        "",
        description=(
            "The transport that other hosts use to connect to this host's libvirt: 'tls' or 'tcp'. Empty "
            "if libvirt accepts no remote connections."
        ),
    )
    database: str = Field(
        "",
        description=(
            "The intent database that the host uses. For a cluster member, the value is the UUID of "
            "the cluster. For a remote database, the value is the address of the server. For a "
            "standalone database file, the value is empty."
        ),
    )
    time: float | None = Field(
        None, description="The time on the host's clock when the host replied, in seconds since 1970."
    )


class BridgeView(OnHost):
    name: str
    kind: Literal["bridge", "linux-bridge"]
    topology: str
    datapath: str = ""
    dpid: str = Field("", description="The datapath ID in 16 hexadecimal digits, if the bridge is connected.")
    controlled: bool = Field(False, description="True if a user's controller installs the bridge's flows.")
    ports: int = 0
    flows: int = 0
    foreign_flows: int = 0
    foreign_groups: int | None = Field(
        None,
        description=(
            "The number of OpenFlow groups that another program has added or changed. Null if "
            "the groups were not read."
        ),
    )
    third_party_apps: tuple[str, ...] = Field(
        (), description="The OpenFlow apps from other packages that have flows on the bridge."
    )
    read_error: str = Field("", description="The reason why the flows or the groups could not be counted.")
    status: Status
    reason: str = ""


class PortView(OnHost):
    owner = "{entity}"

    bridge: str
    name: str
    ofport: int | None = None
    type: str = ""
    towards: str = Field(
        "", description="The bridge at the other end of the tunnel, if the port is a tunnel."
    )
    members: str = Field(
        "",
        description=(
            "The members of a bond and their states, such as 'eth1 active, eth2 down'. Empty if the port "
            "is not a bond."
        ),
    )
    topology: str
    entity: str
    status: Status
    reason: str = ""


class LinkView(OnHost):
    owner = "links/{name}"

    topology: str
    name: str
    a: str
    b: str
    kind: str
    cost: int
    emulate: str = Field("", description="The values of the key `emulate`, as in 'rate 10mbit, delay 5ms'.")
    devices: str = ""
    status: Status
    reason: str = ""


class TenantView(View):
    owner = "tenants/{name}"

    topology: str
    name: str
    networks: tuple[str, ...]
    namespaces: tuple[str, ...]
    endpoints: int
    status: Status
    reason: str = ""
