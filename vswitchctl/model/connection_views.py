"""API views of conntrack entries, the MAC table (FDB), meters (rate limits) and queues. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from pydantic import Field

from vswitchctl.model.views import OnHost, View


@dataclass(frozen=True, slots=True)
class ConnectionQuery:
    """A filter of connections. Conditions that are None, or '', are none; all others have to hold.

    interface: 'web1:eth0' or its node. address: an address or a subnet, of either side. port: likewise.
    state: of TCP and SCTP, in any case of letters.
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
        """Whether it selects every connection of its interfaces."""
        return not (self.protocol or self.address or self.state) and self.port is None

    @property
    def everything(self) -> bool:
        return self == ConnectionQuery()


class EndsView(View):
    """One direction of a connection."""

    source: str
    destination: str
    source_port: int | None = Field(None, description="where the protocol has ports")
    destination_port: int | None = None
    icmp_id: int | None = None
    icmp_type: int | None = None
    icmp_code: int | None = None
    packets: int = Field(
        0, description="0 where the datapath does not count: the kernel's needs nf_conntrack_acct"
    )
    bytes: int = 0


class ConnectionView(OnHost):
    """A conntrack entry of an interface with ACLs, or one that a router translates (NAT).

    A connection between two such interfaces has two. So has a translated one of an interface with ACLs.
    """

    owner = "{entity}"
    own_names = ("acls",)

    topology: str
    tenant: str
    network: str
    entity: str = Field(description="the interface, 'interfaces/web1:eth0'")
    interface: str
    direction: Literal["in", "out", ""] = Field(
        "", description="`in`: opened to the interface, `out`: by it; '' if neither end is a declared address"
    )
    protocol: str
    original: EndsView
    reply: EndsView
    state: str = Field("", description="of TCP and SCTP")
    timeout: int | None = Field(None, description="seconds until the entry expires, if no packet comes")
    zone: int
    mark: int
    labels: str = "0x0"
    denied: bool = Field(False, description="a rule denies it by now, so its answers are dropped (mark 1)")
    acls: tuple[str, ...] = Field((), description="the interface's: a connection does not remember its rule")
    router: str = Field(
        "", description="the router that translates it (NAT): the answers have another end than the packets"
    )
    source: str | None = Field(None, description="'file:line' of the interface, where known")


class FlushView(View):
    """The result of deleting connections. Later packets are matched against ACLs as if they opened one."""

    flushed: int = Field(description="number of deleted conntrack entries")
    left: int = Field(0, description="connections that were asked for and cannot be ended one by one")
    reason: str = Field("", description="why those are left")


MacKind = Literal["declared", "learned", "refused"]


@dataclass(frozen=True, slots=True)
class MacQuery:
    """A filter of MACs; conditions that are None are none."""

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
        description="where it is attached, or which bridge learned it; '' of a gateway: on all"
    )
    port: str = Field("", description="what is behind the port: 'web1:eth0', 'br-b', 'lan0'")
    device: str = Field("", description="the port's device")
    ofport: int | None = None
    entity: str = Field(description="what it is there for")
    ip: tuple[str, ...] = Field((), description="declared addresses; of virtual machines those libvirt knows")
    age: float | None = Field(
        None, description="of one that is not declared: seconds since it was first seen there"
    )
    ageing: int | None = Field(
        None, description="of a learned one: seconds without a frame until it ages out"
    )
    source: str | None = Field(None, description="'file:line' of the entity, where known")


class MeterView(OnHost):
    """A meter of a bridge: a rate limit, and what it let through and dropped."""

    owner = "{entity}"

    bridge: str
    id: int
    topology: str = ""
    entity: str = Field("", description="'interfaces/web1:eth0'; '' of a foreign meter")
    direction: Literal["in", "out", ""] = Field("", description="seen from the interface")
    limits: str = Field("", description="rate, packets, broadcast, multicast, unknown-unicast or packet-ins")
    unit: Literal["kbps", "pps", ""] = ""
    rate: int = 0
    burst: int = Field(0, description="in kilobits or packets")
    packets: int = Field(description="that came to it")
    bytes: int
    dropped_packets: int = Field(description="over the limit")
    dropped_bytes: int
    flows: int = Field(description="that use it")
    age: float = Field(description="seconds")
    foreign: bool = Field(False, description="not ours: reported, never touched")
    config: str = Field(description="as ovs-ofctl(8) writes a meter")
    source: str | None = Field(None, description="'file:line' of the entity, where known")


class QueueView(OnHost):
    """A QoS of a port of our bridges, or a queue of it, as the database has them."""

    bridge: str
    port: str
    ofport: int | None = None
    topology: str = ""
    entity: str = Field("", description="of the port; '' of a foreign one")
    qos: str = Field(description="the type: linux-htb, ...; linux-noop leaves the device's qdisc alone")
    foreign: bool = Field(description="not ours: reported, never touched")
    queue: int | None = Field(None, description="None: the QoS itself, with the rate of all its queues")
    sender: str = Field("", description="of a guaranteed rate: the interface, 'interfaces/web1:eth0'")
    config: dict[str, str] = Field(
        default_factory=dict, description="other_config of the queue, or of the QoS"
    )
    packets: int | None = Field(
        None, description="sent, of a QoS by all its queues; None where the switch does not count them"
    )
    bytes: int | None = None
    errors: int | None = None
