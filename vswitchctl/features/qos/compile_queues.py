"""QoS queues of ports: guaranteed rates, and rate limits that queues enforce. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from vswitchctl.compiler.wiring import Wiring, datapath_type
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
from vswitchctl.memo import Latest
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.queue import Guarantee, QueuesSpec
from vswitchctl.model.state.resources import Facts, OvsState, Owner, Remark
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


class QueueCompiler:
    """Incremental compiler of the ports' queues: they are computed once for a topology."""

    def __init__(self) -> None:
        self._queues, self._wiring = Latest(_queues), Latest(_with_queues)

    def compile(
        self, wiring: Wiring, topology: Topology, facts: Facts, home: str, numbers: Mapping[str, int]
    ) -> Wiring:
        """Add queues; the same object where there are none. numbers: of interfaces with limits."""
        queues = self._queues(topology, facts.host, home, facts.system_datapath, numbers)
        result: Wiring = self._wiring(wiring, queues)
        return result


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


def _with_queues(wiring: Wiring, queues: _Queues) -> Wiring:
    if not queues.ports and not queues.remarks:
        return wiring
    ports = dict(wiring.ovs.ports)
    for at, spec in queues.ports.items():
        key = wiring.bonds.get(at) or wiring.ports.get(at)
        if key is not None:  # none where a virtual machine does not run
            ports[key] = replace(ports[key], queues=spec)
    remarks = {**queues.remarks, **wiring.remarks}
    return replace(wiring, ovs=OvsState(wiring.ovs.bridges, ports), remarks=remarks)
