"""Multi-tenancy of the API: what tokens of one tenant see, which is its own objects alone.

Default deny: a list has the views with an owner that is the tenant's; any other route is refused, unless
it takes a `TenantDep`. Objects of other tenants do not exist for a tenant: a request that names one raises
NotFound, without a suggestion of what was meant.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import fields, replace
from ipaddress import ip_address
from itertools import islice
from typing import Any, TypeVar

from vswitchctl.api.host import Host
from vswitchctl.api.tenant_names import has_entity, own_endpoint
from vswitchctl.api.tenant_views import own_nat_fields
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.errors import Forbidden, NotFound, Unreachable
from vswitchctl.features.routing.views import router_views
from vswitchctl.memo import Latest
from vswitchctl.model.document.device_names import service_end
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.model.views.acls import AclLogLine
from vswitchctl.model.views.common import View
from vswitchctl.model.views.connections import ConnectionQuery, MacQuery
from vswitchctl.model.views.entities import RouterView
from vswitchctl.model.views.flow_query import FlowQuery
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.inventory import TenantView, TopologyView
from vswitchctl.model.views.tokens import TenantName
from vswitchctl.model.views.topology import TopologyDetail
from vswitchctl.model.views.trace import FaultView, TraceRequest, TraceView, Way
from vswitchctl.model.views.vms import VmView
from vswitchctl.topology.queries.tenants import Own, own

HIDDEN_FAULT = FaultView(
    reason="there is a fault in the network infrastructure that the tenants share",
    remedy="Ask an admin to run: vswitchctl status",
)
"""A tenant sees this instead of a fault that could reveal the underlay or another tenant."""

OPEN_KINDS = ("nodes/", "links/")
"""Entities that packets of all tenants pass: bridges and the links between them."""


CONDITIONS = frozenset(
    (
        *("bridge", "table", "topology", "tenant", "network", "port", "entity", "acl", "rule", "cookie"),
        *("match", "packet", "source", "sort", "limit", "window", "after"),
    )
)
"""Conditions of a `FlowQuery` that tenants may use: what they reveal is checked here."""

ASKED = frozenset(("source", "to", "protocol", "port", "source_port", "version", "size"))
"""Of a `TraceRequest`, likewise. Header fields could make it a packet of another tenant."""


NAMING = {
    "network": ("network", ("networks",)),
    "interface": ("interface", ("interfaces", "nodes")),
    "acl": ("ACL", ("acls",)),
    "port": ("port", ("interfaces", "links", "nodes")),
    "entity": ("entity", ("",)),
}
"""Conditions that name an entity: its noun, and the kinds that it may be of."""

V = TypeVar("V", bound=View)


class Scopes:
    """Cache of what each tenant owns, computed once for each state of a topology. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._known: dict[tuple[str, str], Latest[Own | None]] = {}

    def of(self, document: Topology, tenant: str) -> Own | None:
        with self._lock:
            known = self._known.setdefault((document.name, tenant), Latest(own))
            return known(document, tenant)


