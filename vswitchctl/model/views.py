"""API views: answers of the REST API, which the command line shows. Frozen pydantic models, no I/O."""

from __future__ import annotations

from datetime import datetime
from enum import StrEnum
from typing import Any, ClassVar, Literal, Self

from pydantic import ConfigDict, Field, PrivateAttr

from vswitchctl.model.domains import Transport
from vswitchctl.model.plan_views import DeclaredPlan
from vswitchctl.model.query import FlowPlace
from vswitchctl.model.view import View as View  # noqa: PLC0414  # other modules import it from here

Octets = bytes
"""By another name, where a field is called bytes."""


class RequestBody(View):
    """What a caller sends. Its validator is built at once, with the route that takes it.

    FastAPI silences a warning of pydantic meanwhile, but not later.
    """

    model_config = ConfigDict(defer_build=False)


class OnHost(View):
    """Something of one host. Lists of such views are of all hosts (`api/fan_out.py`)."""

    host: str = Field("", description="the host that it is on")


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
    """in-sync: as declared. applying: work under way. pending: waits for something outside.

    bypasses: its frames do not pass the switch. failed: see the reason.
    stale: unknown, for the daemon cannot read the outside system now.
    """

    IN_SYNC = "in-sync"
    APPLYING = "applying"
    PENDING = "pending"
    BYPASSES = "bypasses"
    FAILED = "failed"
    STALE = "stale"


class ChangeView(View):
    host: str = Field("", description="where it is; '' in a plan of one host")
    action: Literal["add", "change", "remove"]
    kind: str = Field(
        description="namespace, linux-bridge, veth, tap, tun, bridge, port, host-port, meter, flow"
    )
    name: str
    entity: str = Field(description="e.g. 'nodes/web1'")
    reason: str
    source: str | None = Field(None, description="'file:line' of the entity, where known")
    detail: str = Field("", description="what is set, or old -> new")


class FlowCount(View):
    """The number of flow changes on a bridge, for they are many; `changes` lists each on request."""

    host: str = ""
    bridge: str
    add: int = 0
    change: int = 0
    remove: int = 0


class ImpactLine(View):
    """Pairs of endpoints that are gained or lost for one reason; `source` and `to` are the first of them."""

    gained: bool
    traffic: tuple[str, ...]
    pairs: int
    source: str
    to: str
    networks: tuple[str, str]
    reason: str = Field(description="what decides afterwards")
    line: str | None = Field(None, description="'file:line' of it, where known")
    before: str = Field(description="what decides now")
    before_line: str | None = None
    ends_connections: bool = Field(description="both ends stay, so connections that are open end")


class FlowBudget(View):
    host: str = ""
    bridge: str
    before: int
    after: int


class AclBudget(View):
    """Flows of an ACL on each bridge that uses it."""

    acl: str
    before: int
    after: int


class OutsideView(View):
    """A way between an endpoint and an outer network, by address translation (NAT)."""

    incoming: bool = Field(description="it is reached from outside; else it reaches the outside")
    endpoint: str
    address: str = Field(description="by which it is known outside, of a pool the first and the last")
    service: str = Field("", description="of a port forward: 'tcp 8080'")
    line: str | None = Field(None, description="'file:line' of what says so")

    @property
    def text(self) -> str:
        """'web1:eth0 → outside, as 198.51.100.11'."""
        line = f" ({self.line})" if self.line else ""
        if not self.incoming:
            return f"{self.endpoint} → outside, as {self.address}{line}"
        service = f", {self.service}" if self.service else ""
        return f"outside → {self.endpoint}, at {self.address}{service}{line}"


