"""The API views of OpenFlow groups and port counters, and the flow filter of the routes under /stats."""

from datetime import datetime

from pydantic import BaseModel, ConfigDict, Field

from vswitchctl.model.views.common import OnHost, View
from vswitchctl.model.views.flow_structure import ActionView, Value

FLOW_KINDS = ("flow", "flowdesc")
"""Both routes list the flows. `flowdesc` is the name that OpenFlow 1.5 has for this list."""


class BucketView(View):
    """A bucket of an OpenFlow group."""

    weight: int
    watch_port: int | None = Field(description="The port that must be up for the bucket to be used.")
    watch_group: int | None
    actions: tuple[ActionView, ...]
    packets: int
    bytes: int


class FlowGroupView(OnHost):
    """An OpenFlow group with its counters."""

    topology: str
    bridge: str
    number: int = Field(description="The ID of the group.")
    type: str = Field(description="One of `all`, `select`, `indirect` and `ff`.")
    packets: int
    bytes: int
    buckets: tuple[BucketView, ...]


class PortCountersView(OnHost):
    """The counters of a bridge's port. `rx` is the traffic that has entered the bridge."""

    topology: str
    bridge: str
    number: int = Field(description="The OpenFlow port number.")
    device: str
    peer: str = Field("", description="The interface or the node that the port is linked to.")
    entity: str = Field("", description="The object that the port belongs to, such as 'links/s1--s2'.")
    read_at: datetime | None = Field(None, description="When the host has read the counters.")
    down: bool = Field(False, description="True if the port is set down or has no carrier.")
    rx_packets: int
    tx_packets: int
    rx_bytes: int
    tx_bytes: int
    rx_dropped: int
    tx_dropped: int
    rx_errors: int
    tx_errors: int


class StatsFilter(BaseModel):
    """The flows that a request of Ryu's ofctl_rest selects. A number may be written as text."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    table_id: Value = "ALL"
    out_port: Value = "ANY"
    out_group: Value = "ANY"
    cookie: Value = 0
    cookie_mask: Value = 0
    priority: Value = -1
    flags: Value = 0
    match: dict[str, Value] = {}
