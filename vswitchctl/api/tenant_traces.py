"""Build the trace that a tenant gets.

A trace that stays among the tenant's objects and the bridges keeps its sentences. Any other keeps those of
the stages that concern only the tenant, and is summarised from its stages.
"""

from __future__ import annotations

from typing import Any, Final

from vswitchctl.api.tenant_addresses import KnownAddresses
from vswitchctl.api.tenant_fields import build_visible
from vswitchctl.api.tenant_views import HIDDEN_FAULT, build_own_view
from vswitchctl.diagnostics.tracing.packet import address_of
from vswitchctl.model.views.trace import FaultView, Hop, Stage, TraceView, Way
from vswitchctl.pipeline.tables import EXIT_GUARD
from vswitchctl.topology.queries.tenants import OUTSIDE, TenantPart
from vswitchctl.topology.similar_names import list_some

HIDDEN: Final = "(hidden)"

_OWN_STAGES: Final = frozenset({"port-security", "limit", "outbound-acl", "foreign-flow", "fault"})

_PASSED_STAGES: Final = {
    "source": "the packet enters bridge {bridge}",
    "router": "the router routes the packet",
    "nat": "the router translates {before} to {after}",
    "inbound-acl": "no inbound ACL applies",
    "link": "the packet leaves bridge {bridge}",
    "vlan": "the packet leaves bridge {bridge} through an uplink",
}


class TenantTrace:
    def __init__(self, view: TraceView, owned: TenantPart, known: KnownAddresses) -> None:
        self._view = view
        self._owned = owned
        self._known = known.including(view.forth.packet)
        self._ways = [way for way in (view.forth, view.back) if way is not None]
        self._may_name_destination = owned.has_end(view.to) or bool(address_of(view.to))
        self._meets_others = not self._may_name_destination or any(map(self._has_foreign_nat, self._ways))
        self._stays_inside = not self._meets_others and all(map(self._is_inside, self._ways))

    def build(self, requested_destination: str) -> TraceView:
        view = self._view
        forth = self._build_way(view.forth)
        back = view.back and self._build_way(view.back)
        summary = f"{forth.sentence}; for the reply: {back.sentence}" if back else forth.sentence
        if forth.verdict == "elsewhere" and self._are_ends_apart():
            summary += f"; no router connects the networks of {view.source} and {view.to}"
        return build_visible(
            view,
            to=view.to if self._may_name_destination else requested_destination,
            sentence=view.sentence if self._stays_inside else summary,
            forth=forth,
            back=back,
        )

    def _are_ends_apart(self) -> bool:
        document = self._owned.document
        interfaces = filter(None, map(document.interface, (self._view.source, self._view.to)))
        networks = {interface.network for interface in interfaces}
        is_routed = any(networks.issubset(router.networks) for router in document.routers.values())
        return len(networks) > 1 and not is_routed

    def _entity_of(self, step: Hop | Stage) -> str:
        return step.entity.removeprefix(f"{self._owned.document.name}/")

    def _is_foreign(self, step: Hop | Stage) -> bool:
        return bool(step.entity) and not self._owned.may_name(self._entity_of(step))

    def _has_foreign_nat(self, way: Way) -> bool:
        return any(
            (stage.rule and self._entity_of(stage) in self._known.shared_nat)
            or not self._known.covers(f"{stage.before} {stage.after}")
            for stage in way.stages
            if stage.kind == "nat"
        )

    def _is_inside(self, way: Way) -> bool:
        # With these verdicts, the sentence can name a receiver that a fault keeps out of `reached`.
        if way.fault or way.verdict in ("elsewhere", "unknown"):
            return False
        if any(self._is_foreign(hop) or hop.table == EXIT_GUARD.name for hop in way.hops):
            return False
        return all(map(self._owned.has_end, (way.sender or self._view.source, *way.reached)))

    def _show_addresses(self, value: str) -> str:
        return value if self._known.covers(value) else HIDDEN

    def _origin(self, step: Hop | Stage) -> dict[str, Any]:
        return {} if self._is_foreign(step) else {"entity": step.entity, "source": step.source}

    def _build_way(self, way: Way) -> Way:
        fault = way.fault and self._build_fault(way.fault)
        own = build_visible(
            way,
            packet=self._show_addresses(way.packet),
            sender=way.sender if way.sender in self._owned.ends else None,
            sentence="",
            hops=map(self._build_hop, way.hops),
            reached=[end if self._owned.has_end(end) else OUTSIDE for end in way.reached],
            fault=fault,
            unresolved=() if self._meets_others else way.unresolved,
        )
        stages = tuple(self._build_stage(stage, own) for stage in way.stages)
        if self._stays_inside:
            sentence = way.sentence
        elif fault:
            sentence = f"lost: {fault.reason}. {fault.remedy}".rstrip()
        else:
            passed = stages[:-1] if way.verdict == "delivered" else ()
            deciding = [stage for stage in passed if stage.rule or stage.after]
            sentence = "; ".join(stage.text for stage in (*stages[-1:], *deciding))
        return own.model_copy(update={"stages": stages, "sentence": sentence})

    def _build_fault(self, fault: FaultView) -> FaultView | None:
        is_own = fault.topology == self._owned.document.name and fault.entity in self._owned.entities
        return build_own_view(fault, self._owned) if is_own else HIDDEN_FAULT

    def _build_hop(self, hop: Hop) -> Hop:
        if self._known.may_read(hop):
            return build_visible(hop, **self._origin(hop))
        return build_visible(hop, priority=0, match=HIDDEN, actions=(), words=HIDDEN, **self._origin(hop))

    def _build_stage(self, stage: Stage, own_way: Way) -> Stage:
        before = self._show_addresses(stage.before)
        after = self._show_addresses(stage.after)
        given = {"before": before, "after": after, **self._origin(stage)}
        if self._may_read_text(stage):
            return build_visible(stage, text=stage.text, interface=stage.interface, **given)
        own = build_visible(stage, text="", **given)
        return own.model_copy(update={"text": _describe_stage(own, own_way)})

    def _may_read_text(self, stage: Stage) -> bool:
        if self._is_foreign(stage) or stage.kind == "vlan":  # The latter names an uplink or its LAN.
            return False
        if self._stays_inside:
            return True
        match stage.kind:
            case "source":
                return stage is self._view.forth.stages[0] and self._view.forth.sender is None
            case "router" | "nat":
                return not self._meets_others
            case "inbound-acl":
                return stage.interface in self._owned.ends
        return stage.kind in _OWN_STAGES or bool(stage.to_host)


