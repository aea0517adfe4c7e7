"""The flows that copy the packets of mirrored interfaces, and that forward the copies to a sensor.

Each sensor has a pseudo port, which is a port number without a real port. A packet with this number in
`OUT_PORT` is copied to the sensor in table mirror_once, unless it was already copied at its sender.

    classify --> mirror_from --(clone)--> output, in the sensor's network     sent, before port security
    output ---> mirror_to ---> mirror_once --(clone)--> output                received, after it has left
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from openflow_apps.switching.ports import table_after_classify
from openflow_apps.tunnels import drop_forged_packets
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import Switch, SwitchNetwork, SwitchPort
from vswitchctl.model.switch_mirrors import MirroredPort, MirroredSender, MirrorTarget, SwitchMirror
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    VID_PRESENT,
    Action,
    clear_in_port,
    clone,
    load,
    output,
    pop_vlan,
    push_vlan,
    resubmit,
    set_field,
    set_queue,
    set_vlan,
)
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.registers import LEARN, NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import (
    CLASSIFY,
    MIRROR_FROM,
    MIRROR_ONCE,
    MIRROR_REPLY,
    MIRROR_TABLES,
    MIRROR_TO,
    OUTPUT,
    Table,
)

# These priorities override a port's normal flows (100), but not the flows that drop invalid frames.
MIRRORED = 105
EXCEPTION = 106


_ARP: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP}
_ICMPV6: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6}
_REQUESTS_AND_REPLIES: tuple[tuple[Match, Match], ...] = (
    ({**_ARP, f.ARP_OP: f.ARP_REQUEST}, {**_ARP, f.ARP_OP: f.ARP_REPLY}),
    ({**_ICMPV6, f.ICMPV6_TYPE: f.ICMPV6_NS}, {**_ICMPV6, f.ICMPV6_TYPE: f.ICMPV6_NA}),
)
# The key is the IP version of the sender's address, or 0 for a MAC address.
_SENDER_MATCHES: dict[int, Match] = {
    0: {f.ETH_SRC: Var("address")},
    4: {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IPV4_SRC: Var("address")},
    6: {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IPV6_SRC: Var("address")},
}
_ALREADY_COPIED = {
    version: Template(MIRROR_ONCE, EXCEPTION, {OUT_PORT: Var("sensor"), NETWORK: Var("network"), **match})
    for version, match in _SENDER_MATCHES.items()
}


def _copy_action(target: MirrorTarget) -> Action:
    """Return the action that sends a copy towards a sensor, and leaves the original packet unchanged.

    The copy loses its ingress port, because `output` skips that port (ovs-actions(7)) and the sensor may be
    behind it. The copy uses the default queue, so that it does not consume the sender's guaranteed rate.
    """
    return clone(clear_in_port(), set_queue(0), load(NETWORK, target.tag), *_output_actions(target.ofport))


def _output_actions(ofport: int) -> list[Action]:
    return [load(OUT_PORT, ofport), resubmit(OUTPUT)]


def _transport_flows(
    target: MirrorTarget, sensor_port: int | None, links: Sequence[tuple[int, int | None]]
) -> Iterator[Flow]:
    """Yield the flows that forward copies. The copies skip MAC learning, ACLs, routing and flooding."""
    mirror_cookie = cookie(target.owner)
    tag = target.tag
    yield flow(
        MIRROR_ONCE, MIRRORED, {OUT_PORT: target.pseudo_port}, [_copy_action(target)], cookie=mirror_cookie
    )
    yield flow(MIRROR_FROM, MIRRORED, {NETWORK: tag}, _output_actions(target.ofport), cookie=mirror_cookie)
    for ofport, vni in links:
        match: Match
        if vni is None:
            match = {f.IN_PORT: ofport, f.VLAN_VID: VID_PRESENT | tag}
            receive = [pop_vlan()]
            send = [push_vlan(), set_vlan(tag), output(ofport), pop_vlan()]
        else:
            match = {f.IN_PORT: ofport, f.TUN_ID: vni}
            receive = []
            send = [set_field(f.TUN_ID, vni), output(ofport)]
        yield flow(
            CLASSIFY, MIRRORED, match, [*receive, load(NETWORK, tag)], MIRROR_FROM, cookie=mirror_cookie
        )
        if ofport == target.ofport:
            yield flow(OUTPUT, MIRRORED, {NETWORK: tag, OUT_PORT: ofport}, send, cookie=mirror_cookie)
    if sensor_port is not None:
        # Drop everything that the sensor sends.
        yield flow(CLASSIFY, EXCEPTION, {f.IN_PORT: sensor_port}, cookie=mirror_cookie)
        if sensor_port != target.ofport:
            # The sensor is migrating. Its old host forwards copies before this host learns of the handover.
            forwarded: Match = {NETWORK: tag, f.IN_PORT: target.ofport}
            yield flow(MIRROR_FROM, EXCEPTION, forwarded, _output_actions(sensor_port), cookie=mirror_cookie)


def _port_flows(target: MirrorTarget, source: MirroredPort, port: SwitchPort) -> Iterator[Flow]:
    """Yield the flows of a mirrored port. They repeat the port's normal actions, and add the copy."""
    mirror_cookie = cookie(target.owner)
    port_cookie = cookie(port.owner)
    ofport = port.ofport
    network = port.memberships[0]
    next_table = table_after_classify(port)
    sent: Match = {f.IN_PORT: ofport, f.VLAN_VID: 0}
    classify = [load(NETWORK, network.tag)]
    if network.learn:
        classify.append(load(LEARN, 1))
    if source.outbound:
        classify.append(resubmit(MIRROR_FROM))
        yield flow(CLASSIFY, MIRRORED, sent, classify, next_table, cookie=port_cookie)
        yield flow(MIRROR_FROM, MIRRORED, {f.IN_PORT: ofport}, [_copy_action(target)], cookie=mirror_cookie)
    if not source.inbound:
        return
    received: Match = {NETWORK: network.tag, OUT_PORT: ofport, f.ETH_DST: source.destination}
    yield flow(OUTPUT, MIRRORED, received, [output(ofport), resubmit(MIRROR_TO)], cookie=port_cookie)
    # A flood also visits the sender's own port, which does not receive the frame.
    yield flow(MIRROR_TO, EXCEPTION, {OUT_PORT: ofport, f.IN_PORT: ofport}, cookie=mirror_cookie)
    copy_once = clone(load(OUT_PORT, target.pseudo_port), resubmit(MIRROR_ONCE))
    yield flow(MIRROR_TO, MIRRORED, {OUT_PORT: ofport}, [copy_once], cookie=mirror_cookie)
    # ARP suppression rewrites a request into its reply, and sends the reply without table output. The
    # rewritten headers remain when `resubmit` returns (ovs-actions(7)), so mirror_reply can match them.
    for request, reply in _REQUESTS_AND_REPLIES:
        actions = [*classify, resubmit(next_table), resubmit(MIRROR_REPLY)]
        yield flow(CLASSIFY, EXCEPTION, {**sent, **request}, actions, cookie=port_cookie)
        yield flow(
            MIRROR_REPLY, MIRRORED, {f.IN_PORT: ofport, **reply}, [_copy_action(target)], cookie=mirror_cookie
        )


