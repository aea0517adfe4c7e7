"""API views: answers of the REST API, which the command line shows. Frozen pydantic models, no I/O."""

from __future__ import annotations

from datetime import datetime
from enum import StrEnum
from typing import Any, ClassVar, Literal, Self

from pydantic import ConfigDict, Field, PrivateAttr

from vswitchctl.model.state.domains import Transport
from vswitchctl.model.views.base import View as View  # noqa: PLC0414  # other modules import it from here
from vswitchctl.model.views.flow_query import FlowPlace
from vswitchctl.model.views.plan import DeclaredPlan

Octets = bytes
"""By another name, where a field is called bytes."""


class RequestBody(View):
    """What a caller sends. Its validator is built at once, with the route that takes it.

    FastAPI silences a warning of pydantic meanwhile, but not later.
    """

    model_config = ConfigDict(defer_build=False)


class OnHost(View):
    """Something of one host. Lists of such views are of all hosts (`api/fan_out.py`)."""

    host: str = Field("", description="The host that the object is on.")


class Counted(OnHost):
    """An object with counters on several hosts, which are added up. host: '' of their sum.

    identity: fields that identify it on each.
    """

    identity: ClassVar[tuple[str, ...]]

    packets: int = 0
    bytes: int = 0

    def plus(self, other: Self) -> Self:
        """The sum with another host's counters."""
        counts = {"packets": self.packets + other.packets, "bytes": self.bytes + other.bytes}
        return self.model_copy(update={"host": "", **counts})


class Status(StrEnum):
    """Whether the configuration of a host matches the topology.

    `in-sync` means that the object is configured as declared. `applying` means that changes are in progress.
    `pending` means that the object waits for something outside vswitchctl, such as the start of a VM.
    `bypasses` means that the frames of the interface do not pass through the switch. `failed` means that an
    error occurred, which the field `reason` describes. `stale` means that the status is unknown, because the
    daemon currently cannot read the state of a system such as Open vSwitch or libvirt.
    """

    IN_SYNC = "in-sync"
    APPLYING = "applying"
    PENDING = "pending"
    BYPASSES = "bypasses"
    FAILED = "failed"
    STALE = "stale"


class ChangeView(View):
    host: str = Field(
        "", description="The host on which the change is made. Empty if the plan covers only one host."
    )
    action: Literal["add", "change", "remove"]
    kind: str = Field(
        description=(
            "The kind of the changed resource: namespace, linux-bridge, veth, tap, tun, bridge, port, "
            "host-port, meter or flow."
        )
    )
    name: str
    entity: str = Field(
        description="The topology object that the changed resource belongs to, such as 'nodes/web1'."
    )
    reason: str
    source: str | None = Field(
        None, description="The 'file:line' that declares the topology object, if known."
    )
    detail: str = Field(
        "", description="The settings of the resource, or the changed settings in the form 'old -> new'."
    )


class FlowCount(View):
    """The number of flows that are added, changed and removed on a bridge.

    The list `changes` contains the individual flows only if the request asks for flows.
    """

    host: str = ""
    bridge: str
    add: int = 0
    change: int = 0
    remove: int = 0


class ImpactLine(View):
    """Pairs of endpoints that gain or lose connectivity for the same reason.

    `source` and `to` show the first pair.
    """

    gained: bool
    traffic: tuple[str, ...]
    pairs: int
    source: str
    to: str
    networks: tuple[str, str]
    reason: str = Field(description="The reason why the traffic is allowed or blocked after the change.")
    line: str | None = Field(
        None,
        description=(
            "The 'file:line' of the rule or topology object that allows or blocks the traffic after "
            "the change, if known."
        ),
    )
    before: str = Field(description="The reason why the traffic is allowed or blocked before the change.")
    before_line: str | None = None
    ends_connections: bool = Field(
        description=(
            "True if the change closes the open connections between the two endpoints. Always false if "
            "the change deletes one of the endpoints."
        )
    )


class FlowBudget(View):
    host: str = ""
    bridge: str
    before: int
    after: int