def _describe_stage(stage: Stage, way: Way) -> str:
    if way.verdict == "unknown" and stage.kind in ("switch", "destination"):
        return _describe_undecided(stage, way)
    if not stage.stops and stage.kind == "vlan" and stage.to_host:
        return f"the packet leaves bridge {stage.bridge} and crosses the physical LAN to host {stage.to_host}"
    if not stage.stops and stage.kind != "destination":
        return _PASSED_STAGES.get(stage.kind, "bridge {bridge} forwards the packet").format_map(vars(stage))
    if way.reached and way.verdict in ("delivered", "answered", "elsewhere"):
        ends = ["an uplink, where the trace ends" if end == OUTSIDE else end for end in way.reached]
        miss = "misses its destination and " if stage.stops else ""
        return f"the packet {miss}reaches {list_some(ends)}"
    # The precise reason would tell whether the destination belongs to a host or to another topology.
    if way.hops and way.hops[-1].table == EXIT_GUARD.name:
        return "dropped: the exit host does not accept this packet"
    return f"the packet does not get from bridge {stage.bridge} to its destination"


def _describe_undecided(stage: Stage, way: Way) -> str:
    own_ends = [end for end in way.reached if end != OUTSIDE]
    if own_ends:
        return f"the packet reaches {list_some(own_ends)}, but the trace cannot tell where it ends"
    return f"the trace cannot tell whether the packet arrives after bridge {stage.bridge}"
