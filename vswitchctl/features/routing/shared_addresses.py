"""Report an endpoint whose IP address another machine in its routed network uses too.

The router delivers to the endpoint, but its switch still learns the other machine's claim.
"""

import time
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

from openflow_apps.icmp_arp_tcp_replies import build_address_request
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.diagnostics.flows.learned_addresses import Claim, read_claims
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.model.derived import Appended, derived_index
from vswitchctl.model.document.nodes import Namespace, Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.neighbours import LearnedNeighbour
from vswitchctl.model.views.health import Health
from vswitchctl.pipeline.punt import PacketOut, continue_in
from vswitchctl.pipeline.registers import NETWORK
from vswitchctl.pipeline.tables import FLOOD
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.routing import routed_subnets

REPLY_TIME: Final = scaled(0.2)
"""A machine has this many seconds to confirm an old claim. A later reply counts for the next check."""


def find_shared_addresses(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield a fault for each other machine that has recently claimed the address of an endpoint."""
    for stored in snapshot.topologies:
        rivals = _find_rivals(loop, stored)
        # The switch keeps a claim for hours, although the machine may have got another address since.
        doubtful = [claim for claim in rivals if not claim.is_recent]
        for claim in doubtful:
            loop.openflow.send_frames(claim.bridge, list(_requests(stored, claim.neighbour)))
        if doubtful:
            time.sleep(REPLY_TIME)
            rivals = _find_rivals(loop, stored)
        for claim, end in rivals.items():
            if claim.is_recent:
                yield _fault(stored, end, claim.neighbour)


def _find_rivals(loop: LoopHandle, stored: Stored) -> dict[Claim, str]:
    """Return the claims to the addresses of endpoints by other MAC addresses, each with its endpoint."""
    claims = read_claims(loop, stored)
    holders = _index_holders(stored.topology) if claims else {}
    rivals = {}
    for claim in claims:
        end = holders.get((claim.neighbour.network, claim.neighbour.address))
        if end is not None and claim.neighbour.mac != stored.topology.endpoint_mac(end):
            rivals[claim] = end
    return rivals


@derived_index("nodes")
def _index_holders(_: Topology, appended: Appended[dict[tuple[str, str], str]]) -> dict[tuple[str, str], str]:
    """Return the endpoints by network and address, except those that may use other MAC addresses."""
    holders = dict(appended.earlier or {})
    for name, node in appended.entries:
        for key, interface in node.interfaces.items() if isinstance(node, (Namespace, Vm)) else ():
            if interface.port_security and not any(pair.mac for pair in interface.allowed):
                holders.update({(interface.network, ip): f"{name}:{key}" for ip in interface.bare_ips})
    return holders


def _requests(stored: Stored, rival: LearnedNeighbour) -> Iterator[PacketOut]:
    """Yield the gateway's request to a machine's MAC address, whose reply renews the claim."""
    topology = stored.topology
    address = ip_address(rival.address)
    gateway_mac = mac_number(topology.gateway_mac(rival.network)).to_bytes(6)
    for subnet, gateway in routed_subnets(topology.networks[rival.network]).items():
        if address in subnet:
            request = build_address_request(gateway_mac, gateway.packed, address.packed)
            unicast = mac_number(rival.mac).to_bytes(6) + request[6:]
            yield continue_in(FLOOD, unicast, {NETWORK: stored.tags[rival.network]})


def _fault(stored: Stored, end: str, rival: LearnedNeighbour) -> Fault:
    entity = Section.INTERFACES.id(end)
    return Fault(
        area="paths",
        check="addresses",
        severity=Health.DOWN,
        reason=(
            f"endpoint '{end}' and the machine with the MAC address {rival.mac} both use the address "
            f"{rival.address} in network '{rival.network}', so the router does not reach that machine"
        ),
        remedy=(
            "Give one of them another address. If the endpoint's address is automatic, add it to the "
            "network's 'reserved' list."
        ),
        topology=rival.topology,
        entity=entity,
        source=stored.source(entity),
    )
