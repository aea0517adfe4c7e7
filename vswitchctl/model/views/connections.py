"""API views of conntrack entries, the MAC table (FDB), meters (rate limits) and queues."""

from dataclasses import dataclass
from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import OnHost, View


@dataclass(frozen=True, slots=True)
class ConnectionQuery:
    """A filter for connections. Empty fields match everything.

    `interface` also accepts a node name, and `address` also accepts a subnet. `address` and `port` match the
    source or the destination.
    """

    topology: str | None = None
    tenant: str | None = None
    network: str | None = None
    interface: str | None = None
    protocol: str | None = None
    address: str | None = None
    port: int | None = None
    state: str | None = None

    @property
    def whole_zones(self) -> bool:
        """Check whether the filter selects whole conntrack zones rather than individual connections."""
        return not (self.protocol or self.address or self.state) and self.port is None

    @property
    def everything(self) -> bool:
        return self == ConnectionQuery()


class EndsView(View):
    """One direction of a connection."""

    source: str
    destination: str
    source_port: int | None = Field(None, description="The source port. Null if the protocol has no ports.")
    destination_port: int | None = None
    icmp_id: int | None = None
    icmp_type: int | None = None
    icmp_code: int | None = None
    packets: int = Field(
        0,
        description=(
            "The number of packets in this direction. The value is 0 if the datapath does not count "
            "packets. The kernel datapath counts packets only if the sysctl nf_conntrack_acct is enabled."
        ),
    )
    bytes: int = 0


class ConnectionView(OnHost):
    """A conntrack entry that is used for ACLs or for NAT.

    One connection can have several entries. Each interface with ACLs has its own entry, and so does a router
    that applies NAT.
    """

    owner = "{entity}"
    own_names = ("acls",)

    topology: str
    tenant: str
    network: str
    entity: str = Field(
        description="The topology object that represents the interface, such as 'interfaces/web1:eth0'."
    )
    interface: str
    direction: Literal["in", "out", ""] = Field(
        "",
        description=(
            "The direction of the connection: `in` if a peer connected to the interface, or `out` if the "
            "interface opened the connection. Empty if neither address of the connection is declared in "
            "the topology."
        ),
    )
    protocol: str
    original: EndsView
    reply: EndsView
    state: str = Field("", description="The state of a TCP or SCTP connection. Empty for other protocols.")
    timeout: int | None = Field(
        None,
        description="The number of seconds until the conntrack entry expires if no further packet arrives.",
    )
    zone: int
    mark: int
    labels: str = "0x0"
    denied: bool = Field(
        False,
        description=(
            "True if an ACL rule denied the connection after the connection was opened (conntrack mark "
            "1). The replies of a denied connection are dropped."
        ),
    )
    acls: tuple[str, ...] = Field(
        (),
        description=(
            "All ACLs of the interface. The ACL that allowed the connection is not known, because "
            "conntrack does not record it."
        ),
    )
    router: str = Field(
        "",
        description=(
            "The router that translates the connection (NAT), if any. The original direction and the reply "
            "direction of a translated connection have different addresses or ports."
        ),
    )
    source: str | None = Field(None, description="The 'file:line' that declares the interface, if known.")


class FlushView(View):
    """The result of deleting connections.

    The ACLs treat later packets of a deleted connection as the start of a new connection.
    """

    flushed: int = Field(description="The number of deleted conntrack entries.")
    left: int = Field(
        0,
        description=(
            "The number of matching connections that were not deleted, because Open vSwitch cannot delete "
            "these connections individually."
        ),
    )
    reason: str = Field("", description="The reason why some matching connections were not deleted.")


MacKind = Literal["declared", "learned", "refused"]


@dataclass(frozen=True, slots=True)
class MacQuery:
    """A filter for MAC table entries. An entry must match every field that is not None."""

    topology: str | None = None
    tenant: str | None = None
    network: str | None = None
    bridge: str | None = None
    mac: str | None = None
    kind: MacKind | None = None


