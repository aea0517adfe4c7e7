"""End a trace without a verdict where an endpoint receives the packet as its next hop."""

from vswitchctl.diagnostics.tracing.decision import Decision
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.pipeline.tables import FLOOD, ROUTE
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.forwarding_endpoints import forwarders
from vswitchctl.topology.resolved.endpoints import list_endpoints


def find_forwarding_end(source: Sender, packet: Packet, walk: Walk) -> str:
    """Return the forwarding endpoint to which the sender or a router addresses the frame, or ''."""
    topology = source.topology
    nodes = forwarders(topology)
    if not nodes:
        return ""
    is_routed = walk.passes(ROUTE) and (not walk.passes(FLOOD) or len(walk.reached) == 1)
    for endpoint in list_endpoints(topology):
        end = endpoint.name
        if end == source.end or endpoint.node_name not in nodes:
            continue
        if is_routed and end in walk.reached:
            return end
        if endpoint.interface.network == source.network and endpoint.mac == packet.fields.get("dl_dst"):
            return end
    return ""


def judge_at_forwarder(end: str, source: Sender, to: str, walk: Walk, losses: Losses) -> Decision | None:
    """Return the verdict on a packet that misses its destination, or None if it also misses the forwarder."""
    topology = source.topology
    switch = wires(topology).attached[topology.endpoints()[end].network].get(end, "")
    # A trace ends at a Linux bridge, and does not show the endpoints behind it.
    receiver = end if end in walk.reached else switch
    if receiver not in walk.reached:
        return None
    loss = losses.before_end(receiver)
    if loss is not None:
        return Decision("dropped", loss.sentence, loss.step, loss)
    sentence = f"the packet reaches its next hop {end}, whose own routes decide whether it arrives at {to}"
    return Decision("unknown", sentence, walk.reached[receiver])
