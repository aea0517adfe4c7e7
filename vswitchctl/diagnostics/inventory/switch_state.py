"""State of a switch beside its flows: MAC table, connections, meters and queues."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from vswitchctl.diagnostics.flows.answer import FlowService
from vswitchctl.diagnostics.flows.dump import FlowReads
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.inventory.mac_table import TABLES, mac_views
from vswitchctl.diagnostics.tracing.path import Appctl
from vswitchctl.drivers.openflow.counters import QueueCount
from vswitchctl.drivers.openflow.observed import FlowDump
from vswitchctl.errors import ApplyError
from vswitchctl.features.conntrack.views import ConnectionService
from vswitchctl.features.lan.bpdus import bpdu_ports
from vswitchctl.features.lan.loops import Seen
from vswitchctl.features.lan.loops import seen as seen_faults
from vswitchctl.features.nat.exhausted_ports import ExhaustedPorts, ExhaustedRouter, pooled
from vswitchctl.features.qos.views import meter_views, queue_views
from vswitchctl.model.state.domains import Addresses, VifKey
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Vm
from vswitchctl.model.views.connections import (
    ConnectionQuery,
    ConnectionView,
    FlushView,
    MacQuery,
    MacView,
    MeterView,
    QueueView,
)
from vswitchctl.pipeline.tables import NAT_OUT_DONE
from vswitchctl.reconcile.handle import LoopHandle


class SwitchStateService:
    """Thread-safe. Takes no lock of the loop, but for the meters that it keeps."""

    def __init__(self, flows: FlowService, loop: LoopHandle, appctl: Appctl) -> None:
        self._flows = flows
        self._loop = loop
        self._learned = FlowReads(self._read_learned, flows.moment)
        self._connections = ConnectionService(
            flows.names,
            loop.openflow,
            appctl,
            self._answers_for,
        )
        self._exhausted_ports = ExhaustedPorts()

    def _answers_for(self, topology: str, network: str) -> bool:
        return self._loop.snapshot().last_pass.desired.answers_for(topology, network)

    def macs(self, query: MacQuery) -> tuple[MacView, ...]:
        """The MAC table (FDB) of the switches. Raises NotFound, UserError, Unreachable."""
        names = self._flows.names()
        return mac_views(names, query, self._learned, lambda: self._leases(names))

    def mac_faults(self) -> Seen:
        """Second machines with declared MACs, loops behind uplinks, BPDUs, and routers without free ports.

        Raises RetryableError.
        """
        names = self._flows.names()
        learned, refused = self.macs(MacQuery(kind="learned")), self.macs(MacQuery(kind="refused"))
        bpdus = tuple(bpdu_ports(names, self._learned))
        found = seen_faults(learned, refused, names.intent, names.host, bpdus)
        return found._replace(exhausted=self._exhausted(names.intent, names.bridges))

    def nat_drop_ages(self, intent: Intent, bridges: Iterable[str]) -> Mapping[Owner, float]:
        """Return the seconds since each router last dropped a connection in its NAT. Raises Unreachable."""
        self._exhausted(intent, bridges)
        return self._exhausted_ports.drop_ages()

    def _exhausted(self, intent: Intent, bridges: Iterable[str]) -> tuple[ExhaustedRouter, ...]:
        """Only where a router has source NAT a switch is read. Raises Unreachable."""
        names = sorted(bridges) if any(pooled(intent)) else ()
        counts = [self._loop.at(name).openflow.counts(name, {NAT_OUT_DONE.id}) for name in names]
        return self._exhausted_ports(intent, counts)

    def _read_learned(self, bridge: str) -> FlowDump:
        return self._loop.at(bridge).openflow.dump_tables(bridge, TABLES)

    def _leases(self, names: HostNames) -> Mapping[VifKey, Addresses]:
        """By names of domains, and by UUIDs; libvirt is asked only where an address may be missing."""
        domains = self._loop.domains
        if domains is None or not any(
            _has_unaddressed(stored.topology.nodes) for stored in names.intent.values()
        ):
            return {}
        leases = dict(domains.addresses())
        by_name = {
            VifKey(domain.name, interface.mac): leases[key]
            for domain in domains.read().domains
            for interface in domain.interfaces
            if (key := VifKey(domain.uuid, interface.mac)) in leases
        }
        return leases | by_name

    def connections(self, query: ConnectionQuery) -> tuple[ConnectionView, ...]:
        """Connections of interfaces with ACLs. Raises NotFound, UserError (too many, too), Unreachable."""
        return self._connections.connections(query)

    def flush(self, query: ConnectionQuery) -> FlushView:
        """Flush conntrack entries. Raises as `connections`, and UserError where none are chosen."""
        return self._connections.flush(query)

    def meters(self, bridge: str | None = None) -> tuple[MeterView, ...]:
        """Meters of our bridges, or of one, with what they counted. Raises NotFound, Unreachable."""
        names = self._flows.names()
        return tuple(view for name in _bridges(names, bridge) for view in self._meters(names, name))

    def _meters(self, names: HostNames, bridge: str) -> Iterator[MeterView]:
        """None where the datapath has no meters."""
        openflow = self._loop.at(bridge).openflow
        with suppress(ApplyError):
            read = openflow.read_meters(bridge)
            counts = openflow.meter_counts(bridge)
            yield from meter_views(names, bridge, {**read.owned, **read.foreign}, counts)

    def queues(self, bridge: str | None = None) -> tuple[QueueView, ...]:
        """QoS and queues of ports of our bridges, foreign ones too. Raises NotFound, Unreachable."""
        names = self._flows.names()
        bridges = _bridges(names, bridge)
        queues = tuple(queue for name in bridges for queue in self._loop.at(name).ovs.queues([name]))
        counts: dict[str, Mapping[tuple[int, int], QueueCount]] = {}
        for name in {queue.port.bridge for queue in queues if queue.number is not None or queue.config}:
            with suppress(ApplyError):  # the kernel counts no queues of this device
                counts[name] = self._loop.at(name).openflow.queue_counts(name)
        return queue_views(names, queues, counts)


def _bridges(names: HostNames, bridge: str | None) -> tuple[str, ...]:
    """Raises NotFound."""
    if bridge is None:
        return tuple(sorted(names.bridges))
    names.bridge(bridge)
    return (bridge,)


def _has_unaddressed(nodes: Mapping[str, object]) -> bool:
    return any(
        isinstance(node, Vm) and any(not interface.ip for interface in node.interfaces.values())
        for node in nodes.values()
    )