def _sender_flows(owner: Owner, sensor: int, sender: MirroredSender) -> Iterator[Flow]:
    """Yield the flow that prevents a second copy of a packet that was copied at its sender."""
    yield _ALREADY_COPIED[sender.version](
        cookie(owner), sensor=sensor, network=sender.tag, address=sender.address
    )


def _flood_flows(owner: Owner, sensor: int, tag: int) -> Iterator[Flow]:
    yield flow(
        OUTPUT, MIRRORED, {NETWORK: tag, OUT_PORT: sensor}, [resubmit(MIRROR_ONCE)], cookie=cookie(owner)
    )


@dataclass(frozen=True)
class Mirrors(BuiltFromParts):
    """The app for mirrors. It has no flows in a topology without mirrors."""

    name: str = "mirrors"
    tables: tuple[Table, ...] = MIRROR_TABLES
    reads: tuple[str, ...] = ("owner", "features", "ports", "networks", "tunnel_guard")

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield a group of flows for each sensor, mirrored port and mirrored sender."""
        mirrors: Sequence[SwitchMirror] = switch.features.get("mirrors", ())
        if not mirrors:
            return
        ports = {port.ofport: port for port in switch.ports}
        for mirror in mirrors:
            target = mirror.target
            sensor = target.pseudo_port
            yield Part(sensor, (target, mirror.sensor_port, mirror.links), _transport_flows)
            for source in mirror.ports:
                yield Part(source.ofport, (target, source, ports[source.ofport]), _port_flows)
            for sender in mirror.senders:
                yield Part((sensor, sender), (target.owner, sensor, sender), _sender_flows)
            for flood in mirror.floods:
                yield Part((sensor, flood.tag), (switch.owner, sensor, flood.tag), _flood_flows)
            # The userspace datapath would also decapsulate the copy of a forged tunnel packet.
            if switch.tunnel_guard and all(network.tag != target.tag for network in switch.networks):
                network = SwitchNetwork(target.tag, target.owner, learns=False, flood=())
                yield Part((sensor, "guard"), ((network,), switch.tunnel_guard), drop_forged_packets)


APP = Mirrors()