class MacView(OnHost):
    """An entry of a switch's MAC table (FDB)."""

    owner = "{entity}"

    topology: str
    tenant: str
    network: str
    mac: str
    kind: MacKind
    bridge: str = Field(
        description=(
            "The bridge on which the MAC address is declared or was learned. Empty for a gateway, "
            "because a gateway's MAC address is on all bridges."
        )
    )
    port: str = Field(
        "",
        description=(
            "The interface, bridge or uplink that the port connects to, such as 'web1:eth0', 'br-b' or "
            "'lan0'."
        ),
    )
    device: str = Field("", description="The network device of the port.")
    ofport: int | None = None
    entity: str = Field(description="The topology object that this MAC table entry belongs to.")
    ip: tuple[str, ...] = Field(
        (),
        description=(
            "The IP addresses that the topology declares for this MAC address. For a VM, the list has the "
            "addresses that libvirt reports."
        ),
    )
    age: float | None = Field(
        None,
        description=(
            "The number of seconds since the MAC address was first seen on this port. Null for a declared "
            "MAC address."
        ),
    )
    ageing: int | None = Field(
        None,
        description=(
            "The ageing time of a learned MAC address in seconds. The entry expires if the address sends "
            "no frame for this time."
        ),
    )
    is_port_full: bool = Field(
        False,
        description=(
            "True if the port has learned as many MAC addresses in this network as its `learn_limit` allows, "
            "so that further machines behind it are not listed. Always false if you select a MAC address."
        ),
    )
    source: str | None = Field(
        None, description="The 'file:line' that declares the topology object, if known."
    )


class MeterBandView(View):
    """A band of an OpenFlow meter, which acts on the traffic above its rate."""

    type: str = Field(description="Either `drop` or `dscp_remark`.")
    rate: int
    burst: int = Field(description="The burst size, or 0 if the switch chooses it.")
    prec_level: int = Field(description="The amount by which `dscp_remark` raises the drop precedence.")


class MeterView(OnHost):
    """An OpenFlow meter (rate limit) of a bridge, with counters of the received and the dropped traffic."""

    owner = "{entity}"

    bridge: str
    id: int
    topology: str = ""
    entity: str = Field(
        "",
        description=(
            "The topology object that the meter limits, such as 'interfaces/web1:eth0'. Empty if "
            "vswitchctl did not create the meter."
        ),
    )
    direction: Literal["in", "out", ""] = Field(
        "",
        description=(
            "The direction of the limited traffic: `in` is traffic to the interface, and `out` is traffic "
            "from the interface."
        ),
    )
    limits: str = Field(
        "",
        description="The kind of limit: rate, packets, broadcast, multicast, unknown-unicast or packet-ins.",
    )
    unit: Literal["kbps", "pps", ""] = ""
    rate: int = Field(0, description="The rate of the slowest band.")
    burst: int = Field(
        0, description="The burst size, in kilobits if `unit` is kbps, or in packets if `unit` is pps."
    )
    bands: tuple[MeterBandView, ...] = ()
    packets: int = Field(description="The number of packets that the meter has received.")
    bytes: int
    dropped_packets: int = Field(
        description="The number of packets that the meter dropped because the limit was exceeded."
    )
    dropped_bytes: int
    flows: int = Field(description="The number of flows that use the meter.")
    age: float = Field(description="The age of the meter in seconds.")
    foreign: bool = Field(
        False,
        description=(
            "True if vswitchctl did not create this object. vswitchctl reports foreign objects, but never "
            "changes them."
        ),
    )
    config: str = Field(description="The configuration of the meter, in the syntax of ovs-ofctl(8).")
    source: str | None = Field(
        None, description="The 'file:line' that declares the topology object, if known."
    )


class QueueView(OnHost):
    """A row of Open vSwitch's QoS or Queue table for a port on a vswitchctl bridge."""

    bridge: str
    port: str
    ofport: int | None = None
    topology: str = ""
    entity: str = Field(
        "",
        description=(
            "The topology object that the port belongs to. Empty if vswitchctl did not create the port."
        ),
    )
    qos: str = Field(
        description=(
            "The QoS type, such as linux-htb. With the type linux-noop, Open vSwitch does not change the "
            "qdisc of the device."
        )
    )
    foreign: bool = Field(
        description=(
            "True if vswitchctl did not create this object. vswitchctl reports foreign objects, but never "
            "changes them."
        )
    )
    queue: int | None = Field(
        None,
        description=(
            "The number of the queue. Null for the QoS record of the port. The QoS record holds the "
            "total rate of all queues."
        ),
    )
    sender: str = Field(
        "",
        description="The queue guarantees a minimum rate to this interface. Example: 'interfaces/web1:eth0'.",
    )
    config: dict[str, str] = Field(
        default_factory=dict, description="The other_config column of the queue or of the QoS record."
    )
    packets: int | None = Field(
        None,
        description=(
            "The number of packets that the queue has sent. For a QoS record, the value is the sum of all "
            "queues. Null if Open vSwitch does not count the packets."
        ),
    )
    bytes: int | None = None
    errors: int | None = None
