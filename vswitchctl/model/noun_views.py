"""API views of declared entities, of generations and of validation: frozen pydantic models. No I/O."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from pydantic import Field

from vswitchctl.model.intent import GenerationKind
from vswitchctl.model.nat import Forward
from vswitchctl.model.topology import Qos, RouterRoute
from vswitchctl.model.topology_views import TopologyDocument
from vswitchctl.model.views import RequestBody, Status, View


class DeclaredView(View):
    """An entity that a topology declares. entity: as owners and sources name it."""

    owner = "{entity}"

    topology: str
    name: str
    entity: str = Field(description="e.g. 'networks/red-web'")
    source: str | None = Field(None, description="'file:line' of the entity, where known")
    description: str = ""


class NetworkView(DeclaredView):
    """A network, and its status on this host."""

    own_names = ("routers",)

    tenant: str
    tag: int = Field(description="the VLAN tag that stands for it on links between bridges")
    subnets: tuple[str, ...] = ()
    gateway: tuple[str, ...] = ()
    mtu: int
    endpoints: int = Field(description="interfaces in it")
    routers: tuple[str, ...] = Field((), description="routers that have a way in and out of it")
    dhcp: str = Field("", description="the domain of its DHCP and DNS service; empty without one")
    status: Status
    reason: str = ""


class QosView(DeclaredView):
    """A QoS profile, and the interfaces that use it."""

    own_names = ("interfaces",)

    profile: Qos = Field(description="as the topology file has it")
    interfaces: tuple[str, ...] = Field((), description="'node:interface' of those that name it")


class GroupView(DeclaredView):
    """A group, and the ACLs that name it."""

    own_names = ("acls",)

    tenant: str = Field("", description="of its members; empty where it has none, but addresses")
    members: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    acls: tuple[str, ...] = Field((), description="ACLs with a rule that names it")


class RouterView(DeclaredView):
    """A router, and its status on this host."""

    tenant: str
    networks: tuple[str, ...] = ()
    connects: tuple[str, ...] = Field((), description="other tenants; it may have their networks, too")
    gateways: tuple[str, ...] = Field((), description="its addresses, by which it is a next hop")
    routes: tuple[RouterRoute, ...] = ()
    outside: str = Field("", description="The outside network. Empty if the caller may not see that network.")
    nat: str = Field("", description="The source NAT address, or 'FIRST-LAST' for a pool.")
    floating: dict[str, str] = Field(default_factory=dict, description="Each floating IP, with its target.")
    forwards: tuple[Forward, ...] = Field((), description="The port forwards.")
    status: Status
    reason: str = ""


class GenerationView(View):
    """A generation of a topology. One of kind `destroy` has no document."""

    topology: str
    generation: int
    time: datetime | None = Field(None, description="null if an older version stored it")
    kind: GenerationKind
    summary: str = Field(description="what it changed, in a line")
    host: str = Field("", description="the host that stored it")
    by: str = Field("", description="the caller: 'uid 0' at the unix socket, 'token NAME' by TCP")
    current: bool = Field(description="whether it is what is stored now")
    confirm_by: datetime | None = Field(
        None, description="when it is rolled back unless it is confirmed; null where it stays"
    )


class Draft(RequestBody):
    """A document to validate, and where each entity stands in its source."""

    topology: dict[str, Any] = Field(description="as a topology file has it; whatever is wrong is a finding")
    sources: dict[str, str] = Field(default_factory=dict, description="entity path -> 'file:line'")


class DocumentFindingView(View):
    """An error, a warning or a note about a document."""

    severity: str = Field(description="error or warning; in the list `notes`, the value is 'note'")
    file: str
    line: int = Field(0, description="0 if unknown")
    path: str = Field("", description="e.g. 'nodes.web1.interfaces.eth0.ip'")
    message: str
    remedy: str = ""


class AclCostView(View):
    """The flows that an ACL costs on each bridge that uses it."""

    acl: str
    rules: tuple[int, ...] = Field((), description="flows of each rule, in their order")
    flows: int


class ValidationView(View):
    """All findings in a document. valid: an apply would not refuse it for what it says."""

    valid: bool
    findings: tuple[DocumentFindingView, ...] = ()
    acls: tuple[AclCostView, ...] = ()
    notes: tuple[DocumentFindingView, ...] = Field(
        (), description="Policy that has no effect. A document with errors has no notes."
    )


class TopologyText(RequestBody):
    """A topology file."""

    text: str
    file: str = Field(
        "topology.yaml", max_length=255, description="its name: findings have it, its suffix says the format"
    )


class ReadTopology(View):
    """What a text says. document: null where it has an error."""

    document: TopologyDocument | None
    findings: tuple[DocumentFindingView, ...] = ()
    notes: tuple[DocumentFindingView, ...] = Field(
        (), description="Policy that has no effect. A document with errors has no notes."
    )
