"""Keep the connections that are open through a DNAT rule of the host when their VMs leave the Linux bridge.

The switch learns where to send the replies from a packet of the client, but the server may send first. Before
a move, the daemon therefore shows the switch a request of each connection. See
`features/adoption/__init__.py`.
"""

import logging
from collections.abc import Iterator
from itertools import islice

from openflow_apps.switching.host_replies import MAX_FLOWS, encode_learning
from vswitchctl.drivers.conntrack.packets import Packets
from vswitchctl.drivers.host_firewall import filters_bridges
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.through_host.connections import Direction, list_dnat_replies
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.adoption.compile import describe_host
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.adopted_networks import AdoptedHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline.fields import PROTO_TCP, PROTO_UDP
from vswitchctl.reconcile.feature_hooks import TapMove
from vswitchctl.runtime.logs import about
from vswitchctl.topology.queries.adopted import list_external_links
lazy from vswitchctl import frames

LOG = logging.getLogger(__name__)


def keep_open_connections(move: TapMove) -> None:
    """Prepare each adopted network whose VMs move. A failure does not hold them back from their rules."""
    if not filters_bridges(4):  # The Linux bridge has not translated the replies either.
        return
    for stored in move.intent.values():
        for facts in stored.adopted:
            if facts.bridge not in move.linux_bridges:
                continue
            try:
                _teach_switch(move.openflow, stored, facts.network)
            except (VswitchctlError, OSError) as error:
                owner = Owner(stored.topology.name, Section.NETWORKS.id(facts.network))
                message = "connections in %s that use a DNAT rule may be cut: %s"
                LOG.warning(message, facts.bridge, error, extra=about(owner))


def _teach_switch(openflow: OpenFlowDriver, stored: Stored, network: str) -> None:
    host = describe_host(stored.topology, network)
    if host is None:
        return
    owner = Owner(stored.topology.name, Section.NETWORKS.id(network))
    batches = []
    for reply in islice(_list_replies(host), MAX_FLOWS):
        actions = encode_learning(owner, stored.tags[network], host, reply.protocol)
        batches.append(Packets(len(actions), [actions + _build_request(host, reply)]))
    if batches:
        for bridge, _ in list_external_links(stored.topology, network):
            openflow.send_packets(bridge, batches)


def _list_replies(host: AdoptedHost) -> Iterator[Direction]:
    """Yield the replies that go directly from one machine of the subnet to another."""
    subnet, mask = host.subnet
    for reply in list_dnat_replies():
        ends = int(reply.source), int(reply.destination)
        is_direct = all(end & mask == subnet and end != host.address for end in ends)
        if is_direct and reply.protocol in (PROTO_TCP, PROTO_UDP):
            yield reply


def _build_request(host: AdoptedHost, reply: Direction) -> bytes:
    """Return a frame in the opposite direction of a reply. The switch reads only its addresses and ports."""
    mac = host.mac.to_bytes(6)
    client = frames.Station(mac, reply.destination.packed)
    server = frames.Station(mac, reply.source.packed)
    ports = reply.port, reply.source_port
    if reply.protocol == PROTO_UDP:
        return frames.udp_datagram(client, server, ports)
    return frames.tcp_segment(client, server, ports, seq=0, ack=0, flags=0, window=0)
