"""API views of the current traffic of a host, and of the traffic that a topology allows."""

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import OnHost, View
from vswitchctl.model.views.verify import CellView, EndpointsView, TrafficView

TrafficVerdict = Literal["allowed", "audited", "blocked", "rejected", "dropped"]
Varying = Literal["source", "to", "protocol", "port"]


class ObservedTraffic(View):
    """The connections or dropped packets that share a source, a destination, a port and a verdict."""

    topology: str
    generation: int = Field(0, description="The generation to which the rule number and the line refer.")
    tenant: str = ""
    source: str = Field("", description="The interface that sends the traffic. Empty if it is unknown.")
    source_address: str = Field("", description="The source IP address. Empty if it is unknown.")
    to: str = Field("", description="The interface that the traffic is sent to. Empty if it is unknown.")
    to_address: str = Field("", description="The destination IP address. Empty if it is unknown.")
    protocol: str = Field("", description="The protocol, such as 'tcp', 'arp' or '47'. Empty if unknown.")
    port: int | None = Field(None, description="The destination port, if the datapath has recorded it.")
    varying: tuple[Varying, ...] = Field(
        (), description="The fields that describe only the first packet. Later packets may differ in them."
    )
    verdict: TrafficVerdict = Field(
        description="The verdict. `audited` means that the traffic passes only because of audit mode."
    )
    interface: str = Field("", description="The interface whose ACLs gave the verdict, if any.")
    direction: Literal["in", "out", ""] = Field("", description="The direction at that interface.")
    acl: str = Field("", description="The ACL of the deciding rule. Empty if no rule decides.")
    rule: int = Field(0, description="The number of the deciding rule, or 0.")
    line: str | None = Field(None, description="The 'file:line' of the deciding rule or object.")
    reason: str = Field("", description="An explanation of the verdict, if no rule decides.")
    brief: str = Field("", description="The reason for the drop without its place, if that is shorter.")
    unmatched: bool = Field(False, description="True if the ACLs block the packet because no rule matches.")
    trace_source: str = Field("", description="The `source` with which a trace repeats this traffic.")
    trace_to: str = Field("", description="The `to` of that trace, which is the destination before any NAT.")
    trace_port: int | None = Field(None, description="The `port` of that trace.")
    count: int = Field(0, description="The number of tracked connections, or the number of dropped packets.")


class HostTraffic(OnHost):
    """The current traffic of one host."""

    traffic: tuple[ObservedTraffic, ...] = ()
    gaps: tuple[str, ...] = Field((), description="The reasons why the list `traffic` is incomplete.")


class ReachabilityView(View):
    """The traffic that a topology allows between groups of endpoints. The flows are not checked."""

    topology: str
    generation: int
    traffic: tuple[TrafficView, ...]
    groups: tuple[EndpointsView, ...]
    cells: tuple[CellView, ...]
