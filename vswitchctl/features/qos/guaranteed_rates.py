"""Ports with QoS queues, and the rates guaranteed there to each sender. Pure.

A guaranteed rate (`min_rate`) holds where packets leave the kernel's datapath by a device that is slower than
its senders: at uplinks, and at interfaces with a `max_rate` that a queue enforces. The kernel keeps a
packet's queue (its priority) across patch ports, but not across veth pairs and tunnels; so senders and ports
are matched within the bridges that patch ports join.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from vswitchctl.model.document.placement import placement
from vswitchctl.model.document.qos import rate_bits
from vswitchctl.model.topology import Bridge, Qos, Topology, Uplink
from vswitchctl.topology.graph.components import components

NO_QUEUES = (
    "settings that use queues ('min_rate', 'mechanism: queue', or an uplink's 'rate') need the kernel "
    "datapath. The userspace datapath does not keep traffic in separate queues, so congestion on one port "
    "causes packet loss on other ports"
)
"""tests/dataplane/test_mechanisms.py shows both."""

WITHOUT_QUEUES = (
    "to use queues, run 'modprobe openvswitch' and set 'datapath' to 'auto' or 'system'. To work without "
    "queues, remove 'mechanism' and 'min_rate'. The limits 'max_rate' and 'max_pps' do not need queues"
)


class QueuedPort(NamedTuple):
    """A port with queues. end: the uplink or 'node:interface' that it leads to.

    rate: of all queues together, in bit/s; 0: the speed of the device. guaranteed: sender -> bit/s, as
    declared.
    """

    end: str
    rate: int
    guaranteed: Mapping[str, int]

    @property
    def promised(self) -> int:
        """The sum of all guarantees, in bit/s."""
        return sum(self.guaranteed.values())

    @property
    def shares(self) -> Mapping[str, int]:
        """The guarantees that can be kept: where they exceed the rate, each is reduced in proportion.

        Else queues would exceed the rate: in tc-htb(8) a class has its own one whatever its parent's is.
        """
        promised = self.promised
        if not self.rate or promised <= self.rate:
            return self.guaranteed
        return {end: least * self.rate // promised for end, least in self.guaranteed.items()}


def guaranteed_rate(topology: Topology, end: str) -> int:
    """The guaranteed sending rate of 'node:interface' in bit/s; 0 for none."""
    profile = profile_of(topology, end)
    return 0 if profile is None or profile.min_rate is None else rate_bits(profile.min_rate)


def queue_rate(topology: Topology, end: str) -> int:
    """The rate of the queues towards 'node:interface', or out of an uplink, in bit/s; 0 for none."""
    node = topology.nodes.get(end)
    if isinstance(node, Uplink):
        return 0 if node.rate is None else rate_bits(node.rate)
    profile = profile_of(topology, end)
    if profile is None or profile.mechanism != "queue" or profile.max_rate is None:
        return 0
    rate = profile.max_rate.way(inbound=True)
    return 0 if rate is None else rate_bits(rate)


def profile_of(topology: Topology, end: str) -> Qos | None:
    """The profile that 'node:interface' names; None for uplinks, and where it names none that exists."""
    interface = topology.interface(end) if topology.qos else None
    return None if interface is None else topology.qos.get(interface.qos or "")


def may_have_queues(topology: Topology) -> bool:
    """False where nothing declares a rate: then no interface needs a look."""
    uplinks = (node for node in topology.nodes.values() if type(node) is Uplink)
    return bool(topology.qos) or any(node.rate is not None for node in uplinks)


def attachments(topology: Topology) -> Mapping[str, str]:
    """Interface or uplink -> the Open vSwitch bridge that it is linked to."""
    return {
        end: other
        for link in topology.links
        for end, other in link.ways
        if isinstance(topology.nodes.get(other), Bridge)
        and (topology.interface(end) is not None or isinstance(topology.nodes.get(end), Uplink))
    }


def queued_ports(
    topology: Topology,
    on_kernel: Callable[[Bridge], bool],
    senders: Mapping[str, str],
    ports: Mapping[str, str],
) -> Iterator[QueuedPort]:
    """Every port that needs queues.

    on_kernel: whether a bridge is on the kernel datapath. senders, ports: see `attachments`; those that send,
    and those to examine.
    """
    joined = _joined_bridges(topology, on_kernel)
    domains = _routed_domains(topology)
    guaranteed = defaultdict[tuple[str, str], dict[str, int]](dict)
    for end, bridge in senders.items():
        rate = guaranteed_rate(topology, end)
        interface = topology.interface(end)
        if rate and interface is not None and bridge in joined and interface.network in domains:
            guaranteed[joined[bridge], domains[interface.network]][end] = rate
    for end, bridge in ports.items():
        if bridge not in joined:
            continue
        reached = {domains[network] for network in _networks(topology, end) if network in domains}
        rate = queue_rate(topology, end)
        if not rate and not isinstance(topology.nodes.get(end), Uplink):
            continue
        found = {
            sender: least
            for domain in sorted(reached)
            for sender, least in guaranteed.get((joined[bridge], domain), {}).items()
            if sender != end
        }
        if rate or found:
            yield QueuedPort(end, rate, found)


def entity_of(end: str) -> str:
    """The entity of 'node:interface' or an uplink, as in plans and statuses."""
    return f"interfaces/{end}" if ":" in end else f"nodes/{end}"


def unqueued(topology: Topology, on_kernel: Callable[[Bridge], bool]) -> Iterator[tuple[str, str]]:
    """(interface or uplink, bridge) where a queue is declared and the bridge's datapath has none."""
    for end, bridge in attachments(topology).items() if may_have_queues(topology) else ():
        node = topology.nodes[bridge]
        if not isinstance(node, Bridge) or on_kernel(node):
            continue
        if guaranteed_rate(topology, end) or queue_rate(topology, end):
            yield end, bridge


def _joined_bridges(topology: Topology, on_kernel: Callable[[Bridge], bool]) -> Mapping[str, str]:
    """Bridge of the kernel datapath -> a representative of all that patch ports join it with."""
    kernel = {name for name, node in topology.nodes.items() if isinstance(node, Bridge) and on_kernel(node)}
    places = placement(topology)
    patches = (
        link.ends
        for link in topology.links
        if link.kind in ("auto", "patch")
        and kernel.issuperset(link.ends)
        and len({places.get(end) for end in link.ends}) == 1
    )
    return _representatives(kernel, patches)


def _routed_domains(topology: Topology) -> Mapping[str, str]:
    """Network -> a representative of all that routers join it with."""
    routed = (
        (router.networks[0], network) for router in topology.routers.values() for network in router.networks
    )
    return _representatives(topology.networks, routed)


def _representatives(names: Iterable[str], pairs: Iterable[tuple[str, str]]) -> Mapping[str, str]:
    return {name: min(group) for group in components(pairs, names) for name in group}


def _networks(topology: Topology, end: str) -> tuple[str, ...]:
    """The networks of an interface or an uplink."""
    interface, node = topology.interface(end), topology.nodes.get(end)
    if interface is not None:
        return (interface.network,)
    if isinstance(node, Uplink):
        return (*([node.network] if node.network else []), *node.trunk)
    return ()