class TenantScope:
    """What one tenant sees of this host."""

    def __init__(self, host: Host, tenant: TenantName, scopes: Scopes) -> None:
        self._host = host
        self._tenant = tenant
        self._scopes = scopes

    def _unseen(self, message: str) -> Forbidden:
        return Forbidden(
            message,
            (
                "ask an admin to create a token without a tenant restriction: vswitchctl token create "
                "--role viewer"
            ),
        )

    # -- ownership -----------------------------------------------------------------------------------------

    def _own(self) -> dict[str, Own]:
        """What the tenant owns, by topology."""
        found = {}
        for view in self._host.inventory.topologies():
            if self._tenant.within(view.name):
                mine = self._scopes.of(self._host.inventory.document(view.name), self._tenant.name)
                if mine is not None:
                    found[view.name] = mine
        return found

    def _own_in(self, topology: str) -> Own:
        """Raises NotFound, in the same words whether there is such a topology or not."""
        mine = self._own().get(topology)
        if mine is None:
            raise NotFound(f"unknown topology '{topology}'")
        return mine

    def views(self, views: Iterable[V]) -> tuple[V, ...]:
        """The tenant's own views, by the owner that they declare, without names of other tenants."""
        return self._views(views, self._own())

    def _views(self, views: Iterable[V], known: Mapping[str, Own]) -> tuple[V, ...]:
        return tuple(
            _without_others(view, known[topology])
            for view in views
            if (topology := getattr(view, "topology", "")) in known
            and _is_own(view, known[topology], self._tenant.name)
        )

    def reduced(self, views: Iterable[V], reduce: Callable[[V, Own], V | None]) -> tuple[V, ...]:
        """Return the tenant's own views after `reduce` has changed them. It returns None to hide a view."""
        known = self._own()
        results = (reduce(view, known[vars(view)["topology"]]) for view in self._views(views, known))
        return tuple(view for view in results if view is not None)

    def arguments(self, given: Mapping[str, Any], topology: str | None) -> dict[str, Any]:
        """The arguments of a list, or of a topology's, with the tenant in its query.

        Raises NotFound where one names what is not the tenant's.
        """
        found, asked = dict(given), {"topology": topology, **given}
        for name, value in given.items():
            if isinstance(value, MacQuery | ConnectionQuery):
                asked |= _conditions(value)
                found[name] = replace(value, tenant=str(self._tenant))
        self._check(asked)
        return found

    # -- what it sees --------------------------------------------------------------------------------------

    def topologies(self, *, everywhere: bool = False) -> tuple[TopologyView, ...]:
        known = self._own()
        tenants = {view.topology: view for view in self.tenants(everywhere=everywhere)}
        return tuple(
            _reduced(view, known[view.name], tenants.get(view.name))
            for view in self._host.inventory.topologies()
            if view.name in known
        )

    def topology(self, name: str, *, everywhere: bool = False) -> TopologyDetail:
        mine = self._own_in(name)
        detail = self._host.inventory.topology(name, everywhere=everywhere)
        return _reduced_detail(detail, mine, self.tenants(everywhere=everywhere))

    def details(self, *, everywhere: bool = False) -> tuple[TopologyDetail, ...]:
        known, tenants = self._own(), self.tenants(everywhere=everywhere)
        return tuple(
            _reduced_detail(detail, known[detail.view.name], tenants)
            for detail in self._host.inventory.details(everywhere=everywhere)
            if detail.view.name in known
        )

    def stored(self, topology: str) -> Stored:
        """With its generation, which is the whole topology's."""
        mine, stored = self._own_in(topology), self._host.inventory.stored(topology)
        sources = {entity: text for entity, text in stored.sources.items() if entity in mine.entities}
        return Stored(mine.document, stored.generation, {}, sources, places=stored.places)

    def routers(self, *, everywhere: bool = False) -> tuple[RouterView, ...]:
        """As the document has them: with the tenant's own networks and gateways alone."""
        found = []
        for view in self.views(self._host.inventory.list_with_status(router_views, everywhere=everywhere)):
            mine = self._own_in(view.topology)
            networks = mine.of("networks", view.networks)
            gateways = tuple(one for name in networks for one in mine.document.networks[name].gateway)
            kept = {"networks": networks, "gateways": tuple(map(str, gateways)), "connects": ()}
            found.append(view.model_copy(update={**kept, **own_nat_fields(view, mine)}))
        return tuple(found)

    def tenants(self, *, everywhere: bool = False) -> tuple[TenantView, ...]:
        return self.views(self._host.inventory.tenants(everywhere=everywhere))

    def lines(self, after: int = 0, timeout: float = 0.0) -> tuple[AclLogLine, ...]:
        """As `AclLog.lines`; those of other tenants do not end the wait."""
        deadline = time.monotonic() + timeout
        while True:
            lines = self._host.acl_log.lines(after, max(0.0, deadline - time.monotonic()))
            mine = self.views(lines)
            if mine or not lines or time.monotonic() >= deadline:
                return mine
            after = lines[-1].number

    def vms(self) -> tuple[VmView, ...]:
        """Domains with a NIC of the tenant's, and of their NICs these."""
        found = []
        for view in self._host.vms.vms():
            nics = self.views(view.nics)
            if nics:
                whole = len(nics) == len(view.nics)
                found.append(view.model_copy(update={"nics": nics, "problem": view.problem if whole else ""}))
        return tuple(found)

    # -- questions -----------------------------------------------------------------------------------------

    def flows(self, query: FlowQuery) -> Iterator[FlowView]:
        """Flows of the tenant's entities. What the query names must be the tenant's, too."""
        known = self._own()
        self._check_query(query)
        try:
            views = self._host.flows.flows(replace(query, tenant=str(self._tenant), limit=None))
        except NotFound as error:
            raise NotFound("the query names an object that does not exist for this tenant") from error
        entities = {f"{name}/{entity}" for name, mine in known.items() for entity in mine.entities}
        return islice((view for view in views if view.entity in entities), query.limit)

    def _check_query(self, query: FlowQuery) -> None:
        unknown = type(query)()
        asked = _conditions(query)
        for name, value in asked.items():
            if value != getattr(unknown, name) and name not in CONDITIONS:
                raise self._unseen(
                    f"a token that is restricted to tenant '{self._tenant}' cannot request flows with "
                    f"the filter '{name}'"
                )
        self._check(asked)

    def _check(self, asked: Mapping[str, Any]) -> None:
        """Raises NotFound where a condition names what is not the tenant's."""
        if all(asked.get(name) is None for name in ("tenant", "topology", "bridge", *NAMING)):
            return
        known = self._own()
        if asked.get("tenant") not in (None, self._tenant.name, str(self._tenant)):
            raise NotFound(f"unknown tenant '{asked['tenant']}'")
        if asked.get("topology") is not None:
            self._own_in(asked["topology"])
        bridge = asked.get("bridge")
        if bridge is not None and not any(bridge in mine.bridges for mine in known.values()):
            raise NotFound(f"unknown bridge '{bridge}'")
        for name, (noun, kinds) in NAMING.items():
            text = asked.get(name)
            if isinstance(text, str) and not has_entity(known, text, kinds):
                raise NotFound(f"unknown {noun} '{text}'")

    def trace(self, request: TraceRequest) -> TraceView:
        """Between ends of the tenant's, or to an address; refused where the path shows anything of others."""
        known = self._own()
        for name in type(request).model_fields.keys() - ASKED:
            if getattr(request, name) != type(request).model_fields[name].get_default():
                raise self._unseen(
                    f"a token that is restricted to tenant '{self._tenant}' cannot request a trace with "
                    f"the field '{name}'"
                )
        if request.to is None:
            raise self._unseen(
                f"a token that is restricted to tenant '{self._tenant}' cannot request a trace without "
                "a destination"
            )
        source = own_endpoint(known, request.source)
        to = request.to if _is_address(request.to) else own_endpoint(known, request.to)
        try:
            view = self._host.traces.trace(request.model_copy(update={"source": source, "to": to}))
        except HostDown as error:
            raise Unreachable(HIDDEN_FAULT.reason, HIDDEN_FAULT.remedy) from error
        ways = [way for way in (view.forth, view.back) if way is not None]
        if not all(self._sees(way, known) for way in ways):
            raise self._meets_others(ways, known)
        return self._without_foreign_fault(view)

    def _without_foreign_fault(self, view: TraceView) -> TraceView:
        """Hide the details of a fault in a part that the tenant does not own."""
        for direction, way in (("forth", view.forth), ("back", view.back)):
            if way is not None and way.fault is not None and not self.views([way.fault]):
                sentence = f"lost: {HIDDEN_FAULT.reason}. {HIDDEN_FAULT.remedy}"
                hidden = way.model_copy(update={"sentence": sentence, "fault": HIDDEN_FAULT})
                whole = view.sentence.replace(way.sentence, sentence)
                return view.model_copy(update={direction: hidden, "sentence": whole})
        return view

    def _meets_others(self, ways: Iterable[Way], known: dict[str, Own]) -> Forbidden:
        """Why a trace is refused. An ACL that an interface of the tenant names is no secret to it."""
        named = {
            f"{name}/acls/{acl}": acl
            for name, mine in known.items()
            for interface in mine.document.endpoints().values()
            for acl in interface.acls
            if f"acls/{acl}" not in mine.entities
        }
        met = sorted({named[hop.entity] for way in ways for hop in way.hops if hop.entity in named})
        if not met:
            return Forbidden(
                (
                    "cannot show the trace: the path of the packet includes objects that are shared or "
                    "that belong to another tenant"
                ),
                "ask an admin to run the trace with a token that is not restricted to a tenant",
            )
        return Forbidden(
            (
                f"cannot show the trace: the packet passes through ACL '{met[0]}', which another tenant "
                "also uses"
            ),
            (
                "ask the operator of the topology to run the trace. To run such traces yourself, your "
                "tenant needs its own ACL"
            ),
        )

    def _sees(self, way: Way, known: dict[str, Own]) -> bool:
        entities = {f"{name}/{entity}" for name, mine in known.items() for entity in mine.entities}
        ends = {one for mine in known.values() for one in (*mine.ends, *mine.document.nodes)}
        ends |= {service_end(network) for mine in known.values() for network in mine.document.networks}
        uplinks = {
            name
            for topology in known
            for name, node in self._host.inventory.document(topology).nodes.items()
            if isinstance(node, Uplink)
        }
        met = all(
            not hop.entity or hop.entity in entities or hop.entity.partition("/")[2].startswith(OPEN_KINDS)
            for hop in way.hops
        )
        return met and ends | uplinks >= set(way.reached)


