"""Read the groups, the port counters and the other OpenFlow statistics of this host's bridges."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.drivers.openflow.foreign_actions import foreign_action_text
from vswitchctl.drivers.openflow.groups import Bucket
from vswitchctl.drivers.openflow.port_config import read_down_ports
from vswitchctl.drivers.openflow.ryu_stats import FlowSelection, read_stats
from vswitchctl.errors import NotFound
from vswitchctl.model.views.flow_structure import action_list
from vswitchctl.model.views.switch_stats import (
    FLOW_KINDS,
    BucketView,
    FlowGroupView,
    PortCountersView,
    StatsFilter,
)
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.bridge_requests import ask_bridges


class SwitchStatsService:
    """The class is thread-safe. Its methods raise Unreachable if a bridge does not reply."""

    def __init__(self, names: Callable[[], HostNames], loop: LoopHandle) -> None:
        self._names = names
        self._loop = loop

    def groups(self, bridge: str | None = None) -> tuple[FlowGroupView, ...]:
        views = []
        topologies = _select(self._names(), bridge)
        replies = ask_bridges(lambda name: self._loop.at(name).openflow.groups(name), topologies)
        for name, topology in topologies.items():
            for group in replies[name]:
                view = FlowGroupView(
                    topology=topology,
                    bridge=name,
                    number=group.number,
                    type=group.type,
                    packets=group.packets,
                    bytes=group.octets,
                    buckets=tuple(map(_bucket_view, group.buckets)),
                )
                views.append(view)
        return tuple(views)

    def ports(self, bridge: str | None = None) -> tuple[PortCountersView, ...]:
        names = self._names()
        views = []
        topologies = _select(names, bridge)
        down = ask_bridges(lambda name: self._loop.at(name).openflow.ask(name, read_down_ports), topologies)
        counters = ask_bridges(lambda name: self._loop.at(name).openflow.counters(name, ()), topologies)
        read_at = datetime.now(UTC)
        for name, topology in topologies.items():
            for number, counts in counters[name].ports.items():
                owner = names.port_owners.get((name, number))
                view = PortCountersView(
                    topology=topology,
                    bridge=name,
                    number=number,
                    device=names.port_names.get((name, number), ""),
                    peer=names.port_peers.get((name, number), ""),
                    entity=owner.entity if owner else "",
                    read_at=read_at,
                    down=number in down[name],
                    **counts._asdict(),
                )
                views.append(view)
        return tuple(views)

    def datapaths(self) -> dict[int, str]:
        """Map the datapath ID of each connected bridge to its name."""
        bridges = {}
        for name in sorted(self._loop.snapshot().last_pass.desired.ovs.bridges):
            dpid = self._loop.at(name).openflow.datapath_id(name)
            if dpid is not None:
                bridges[dpid] = name
        return bridges

    def ryu_stats(self, dpid: int, kind: str, numbers: Sequence[int | None], wanted: StatsFilter) -> Any:
        """Return what ofctl_rest has under /stats/KIND. The result for `flow` is an iterator."""
        bridge = self.datapaths().get(dpid)
        if bridge is None:
            raise NotFound(
                f"no connected bridge of this host has the datapath ID {dpid}",
                "list the IDs with /stats/switches, and add ?host=NAME for another host",
            )
        read = partial(self._loop.at(bridge).openflow.ask, bridge)
        if kind in FLOW_KINDS and not numbers:
            return read(FlowSelection(wanted).flows)
        if kind == "aggregateflow" and not numbers:
            return read(FlowSelection(wanted).aggregate)
        return read(lambda channel: read_stats(channel, kind, numbers))


def _select(names: HostNames, bridge: str | None) -> dict[str, str]:
    """Return the given bridge, or else all bridges, each with its topology."""
    bridges = sorted(names.bridges) if bridge is None else [bridge]
    return {name: names.bridge(name).owner.topology for name in bridges}


def _bucket_view(bucket: Bucket) -> BucketView:
    return BucketView(
        weight=bucket.weight,
        watch_port=bucket.watch_port,
        watch_group=bucket.watch_group,
        actions=action_list(actions_text(bucket.actions, foreign_action_text)),
        packets=bucket.packets,
        bytes=bucket.octets,
    )