class ImpactView(View):
    """The impact of an apply. gained, lost, ending: pairs of endpoints, once for each kind of traffic."""

    gained: int
    lost: int
    ending: int = Field(description="of those lost, where both ends stay: open connections end")
    lines: tuple[ImpactLine, ...] = Field(description="the first 20, the most pairs first")
    more: int = Field(0, description="lines that are left out")
    replugged: tuple[str, ...] = Field((), description="entities with devices or ports that go or change")
    bridges: tuple[FlowBudget, ...] = ()
    acls: tuple[AclBudget, ...] = ()
    most_flows: int = Field(description="flows that an ACL may have")
    outside_gained: tuple[OutsideView, ...] = Field((), description="ways out and in that are new (NAT)")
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
    generation: int = Field(description="the stored generation this plan was made against; 0 where none is")
    changes: tuple[ChangeView, ...]
    flows: tuple[FlowCount, ...] = ()
    warnings: tuple[str, ...] = ()
    foreign: tuple[str, ...] = Field((), description="objects of others on our bridges, left alone")
    impact: ImpactView | None = Field(None, description="where it was asked for")
    database: str = Field("", description="the intent database that the host follows, as in `HostView`")
    addresses: dict[str, tuple[str, ...]] = Field(
        default_factory=dict, description="interface -> its addresses, where they are chosen anew"
    )
    kept: tuple[str, ...] = Field(
        (), description="nodes that stay although the document lacks them: each was added by itself"
    )
    findings: tuple[str, ...] = Field((), description="warnings of a file that was sent, with their lines")
    declared: DeclaredPlan | None = Field(
        None, description="the change in the terms of the topology file; null in a reply to another host"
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
    addresses: tuple[str, ...] = Field((), description="of an interface, with their prefix lengths")


class TopologyView(View):
    name: str
    description: str = ""
    generation: int
    applied: int = Field(description="the generation last verified on this host")
    status: Status
    reason: str = ""
    nodes: int
    networks: int
    links: int
    confirm_by: datetime | None = Field(
        None, description="when the last change is rolled back unless it is confirmed; null where it stays"
    )


class PartView(OnHost):
    """The part of a topology that a host has, and its state there."""

    topology: str
    generation: int = Field(description="the generation last verified there; 0 while the part is not in sync")
    status: Status
    reason: str = ""
    entities: tuple[EntityStatus, ...] = Field((), description="those that are not in sync there")


class HostView(View):
    """A host registered in the intent database. What only its daemon knows is empty while that is silent."""

    name: str
    status: Status
    reason: str = ""
    problems: tuple[str, ...] = Field(
        (), description="what is wrong with its servers and its member of the intent database"
    )
    reachable: bool = Field(True, description="whether its daemon answered just now")
    address: str = Field("", description="where it answers other hosts")
    labels: dict[str, str] = Field(
        default_factory=dict, description="what topologies say it is; all of it where they disagree"
    )
    version: str = Field("", description="of vswitchctl")
    applied: dict[str, int] = Field(
        default_factory=dict, description="topology -> the generation that it was made to match last"
    )
    datapath: str = Field("", description="the datapath type of bridges declared 'auto'")
    ovs_version: str = ""
    topologies: int = 0
    flows: int = 0
    last_sync_seconds: float | None = Field(None, description="how long the last reconciliation took")
    libvirt: Transport = Field("", description="how other hosts' libvirts reach its own")
    database: str = Field(
        "",
        description="the intent database that it follows: the UUID of the cluster, or the server's address"
        " where it has no member; '' for a file of its own",
    )
    time: float | None = Field(None, description="its clock when it answered, in seconds since 1970")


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
    towards: str = Field("", description="of a tunnel: the bridge at its other end")
    members: str = Field(
        "", description="of a bond: its interfaces and their states, 'eth1 active, eth2 down'"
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
    """How far another host is with an operation."""

    host: str
    state: OperationState
    reason: str = ""


class OperationView(View):
    """An apply, roll-back or destroy under way.

    done/total count changes; total grows while the plan becomes known.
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
    by: str = Field("", description="the caller: 'uid 0' at the unix socket, 'token NAME' by TCP")
    hosts: tuple[HostProgress, ...] = Field((), description="the other hosts of the topology")


class FlowView(OnHost):
    """A flow, as text and in words. Every field is there, unless the caller chose some.

    match and actions are as ovs-ofctl(8) has them; words say the same with names for numbers.
    """

    bridge: str = ""
    table: str = Field("", description="the table's name, its number where we have no such table")
    table_id: int = 0
    priority: int = 0
    match: str = ""
    actions: str = ""
    words: str = Field("", description="match and actions with the names of networks, ports and tables")
    cookie: str = ""
    entity: str = Field("", description="'topology/kind/name' that it is there for, '' if unknown")
    rule: int = Field(
        0,
        description="of an ACL the rule, of a router the route, floating address or port forward, from 1; "
        "0: none of them",
    )
    source: str | None = Field(None, description="'file:line' of the rule, else of the entity, where known")
    packets: int = 0
    bytes: int = 0
    packets_per_second: float | None = Field(None, description="where a window was asked for")
    bytes_per_second: float | None = Field(None, description="where a window was asked for")
    age: float = Field(0.0, description="seconds since the flow was added")
    idle_timeout: int = 0
    hard_timeout: int = 0
    drift: Literal["", "missing", "differs", "stale"] = Field(
        "", description="of source=diff: declared and not there, other than declared, no longer declared"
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
    """A rule of an ACL, and its hit counts on all bridges.

    Of a connection, packets of the side that opened it count, for each is matched against the rules.
    """

    owner = "acls/{acl}"
    identity = "topology", "acl", "number"

    topology: str
    acl: str
    number: int = Field(description="its place in the ACL, from 1")
    direction: str
    action: str
    words: str = Field(description="what it matches")
    description: str = ""
    source: str | None = Field(None, description="'file:line' of the rule, else of its ACL")


class AclLogLine(View):
    """A packet that matched a rule with a log."""

    owner = "interfaces/{interface}"

    number: int = Field(description="counts from 1, anew with each start of the daemon")
    time: datetime
    topology: str
    acl: str
    rule: int = Field(description="its place in the ACL, from 1")
    verdict: str
    direction: str
    interface: str = Field("", description="node:interface that has the ACL")
    bridge: str
    packet: str = Field(description="in words: protocol, source, destination, ports")
    description: str = ""
    source: str | None = Field(None, description="'file:line' of the rule, else of its ACL, where known")
    left_out: int = Field(0, description="packets of the rule beyond its rate since its line before")


class Problem(View):
    """RFC 9457 problem document."""

    type: str = "about:blank"
    title: str
    status: int
    detail: str = ""
    remedy: str = ""
    findings: tuple[dict[str, Any], ...] = ()
