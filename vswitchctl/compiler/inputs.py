"""Define the inputs of the compiler, and extract the data that each topology needs from them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from vswitchctl.compiler.cache import Cache, Step, Value, step
from vswitchctl.compiler.host_subnets import overlapping_addresses
from vswitchctl.model.document.node_index import NodeIndex, index_nodes
from vswitchctl.model.document.nodes import linux_bridge_devices
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.domains import VmFacts
from vswitchctl.model.state.gateways import Election
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_guard import HostGuard
from vswitchctl.model.state.intent import Places, PortNumbers, Stored
from vswitchctl.model.state.resources import Device, Facts, PortKey, TunnelEnds
from vswitchctl.model.state.target_probes import ProbeKey
from vswitchctl.model.topology import Bridge, Topology, Uplink, Vm
from vswitchctl.pipeline.app import App
from vswitchctl.topology.graph.failed_tunnels import FailedLinks
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.layout_and_policy import is_same_layout

APPS = Value[Sequence[App]]("apps")

LAYOUT = Value[Topology]("layout", compare=is_same_layout)
"""This compiler input holds the topology without its groups and ACLs.

If a compile step does not need ACLs, use this input instead of `TOPOLOGY`. The step's result then stays
cached when an ACL changes.
"""

POLICY = Value[Topology]("policy")
"""This compiler input holds the groups and ACLs of the topology."""

TUNNEL_ENDS = Value[tuple[TunnelEnds, ...]]("tunnel ends", compare=True)
"""This compiler input holds this host's tunnel endpoints for all topologies."""

# The compiler inputs below are read from the topology's database record.
TOPOLOGY = Value[Topology]("topology")
HOME_HOST = Value[str]("home", compare=True)
TAGS = Value[Mapping[str, int]]("tags", compare=True)
ZONES = Value[Mapping[str, int]]("zones", compare=True)
METERS = Value[Mapping[str, int]]("meters", compare=True)
VNIS = Value[Mapping[str, int]]("vnis", compare=True)
RULE_PLACES = Value[Places]("places", compare=True)
PORT_NUMBERS = Value[PortNumbers]("port_numbers", compare=True)
FAILED_TUNNELS = Value[FailedLinks]("failed", compare=True)
FORMER_BRIDGES = Value[frozenset[tuple[str, str]]]("former_bridges", compare=True)
STORED_INPUTS: tuple[Value[Any], ...] = (
    TOPOLOGY,
    HOME_HOST,
    TAGS,
    ZONES,
    METERS,
    VNIS,
    RULE_PLACES,
    PORT_NUMBERS,
    FAILED_TUNNELS,
    FORMER_BRIDGES,
)

# The compiler inputs below describe the current state of this host.
# Each name in quotes is a field of `Facts`, which explains it.
OFPORTS = Value[Mapping[PortKey, int]]("ofports")
SYSTEM_DATAPATH = Value[bool]("system_datapath")
VMS = Value[VmFacts]("vms")
LINUX_BRIDGES = Value[frozenset[str]]("linux_bridges")
FOREIGN_NAMESPACES = Value[Mapping[str, str] | None]("foreign_namespaces", compare=True)
HOST = Value[str]("host", compare=True)
DEVICES = Value[Mapping[str, Device]]("devices")
TRANSFERRED_ZONES = Value[frozenset[int]]("carried", compare=True)
DEVICE_USES = Value[Mapping[str, DeviceUse]]("used")
HEARTBEATS = Value[Mapping[PortKey, frozenset[int]]]("heard", compare=True)
SHARED_DEVICES = Value[frozenset[str]]("moved")
MISSING_MODULES = Value[frozenset[str]]("missing_modules", compare=True)
FAILED_PROBES = Value[frozenset[ProbeKey]]("failed_probes", compare=True)
LINK_SPEEDS = Value[Mapping[str, int]]("link_speeds", compare=True)
OVS_VERSION = Value[str]("ovs_version", compare=True)
HOST_GUARD = Value[HostGuard]("host_guard", compare=True)
ELECTIONS = Value[Mapping[str, Election]]("elections", compare=True)
FACT_INPUTS: tuple[Value[Any], ...] = (
    OFPORTS,
    SYSTEM_DATAPATH,
    VMS,
    LINUX_BRIDGES,
    FOREIGN_NAMESPACES,
    HOST,
    DEVICES,
    TRANSFERRED_ZONES,
    DEVICE_USES,
    HEARTBEATS,
    SHARED_DEVICES,
    MISSING_MODULES,
    FAILED_PROBES,
    LINK_SPEEDS,
    OVS_VERSION,
    HOST_GUARD,
    ELECTIONS,
)