class AclBudget(View):
    """The number of flows that an ACL needs on each bridge that uses the ACL, before and after the change."""

    acl: str
    before: int
    after: int


class OutsideView(View):
    """A path through NAT between an endpoint and an outside network."""

    incoming: bool = Field(
        description=(
            "True for connections from the outside network to the endpoint. False for connections from the "
            "endpoint to the outside network."
        )
    )
    endpoint: str
    address: str = Field(
        description=(
            "The outside address of the endpoint. For a NAT pool, the value has the first and the last "
            "address of the pool."
        )
    )
    service: str = Field("", description="The protocol and the port of a port forward, such as 'tcp 8080'.")
    line: str | None = Field(
        None, description="The 'file:line' that declares the source NAT, floating IP or port forward."
    )

    @property
    def text(self) -> str:
        """Return the path as one line of text."""
        if self.incoming:
            path = (
                f"inbound connections that reach endpoint {self.endpoint} through NAT address {self.address}"
            )
            path += f", {self.service}" if self.service else ""
        else:
            path = (
                f"outbound connections that endpoint {self.endpoint} opens through NAT address {self.address}"
            )
        return f"{path} ({self.line})" if self.line else path


class ImpactView(View):
    """The impact of an apply on connectivity and on the number of flows.

    The fields `gained`, `lost` and `ending` count each pair of endpoints once for each traffic class.
    """

    gained: int
    lost: int
    ending: int = Field(
        description=(
            "The number of endpoint pairs whose open connections are interrupted by the change. Pairs "
            "with a deleted endpoint are not counted."
        )
    )
    lines: tuple[ImpactLine, ...] = Field(
        description=(
            "The 20 connectivity changes that affect the most endpoint pairs, sorted by the number of pairs."
        )
    )
    more: int = Field(
        0,
        description="The number of additional connectivity changes that are not listed in the field `lines`.",
    )
    replugged: tuple[str, ...] = Field(
        (), description="The topology objects whose devices or ports are deleted or changed."
    )
    bridges: tuple[FlowBudget, ...] = ()
    acls: tuple[AclBudget, ...] = ()
    most_flows: int = Field(description="The limit on the number of OpenFlow flows for one ACL.")
    outside_gained: tuple[OutsideView, ...] = Field(
        (), description="The new NAT paths, both inbound and outbound, that result from the change."
    )
    outside_lost: tuple[OutsideView, ...] = ()

    def located(self, host: str) -> Self:
        """The same, with the host in each bridge."""
        bridges = tuple(one.model_copy(update={"host": host}) for one in self.bridges)
        return self.model_copy(update={"bridges": bridges})

    def beside(self, *others: ImpactView) -> Self:
        """The same with the cost on other machines. Reachability is of the topology, and listed once."""
        views: tuple[ImpactView, ...] = (self, *others)
        return self.model_copy(
            update={
                "replugged": tuple(sorted({entity for view in views for entity in view.replugged})),
                "bridges": tuple(bridge for view in views for bridge in view.bridges),
            }
        )


