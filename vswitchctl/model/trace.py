"""Packet traces through the switches: requests, results, and dropped packets. No I/O."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final, Literal, Self

from pydantic import Field, model_validator

from vswitchctl.model.views import OnHost, RequestBody, View

Protocol = Literal["icmp", "tcp", "udp", "sctp", "any"]


class TraceRequest(RequestBody):
    """A packet to trace, to an end or an address: one that opens a connection, and the reply."""

    source: str = Field(
        description="an end, 'web1:eth0'; maybe behind TOPOLOGY/; a node with one interface; an uplink;"
        " a VM as NETWORK/DOMAIN; a Linux bridge; a device that is a port;"
        " a bridge, with in_port in the packet"
    )
    to: str | None = Field(
        None, description="an end, likewise, or an IP address; without, the packet's headers decide"
    )
    protocol: Protocol = Field("icmp", description="`any`: a frame of an unknown EtherType")
    port: int | None = Field(None, ge=0, le=0xFFFF, description="of tcp, udp and sctp: where it goes")
    source_port: int = Field(
        50000, ge=0, le=0xFFFF, description="with that of a connection under way, its state is looked up"
    )
    version: Literal[4, 6] | None = Field(None, description="of IP; None: what both ends have, 4 first")
    size: int = Field(0, ge=0, le=0xFFFF, description="octets of the IP packet; 0: it is a short one")
    packet: str = Field(
        "",
        description="header fields that are other than so, as ovs-fields(7) has them: 'tcp,ip_src=10.1.0.66'",
    )
    established: bool = Field(
        False, description="it is of an established connection, from the end that opened it"
    )
    ct_state: str = Field("", description="what conntrack says of it: 'est|rpl', '+rel'")
    connection: str = Field(
        "",
        description="headers of the packet that opened the connection that it is of, or, of an ICMP error,"
        " that it is about: conntrack is asked for it",
    )


class Hop(View):
    """A flow that the packet matched."""

    bridge: str
    table: str
    priority: int | None = Field(None, description="None: no flow of the table matched")
    match: str = ""
    actions: tuple[str, ...] = ()
    words: str = ""
    cookie: str = ""
    entity: str = Field("", description="what the flow is there for")
    rule: int = 0
    source: str | None = Field(None, description="'file:line' of the rule, else of the entity")


Verdict = Literal["delivered", "blocked", "rejected", "dropped", "answered", "elsewhere"]


class FaultView(OnHost):
    """A fault that loses packets which the flows would forward. GET /health lists the same fault."""

    owner = "{entity}"

    topology: str = ""
    entity: str = ""
    kind: str = Field("", description="The kind of the faulty part, such as 'uplink'.")
    name: str = Field("", description="The name of the faulty part.")
    reason: str
    remedy: str = ""


StageKind = Literal[
    "source", "port-security", "limit", "outbound-acl", "router", "nat", "switch", "link", "vlan", "tunnel",
    "inbound-acl", "foreign-flow", "fault", "destination",
]  # fmt: skip


class Stage(View):
    """One stage of a packet's path, such as an ACL, a router or a tunnel."""

    kind: StageKind
    text: str = Field(description="What happens to the packet in this stage, in plain words.")
    stops: bool = Field(False, description="True if the packet does not get past this stage.")
    host: str = Field("", description="The host on which the stage begins.")
    bridge: str = Field("", description="The bridge on which the stage begins.")
    to_host: str = Field("", description="The host to which a link, a VLAN or a tunnel carries the packet.")
    entity: str = Field("", description="The entity that decides, as 'topology/kind/name'.")
    rule: int = Field(0, description="The number of the entity's deciding rule or route, or 0.")
    source: str | None = Field(None, description="The 'file:line' of the rule. Default: the entity's line.")
    vlan: int | None = Field(None, description="The VLAN ID with which the packet is tagged.")
    vni: int | None = Field(None, description="The network identifier in a tunnel.")
    before: str = Field("", description="The address before NAT. It includes the port if the port changes.")
    after: str = Field("", description="The address after NAT, in the same form.")