def _conditions(query: FlowQuery | MacQuery | ConnectionQuery) -> dict[str, Any]:
    return {field.name: getattr(query, field.name) for field in fields(query)}


def _is_own(view: View, mine: Own, tenant: str) -> bool:
    """By the view's tenant where it has one, else by its owner."""
    named = getattr(view, "tenant", "")
    return bool(view.owner) and (
        named == tenant if named else view.owner.format_map(vars(view)) in mine.entities
    )


def _without_others(view: V, mine: Own) -> V:
    """The view without names of what is not the tenant's."""
    kept = {section: mine.of(section, getattr(view, section)) for section in view.own_names}
    return view.model_copy(update=kept) if kept else view


def _reduced(view: TopologyView, mine: Own, tenant: TenantView | None) -> TopologyView:
    """Status and reason of the tenant's own, for the topology's may name what others have."""
    document = mine.document
    status = {"status": tenant.status, "reason": tenant.reason} if tenant is not None else {"reason": ""}
    counts = {"nodes": len(document.nodes), "networks": len(document.networks), "links": len(document.links)}
    return view.model_copy(update={"description": "", **counts, **status})


def _reduced_detail(detail: TopologyDetail, mine: Own, tenants: Iterable[TenantView]) -> TopologyDetail:
    tenant = next((view for view in tenants if view.topology == detail.view.name), None)
    return TopologyDetail(
        view=_reduced(detail.view, mine, tenant),
        document=mine.document,
        tags={net: tag for net, tag in detail.tags.items() if net in mine.document.networks},
        entities=tuple(one for one in detail.entities if one.entity in mine.entities),
    )


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