class PlanView(View):
    """The changes that an apply would make if it ran now.

    `declared` describes the changes in the terms of the topology file, such as a new ACL rule. `changes` and
    `flows` list the devices and flows that the hosts would add, change or remove.
    """

    topology: str
    generation: int = Field(
        description=(
            "The generation number of the stored topology when the plan was made. The number is 0 if the "
            "topology is not stored yet."
        )
    )
    changes: tuple[ChangeView, ...]
    flows: tuple[FlowCount, ...] = ()
    warnings: tuple[str, ...] = ()
    foreign: tuple[str, ...] = Field(
        (),
        description=(
            "The objects that other software added to vswitchctl's bridges. vswitchctl does not change "
            "these objects."
        ),
    )
    impact: ImpactView | None = Field(
        None,
        description="The impact of the change on connectivity. Null unless the request asked for the impact.",
    )
    database: str = Field(
        "",
        description=(
            "The intent database that the host uses: the UUID of a cluster, the address of a remote "
            "server, or empty for a standalone database file."
        ),
    )
    addresses: dict[str, tuple[str, ...]] = Field(
        default_factory=dict,
        description=(
            "A mapping from each interface to the new IP addresses that the interface gets from `ip: auto`."
        ),
    )
    kept: tuple[str, ...] = Field(
        (),
        description=(
            "The nodes that were added individually with `vswitchctl node set` and are not in the "
            "topology file. These nodes are not deleted."
        ),
    )
    findings: tuple[str, ...] = Field(
        (), description="The warnings about the topology file in the request, with their line numbers."
    )
    declared: DeclaredPlan | None = Field(
        None,
        description=(
            "A description of the change in terms of the objects and keys of the topology file. Null "
            "if the request came from the daemon of another host."
        ),
    )

    @property
    def empty(self) -> bool:
        """Check whether an apply would leave the network unchanged. A new description is not a change.

        The plan is also empty for a new topology that needs no device or flow, because such a topology only
        describes what already exists.
        """
        declared = self.declared.changes if self.declared is not None and self.generation else ()
        return not self.changes and not self.flows and all(change.cosmetic for change in declared)

    def located(self, host: str) -> Self:
        """The same, with the host in each part."""
        return self.model_copy(
            update={
                "changes": tuple(one.model_copy(update={"host": host}) for one in self.changes),
                "flows": tuple(one.model_copy(update={"host": host}) for one in self.flows),
                "warnings": tuple(f"{host}: {text}" for text in self.warnings),
                "foreign": tuple(f"{host}: {text}" for text in self.foreign),
                "impact": self.impact and self.impact.located(host),
            }
        )

    def beside(self, *others: PlanView) -> Self:
        """The same with what would change on other machines."""
        names = ("changes", "flows", "warnings", "foreign")
        parts = {name: [one for view in (self, *others) for one in getattr(view, name)] for name in names}
        impacts = [view.impact for view in others if view.impact is not None]
        impact = self.impact and self.impact.beside(*impacts)
        return self.model_copy(
            update={**{name: tuple(part) for name, part in parts.items()}, "impact": impact}
        )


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
    """The part of a topology that is on one host, with the status of that part."""

    topology: str
    generation: int = Field(
        description=(
            "The generation number of the topology on this host. A host that is in sync reports the "
            "generation that it has applied and verified. Any other host reports 0."
        )
    )
    status: Status
    reason: str = ""
    entities: tuple[EntityStatus, ...] = Field(
        (), description="The topology objects that are not in sync on the host."
    )