def set_fields(cache: Cache, inputs: Iterable[Value[Any]], source: Stored | Facts) -> None:
    """Copy attributes of `source` into the compiler's cache. `inputs` names the attributes."""
    for value in inputs:
        cache.set(value, getattr(source, value.name))


local_layout = Step(local_part, LAYOUT, HOST, HOME_HOST, compare=is_same_layout)
layout_mtus = Step(network_mtus, LAYOUT, compare=True)


@step(LAYOUT)
def node_index(layout: Topology) -> NodeIndex:
    return index_nodes(layout)


@step(node_index, compare=True)
def uplink_nodes(index: NodeIndex) -> dict[str, Uplink]:
    """Return the uplinks of all hosts."""
    return {name: node for name, node in index.infrastructure.items() if type(node) is Uplink}


@step(local_layout, compare=True)
def _local_bridges(local: Topology) -> set[str]:
    return {name for name, node in local.nodes.items() if type(node) is Bridge}


@step(OFPORTS, _local_bridges, compare=True)
def own_ofports(ofports: Mapping[PortKey, int], bridges: set[str]) -> dict[PortKey, int]:
    """Return the OpenFlow port numbers on the bridges of this topology."""
    return {key: number for key, number in ofports.items() if key.bridge in bridges}


@step(LAYOUT, local_layout, compare=True)
def _domain_names(layout: Topology, local: Topology) -> frozenset[str]:
    nodes = layout.nodes if layout.hosts else local.nodes  # Include remote VMs, which may migrate here.
    return frozenset(node.domain for node in nodes.values() if type(node) is Vm)


own_vms = Step(VmFacts.of, VMS, _domain_names, compare=True)


@step(
    LAYOUT,
    local_layout,
    uplink_nodes,
    HOST,
    SYSTEM_DATAPATH,
    LINUX_BRIDGES,
    DEVICES,
    SHARED_DEVICES,
    DEVICE_USES,
    FOREIGN_NAMESPACES,
    compare=True,
)
def device_facts(
    layout: Topology,
    local: Topology,
    all_uplinks: Mapping[str, Uplink],
    host: str,
    system_datapath: bool,
    linux_bridges: frozenset[str],
    devices: Mapping[str, Device],
    moved: frozenset[str],
    uses: Mapping[str, DeviceUse],
    namespaces: Mapping[str, str] | None,
) -> Facts:
    """Return the host data that is needed to compile a topology's devices, such as its uplink NICs.

    The result contains no data about VMs.
    """
    uplinks = [node for name, node in all_uplinks.items() if name in local.nodes]
    names = set[str]()
    shared = set[str]()
    for node in uplinks:
        names.update(node.interfaces)
        if node.shared_with_host:
            shared.update(node.interfaces)
    declared_bridges = linux_bridge_devices(index_nodes(layout).infrastructure)
    bridges = linux_bridges & set(declared_bridges.values())
    overlapping = overlapping_addresses(local, devices)
    # Omit the details that do not affect the wiring, so that their changes recompile nothing.
    relevant_devices = {}
    for name in ((shared | bridges) & devices.keys()) | overlapping.keys():
        addresses = overlapping.get(name, frozenset())
        relevant_devices[name] = devices[name]._replace(up=True, addresses=addresses, given=frozenset())
    if namespaces is not None:
        namespaces = {name: problem for name, problem in namespaces.items() if name in local.nodes}
    return Facts(
        host=host,
        system_datapath=system_datapath,
        linux_bridges=bridges,
        foreign_namespaces=namespaces,
        devices=relevant_devices,
        moved=moved & names,
        used={device: use for device, use in uses.items() if device in names},
    )