class Way(View):
    """One direction. decided: which of the hops decided, from 0; None where none did."""

    packet: str = Field(description="as it enters, in the form of ovs-fields(7)")
    bridge: str
    verdict: Verdict
    sentence: str
    hops: tuple[Hop, ...]
    decided: int | None = None
    reached: tuple[str, ...] = Field((), description="ends, uplinks and Linux bridges that it came to")
    states: tuple[str, ...] = Field((), description="what conntrack says, for each time it is asked")
    fault: FaultView | None = Field(None, description="The fault that loses the packet, if there is one.")
    unresolved: tuple[str, ...] = Field(
        (), description="Addresses on the path whose MAC address the switch has not learned yet."
    )
    stages: tuple[Stage, ...] = Field(
        (), description="A summary of the path, up to the destination or the stage that stops the packet."
    )


class TraceView(View):
    """The result of a trace: the packet, and the reply to it where it arrives."""

    source: str
    to: str
    sentence: str = Field(description="both directions in one")
    delivered: bool = Field(description="it arrives, and so does its answer where one was traced")
    forth: Way
    back: Way | None = None


_BRIDGE, _FLOW = r"[^\s-]\S*", r"[a-z]\w*[=,]\S+"

HARMLESS: Final = {
    "ofproto/trace": (_BRIDGE, _FLOW),
    "ofproto/trace-packet-out": (_BRIDGE, _FLOW, r"resubmit\(,\d{1,3}\)"),
    "dpctl/dump-conntrack": (r"(netdev|system)@ovs-(netdev|system)", r"zone=\d{1,5}"),
}
"""ovs-vswitchd(8): commands of a trace, and the forms of their arguments. With others, such as `-generate` or
a packet, a trace would send something."""


class SwitchCommand(View):
    """A command of a trace to a host's Open vSwitch. It changes nothing."""

    command: Literal["ofproto/trace", "ofproto/trace-packet-out", "dpctl/dump-conntrack"]
    arguments: tuple[str, ...]

    @model_validator(mode="after")
    def _harmless(self) -> Self:
        forms = HARMLESS[self.command]
        if len(forms) != len(self.arguments) or not all(map(re.fullmatch, forms, self.arguments)):
            raise ValueError(f"no trace uses {self.command} in this way")
        return self


MOST_COMMANDS = 256
"""Maximum of one call: each takes ovs-vswitchd some milliseconds."""


class SwitchCommands(RequestBody):
    """Commands to a host's Open vSwitch, in one call."""

    commands: tuple[SwitchCommand, ...] = Field(max_length=MOST_COMMANDS)


class SwitchAnswer(View):
    """text: as Open vSwitch prints it. refused: why it does not."""

    text: str = ""
    refused: str = ""


class SwitchAnswers(View):
    """One for each command, in their order."""

    answers: tuple[SwitchAnswer, ...]


LIVE_SECONDS = 10.0
LIVE_SECONDS_MAX = 3600.0
LIVE_COUNT_MAX = 100_000


class LiveQuery(View):
    """A filter of dropped packets, with a timeout and a maximum number."""

    source: str | None = None
    to: str | None = None
    packet: str = ""
    count: int | None = None
    timeout: float = LIVE_SECONDS


class DroppedPacket(View):
    """A packet that the switch dropped, of a kind that it drops now.

    Its headers are those of the first one of its kind: others may differ in fields that no flow matched.
    """

    time: datetime
    host: str = Field("", description="The host that dropped it, if several hosts were watched.")
    packet: str = Field(description="its headers, in the form of ovs-fields(7)")
    entered: str = Field(description="where it came in: an end, an uplink, a Linux bridge, a bridge")
    topology: str
    tenant: str = Field("", description="of where it came in, where that is one's")
    bridge: str = Field(description="where it was dropped")
    table: str
    verdict: Verdict
    sentence: str
    entity: str = Field("", description="'topology/kind/name' of the deciding flow")
    rule: int = 0
    source: str | None = Field(None, description="'file:line' of the rule, else of the entity")
    packets: int = Field(description="of its kind, since it was looked for")
    packets_per_second: float = Field(description="since the line of its kind before")
    left_out: int = Field(0, description="kinds that were dropped at the same time and are not shown")