class HostView(View):
    """A host that is registered in the intent database.

    While the host's daemon does not reply, the fields that only the daemon knows are empty.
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
    ports: int = 0
    flows: int = 0
    foreign_flows: int = 0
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


class OperationState(StrEnum):
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class HostProgress(View):
    """The progress of an operation on another host."""

    host: str
    state: OperationState
    reason: str = ""


class OperationView(View):
    """An operation: an apply, a rollback or a destroy.

    `done` and `total` count changes. `total` can grow while the daemon is still computing the plan.
    """

    id: str
    topology: str
    kind: Literal["apply", "rollback", "destroy"]
    generation: int
    state: OperationState
    done: int = 0
    total: int = 0
    step: str = ""
    errors: tuple[str, ...] = ()
    seconds: float = 0.0
    by: str = Field(
        "",
        description=(
            "The caller that started the operation, such as 'uid 0' for the Unix socket or 'token NAME' "
            "for TCP."
        ),
    )
    hosts: tuple[HostProgress, ...] = Field(
        (), description="The progress of the operation on the other hosts of the topology."
    )


class FlowView(OnHost):
    """An OpenFlow flow. The reply contains every field, unless the request selects some fields.

    `match` and `actions` use the syntax of ovs-ofctl(8). `words` describes the same flow with names instead
    of numbers.
    """

    bridge: str = ""
    table: str = Field(
        "",
        description=(
            "The name of the OpenFlow table, or the table number if vswitchctl does not use the table."
        ),
    )
    table_id: int = 0
    priority: int = 0
    match: str = ""
    actions: str = ""
    words: str = Field(
        "",
        description=(
            "The match and the actions of the flow, with the names of networks, ports and tables instead "
            "of numbers."
        ),
    )
    cookie: str = ""
    entity: str = Field(
        "",
        description=(
            "The topology object that the flow belongs to, as 'topology/kind/name'. Empty if the "
            "object is unknown."
        ),
    )
    rule: int = Field(
        0,
        description=(
            "The number of the ACL rule, route, floating IP or port forward that the flow implements, "
            "starting at 1. The value is 0 for all other flows."
        ),
    )
    source: str | None = Field(
        None,
        description=(
            "The location of the flow's rule in the topology file, as 'file:line'. If the flow does "
            "not come from a rule, this field gives the location of the topology object that the flow "
            "belongs to. Null if the location is unknown."
        ),
    )
    packets: int = 0
    bytes: int = 0
    packets_per_second: float | None = Field(
        None,
        description=(
            "The traffic rate of the flow during the measurement window. Null unless the request has "
            "the parameter `window`."
        ),
    )
    bytes_per_second: float | None = Field(
        None,
        description=(
            "The traffic rate of the flow during the measurement window. Null unless the request has "
            "the parameter `window`."
        ),
    )
    age: float = Field(0.0, description="The number of seconds since the flow was added.")
    idle_timeout: int = 0
    hard_timeout: int = 0
    drift: Literal["", "missing", "differs", "stale"] = Field(
        "",
        description=(
            "The difference between the installed flow and the required flow, if the request has "
            "source=diff. `missing` means that a required flow is not installed. `differs` means that "
            "the installed flow differs from the required flow. `stale` means that an installed flow "
            "is no longer required."
        ),
    )
    _match: Octets = PrivateAttr(b"")

    @property
    def place(self) -> FlowPlace:
        return self.bridge, self.table_id, -self.priority, self._match

    def at(self, match: Octets) -> FlowView:
        """The same, with the match as the switch's own bytes, which order flows."""
        self._match = match
        return self


class AclRuleView(Counted):
    """An ACL rule, with its hit counters summed over all bridges.

    For a connection, the counters include only the packets from the side that opened the connection, because
    only these packets are matched against the rules.
    """

    owner = "acls/{acl}"
    identity = "topology", "acl", "number"

    topology: str
    acl: str
    number: int = Field(description="The position of the rule in the ACL, starting at 1.")
    direction: str
    action: str
    words: str = Field(description="A description of the traffic that the rule matches.")
    description: str = ""
    source: str | None = Field(
        None,
        description=(
            "The 'file:line' that declares the ACL rule. If that line is unknown, the value is the line of "
            "the ACL."
        ),
    )


class AclLogLine(View):
    """A log entry for a packet that matched an ACL rule with logging enabled."""

    owner = "interfaces/{interface}"

    number: int = Field(
        description=(
            "The sequence number of the log entry. The numbers start again at 1 each time the daemon starts."
        )
    )
    time: datetime
    topology: str
    acl: str
    rule: int = Field(description="The position of the rule in the ACL, starting at 1.")
    verdict: str
    direction: str
    interface: str = Field("", description="The interface that has the ACL, as 'node:interface'.")
    bridge: str
    packet: str = Field(
        description="A description of the packet: the protocol, the source, the destination and the ports."
    )
    description: str = ""
    source: str | None = Field(
        None,
        description=(
            "The 'file:line' that declares the ACL rule. If that line is unknown, the value is the line of "
            "the ACL."
        ),
    )
    left_out: int = Field(
        0,
        description=(
            "The number of packets that matched the ACL rule but were not logged, because the log rate "
            "limit was exceeded. The count starts at the previous log entry of the rule."
        ),
    )


class Problem(View):
    """An error reply in the format of RFC 9457 (problem details)."""

    type: str = "about:blank"
    title: str
    status: int
    detail: str = ""
    remedy: str = ""
    findings: tuple[dict[str, Any], ...] = ()
