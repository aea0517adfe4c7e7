"""Count the parts of each kind by their health. The totals include the parts that a fault hides.

A dead host reports none of its parts, so `status` derives their number from the topologies and counts them as
unchecked. A feature's hook `declared_parts` must count as many parts as its check reports on a healthy host.
Forward targets and next hops with a virtual IP are not counted in this way, because only the compiler knows
which host probes them.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, get_args

from vswitchctl.diagnostics.health.feature_hooks import HealthHooks
from vswitchctl.diagnostics.health.libvirt import needs_libvirt
from vswitchctl.diagnostics.health.underlay_layout import stored_layout
from vswitchctl.diagnostics.health.vm_expectations import expected_interfaces
from vswitchctl.feature import load_hooks
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.state.intent import Intent, nodes_at, topologies_on
from vswitchctl.model.views.health import FAULTS, Health, HealthView
from vswitchctl.model.views.status import PartCount
from vswitchctl.topology.queries.through_host import exits_on

KINDS: Final[tuple[PartKind, ...]] = get_args(PartKind)


def count_parts(views: Sequence[HealthView], hidden: Mapping[PartKind, int]) -> Iterator[PartCount]:
    """Count the parts of each kind. The `hidden` parts have no report, and count as unchecked."""
    counts = defaultdict[PartKind, Counter[Health]](Counter)
    for part in _distinct_parts(views):
        counts[part.kind][part.health] += 1
    for kind in dict.fromkeys((*KINDS, *counts)):  # A host with a later release may report further kinds.
        count = counts[kind] + Counter({Health.UNCHECKED: hidden.get(kind, 0)})
        if count:
            yield PartCount(
                kind=kind,
                total=count.total(),
                working=count[Health.OK],
                faulty=sum(count[health] for health in FAULTS),
                degraded=count[Health.DEGRADED],
                inactive=count[Health.INACTIVE],
                unchecked=count[Health.UNCHECKED],
            )


def _distinct_parts(views: Iterable[HealthView]) -> Iterator[HealthView]:
    """Yield one report for each part. A broken VLAN has a report for each host that it does not reach."""
    vlans: dict[tuple[str, ...], HealthView] = {}
    for view in views:
        if view.kind == "vlan" and view.is_fault:
            for blockage in view.blocks:
                vlans[view.host, view.topology, view.entity, blockage.network] = view
        elif view.name:
            yield view
    yield from vlans.values()


def count_hidden_parts(views: Sequence[HealthView], intent: Intent) -> Counter[PartKind]:
    """Count the declared parts that have no report because of a fault, such as the parts of a dead host."""
    suspects = defaultdict[str, set[PartKind]](set)
    for view in views:
        if view.health is Health.DOWN and (view.kind == "host" or view.is_about_open_vswitch):
            suspects[view.host].update(KINDS)
        elif view.health is Health.UNKNOWN and not view.name:
            suspects[view.host].add(view.kind)
    if suspects or any(view.is_fault and view.kind in ("uplink", "bond") for view in views):
        # A host does not probe a VLAN if its own uplink is down, or the uplinks of all its peers.
        for view in views:
            suspects[view.host].add("vlan")
    reported = Counter((part.host, part.kind) for part in _distinct_parts(views))
    hidden = Counter[PartKind]()
    for host, kinds in suspects.items():
        declared = Counter[PartKind]()
        for kind, number in _declared_parts(intent, host):
            declared[kind] += number
        hidden.update({kind: max(0, declared[kind] - reported[host, kind]) for kind in kinds})
    return +hidden  # Unary plus removes the kinds whose count is 0.


def _declared_parts(intent: Intent, host: str) -> Iterator[tuple[PartKind, int]]:
    """Yield the kinds and numbers of the parts that a host reports while all is well."""
    topologies = topologies_on(host, intent)
    yield "switch", 1
    if needs_libvirt(topologies):
        yield "libvirt", 1
    for stored in topologies.values():
        for uplink in stored_layout(stored, host).uplinks.values():
            if uplink.host == host:
                yield "bond" if uplink.node.bonded else "uplink", 1
        yield "vm-interface", len(expected_interfaces(stored, host))
        yield "exit", len(exits_on(stored, host))
        if nodes_at(stored, host):
            yield "nat", sum(router.nat is not None for router in stored.topology.routers.values())
        for hooks in load_hooks(HealthHooks).values():
            yield from hooks.declared_parts(stored, host)
