"""Observe the health of physical LANs: unbonded uplinks, VLANs, gateways, loops and BPDUs."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from operator import attrgetter

from vswitchctl.diagnostics.health.check import Check, infrastructure_subject
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.diagnostics.health.underlay_layout import (
    UplinkPlace,
    describe_place,
    stored_layout,
)
from vswitchctl.diagnostics.health.uplinks import observe_uplinks, uplink_blocks, uplink_view
from vswitchctl.diagnostics.inventory.mac_table import Macs
from vswitchctl.features.lan.bpdus import find_bpdu_ports, report_bpdus
from vswitchctl.features.lan.echoes import discard_echoes
from vswitchctl.features.lan.gateway_layout import gateways_of
from vswitchctl.features.lan.health_gateways import GatewayObserver
from vswitchctl.features.lan.health_vlans import VlanObserver, select_paths
from vswitchctl.features.lan.loop_probes import LoopProbes
from vswitchctl.features.lan.loops import find_mac_faults, report_mac_faults
from vswitchctl.features.lan.peer_readiness import PeerReadiness
from vswitchctl.model.faults import Fault
from vswitchctl.model.flow import CountedFlow
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.model.views.connections import MacQuery, MacView
from vswitchctl.model.views.health import Health
from vswitchctl.pipeline.tables import BPDUS
from vswitchctl.runtime.bridge_requests import ask_bridges

_UPLINK_FAULTS = {
    LinkState.NO_CARRIER: "uplink {name} of {place} has no carrier",
    LinkState.DISABLED: "uplink {name} of {place} is administratively down",
    LinkState.MISSING: "uplink {name} of {place} does not exist",
}


def judge_uplink(uplink: UplinkPlace, state: LinkState) -> Fault:
    """Return the health of an uplink that consists of a single network device."""
    if state is LinkState.UP:
        return uplink_view(uplink)(severity=Health.OK)
    return uplink_view(uplink)(
        severity=Health.DOWN,
        reason=_UPLINK_FAULTS[state].format(name=uplink.port.name, place=describe_place(uplink.place)),
        remedy=state.remedy(uplink.port.name, uplink.place),
        blocks=uplink_blocks(uplink),
    )


def _judge_unbonded_uplink(
    uplink: UplinkPlace, states: Mapping[str, LinkState], _ovs: ObservedOvs | None
) -> Fault:
    return judge_uplink(uplink, states[uplink.port.name])


def _detect_loops_and_duplicates(sources: HealthSources) -> Detection:
    """Detect loops in physical LANs, and detect duplicate MAC addresses.

    Both faults have the same symptom: a local MAC address appears on an uplink. A probe frame tells them
    apart.
    """
    names = sources.read_names()
    macs = Macs(names, MacQuery())
    views: list[MacView] = []
    for bridge, flows in ask_bridges(sources.mac_table.learned_flows, macs.bridges).items():
        flows_without_echoes = discard_echoes(sources.loop.at(bridge), names, macs, bridge, flows)
        views += macs.learned(bridge, flows_without_echoes)
    views.sort(key=attrgetter("topology", "network", "mac", "bridge", "port"))
    learned = [view for view in views if view.kind == "learned"]
    refused = [view for view in views if view.kind == "refused"]
    probes = LoopProbes(names.host, sources.read_intent, sources.loop)
    return report_mac_faults(find_mac_faults(learned, refused, names.intent, names.host), probes.send)


def _detect_bpdus(sources: HealthSources) -> Detection:
    def read_records(bridge: str) -> Iterable[CountedFlow]:
        return sources.loop.at(bridge).openflow.dump_tables(bridge, {BPDUS.id})

    return report_bpdus(tuple(find_bpdu_ports(sources.read_names(), read_records)))


def _create(sources: HealthSources) -> FeatureHealth:
    vlans = VlanObserver(sources.loop, PeerReadiness(sources.peers))
    observe_plain_uplinks = partial(observe_uplinks, sources.loop, judge=_judge_unbonded_uplink, bonded=False)
    return FeatureHealth(
        checks=(
            Check(observe_plain_uplinks, ("uplink",), order=30),
            Check(vlans.observe, ("vlan",), order=40, subject=infrastructure_subject),
            Check(GatewayObserver(sources.loop).observe, ("gateway",), order=60),
        ),
        fault_detectors=(partial(_detect_loops_and_duplicates, sources), partial(_detect_bpdus, sources)),
    )


def _declared_parts(stored: Stored, host: str) -> Iterator[tuple[PartKind, int]]:
    yield "gateway", len(gateways_of(stored.topology, host, stored.home))
    layout = stored_layout(stored, host)
    paths = select_paths(replace(stored, failed=frozenset()), layout, host)
    yield "vlan", len({(path.uplink.name, path.network) for path in paths})


HOOKS = HealthHooks(_create, _declared_parts)
