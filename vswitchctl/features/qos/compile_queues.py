"""QoS queues of ports: guaranteed rates, and rate limits that queues enforce. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.inputs import HOME_HOST, HOST, LAYOUT, METERS, SYSTEM_DATAPATH
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring, datapath_type
from vswitchctl.features.qos.guaranteed_rates import (
    NO_QUEUES,
    WITHOUT_QUEUES,
    attachments,
    entity_of,
    guaranteed_rate,
    may_have_queues,
    queue_rate,
    queued_ports,
    unqueued,
)
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.queue import Guarantee, QueuesSpec
from vswitchctl.model.state.resources import Facts, Owner, PortKey, Remark
from vswitchctl.model.topology import Bridge, Topology
from vswitchctl.topology.queries.current_hosts import expected

DEFAULT_QUEUE = 0
"""The queue of packets without a set_queue action, ovs-vswitchd.conf.db(5)."""


def queue_number(number: int) -> int:
    """The queue of an interface's packets, on every port. number: among those with limits, from 0.

    At most 16,384, and the kernel's datapath has 61,440 (dpif_netlink_queue_to_priority).
    """
    return DEFAULT_QUEUE + 1 + number


@dataclass(frozen=True, slots=True)
class _Queues:
    """ports: (bridge, end) -> its queues. remarks: of interfaces that lack a queue their profile needs."""

    ports: Mapping[tuple[str, str], QueuesSpec] = field(default_factory=dict)
    remarks: Mapping[Owner, Remark] = field(default_factory=dict)


@step(LAYOUT, HOST, HOME_HOST, SYSTEM_DATAPATH, METERS)
def _queues(
    topology: Topology, host: str, home: str, system_datapath: bool, numbers: Mapping[str, int]
) -> _Queues:
    if not may_have_queues(topology):
        return _Queues()
    if not any(guaranteed_rate(topology, end) or queue_rate(topology, end) for end in attachments(topology)):
        return _Queues()
    facts = Facts(system_datapath=system_datapath)

    def on_kernel(bridge: Bridge) -> bool:
        return datapath_type(bridge, facts) == "system"

    here = local_part(topology, host, home)
    with_guests, _ = expected(topology, here, host)
    ports = attachments(with_guests)
    return _Queues(
        {
            (ports[port.end], port.end): QueuesSpec(
                port.rate,
                tuple(
                    sorted(
                        Guarantee(
                            queue_number(numbers[end]), least, Owner(topology.name, f"interfaces/{end}")
                        )
                        for end, least in port.shares.items()
                    )
                ),
            )
            for port in queued_ports(with_guests, on_kernel, attachments(here), ports)
        },
        {
            Owner(topology.name, entity_of(end)): Remark(
                "failed", f"bridge '{bridge}': {NO_QUEUES}; {WITHOUT_QUEUES}"
            )
            for end, bridge in unqueued(here, on_kernel)
        },
    )


@step(host_wiring, _queues)
def port_queues(wiring: Wiring, queues: _Queues) -> dict[PortKey, QueuesSpec]:
    """Return the queues of each port. A VM that is not running has no port."""
    return {
        key: spec
        for place, spec in queues.ports.items()
        if (key := wiring.bonds.get(place) or wiring.ports.get(place)) is not None
    }


@step(_queues)
def queue_remarks(queues: _Queues) -> Mapping[Owner, Remark]:
    return queues.remarks
