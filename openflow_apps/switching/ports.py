"""The input and output flows of each switch port.

The input flows assign a frame to a network. The output flows add a VLAN tag or a tunnel header if necessary.

Each VLAN interface of a VM uses a pair of patch ports, both on the same bridge. Table classify removes the
interface's tag from the TAP device's frames and sends them into the far patch port (`pop_vlan,output`). These
frames return through the near patch port as the frames of an endpoint, and are dropped there if they have a
second tag. Frames for the VLAN interface take the reverse path, and get their tag on the way to the TAP
device (`push_vlan,set_field,output`).

    TAP device --(pop_vlan)--> far patch port ~ near patch port --> classify, as the frame of an endpoint
    TAP device <-(push_vlan)-- far patch port ~ near patch port <-- output
"""

from collections.abc import Iterator
from functools import cache
from itertools import product

from openflow_apps.lan.bpdus import BRIDGE_GROUP, record_bpdu
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import (
    SERVICE,
    SwitchPort,
    Underlay,
    VlanHandover,
)
from vswitchctl.pipeline.actions import (
    OFPP_LOCAL,
    OFPP_NORMAL,
    VID_PRESENT,
    Action,
    load,
    output,
    pop_vlan,
    push_vlan,
    set_field,
    set_vlan,
)
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import MatchValue, Template, TemplateSet, Var
from vswitchctl.pipeline.fields import (
    ETH_DST,
    ETH_TYPE,
    ETH_TYPES_VLAN,
    IN_PORT,
    TUN_ID,
    VLAN_VID,
    Field,
)
from vswitchctl.pipeline.registers import LEARN, MESH, NETWORK, NO_FLOOD, OUT_PORT, Bits
from vswitchctl.pipeline.tables import (
    ARP_ND,
    BOND,
    CLASSIFY,
    CT_FROM,
    LAN_FROM,
    LAN_TO,
    OUTPUT,
    PORT_SECURITY,
    QOS_FROM,
    SOURCE_ADDRESS,
    UNDERLAY,
    Table,
)

# The priorities of the per-port flows.
# `SPECIAL_FRAME` is for BPDUs and double-tagged frames. `KNOWN` is for a port's normal traffic.
SPECIAL_FRAME = 110
KNOWN = 100
DEFAULT = 0


def _classify_template(tagged: bool, learn: bool, flood: bool, goto: Table, tunnel: bool = False) -> Template:
    match: dict[Field | Bits, MatchValue] = {IN_PORT: Var("port"), VLAN_VID: Var("vid")}
    actions: list[Action] = [pop_vlan()] if tagged else []
    actions.append(load(NETWORK, Var("network")))
    if learn:
        actions.append(load(LEARN, 1))
    if not flood:
        actions.append(load(NO_FLOOD, 1))
    if tunnel:
        match[TUN_ID] = Var("vni")
        actions.append(load(MESH, Var("mesh")))
    return Template(CLASSIFY, KNOWN, match, actions, goto=goto)


_CLASSIFY_TUNNEL = {
    (learn, flood): _classify_template(tagged=False, learn=learn, flood=flood, goto=CT_FROM, tunnel=True)
    for learn, flood in product((False, True), (False, True))
}

_CLASSIFY_TAGGED = Template(
    CLASSIFY, KNOWN, {IN_PORT: Var("device"), VLAN_VID: Var("vid")}, [pop_vlan(), output(Var("patch_port"))]
)
_CLASSIFY_RETURNED = Template(
    CLASSIFY,
    KNOWN,
    {IN_PORT: Var("patch_port"), VLAN_VID: 0},
    [push_vlan(), set_vlan(Var("vid")), output(Var("device"))],
)
# Drop frames with two VLAN tags, to prevent VLAN hopping attacks.
# Open vSwitch sees a second VLAN tag as the Ethertype (vlan-limit in ovs-vswitchd.conf.db(5)).
_TAGGED_TWICE = [
    Template(CLASSIFY, SPECIAL_FRAME, {IN_PORT: Var("port"), ETH_TYPE: tag}) for tag in ETH_TYPES_VLAN
]

_BPDU: dict[Field | Bits, MatchValue] = {IN_PORT: Var("port"), VLAN_VID: 0, ETH_DST: BRIDGE_GROUP}
_CLASSIFY_BPDU = {
    (learn, next_table): Template(
        CLASSIFY,
        SPECIAL_FRAME,
        _BPDU,
        [record_bpdu(), load(NETWORK, Var("network")), *([load(LEARN, 1)] if learn else [])],
        goto=next_table,
    )
    for learn, next_table in product((False, True), (QOS_FROM, CT_FROM))
}
_BPDU_OF_TRUNK = Template(CLASSIFY, SPECIAL_FRAME, _BPDU, [record_bpdu()])

_CLASSIFY_UNDERLAY = Template(CLASSIFY, KNOWN, {IN_PORT: Var("port"), VLAN_VID: 0}, goto=UNDERLAY)
_CLASSIFY_BOND = Template(CLASSIFY, DEFAULT, {}, goto=BOND)
_BOND = Template(BOND, DEFAULT, {}, [output(OFPP_NORMAL)])

_FROM_SERVICE = Template(
    CLASSIFY,
    KNOWN,
    {IN_PORT: Var("port"), VLAN_VID: 0},
    [load(NETWORK, Var("network")), load(MESH, SERVICE)],
    goto=SOURCE_ADDRESS,
)
# The DHCP service receives only frames from endpoints on its own bridge.
_INTO_SERVICE = Template(
    OUTPUT, KNOWN, {NETWORK: Var("network"), MESH: SERVICE, OUT_PORT: Var("port")}, [output(Var("port"))]
)

_OUTPUT_UNTAGGED = Template(
    OUTPUT, KNOWN, {NETWORK: Var("network"), OUT_PORT: Var("port")}, [output(Var("port"))]
)
# Remove the VLAN tag again after the output, because flooding continues with the untagged frame.
_OUTPUT_TAGGED = Template(
    OUTPUT,
    KNOWN,
    {NETWORK: Var("network"), OUT_PORT: Var("port")},
    [push_vlan(), set_vlan(Var("vid")), output(Var("port")), pop_vlan()],
)


_OUTPUT_TUNNEL = Template(
    OUTPUT,
    KNOWN,
    {NETWORK: Var("network"), OUT_PORT: Var("port")},
    [set_field(TUN_ID, Var("vni")), output(Var("port"))],
)
_OUTPUT_LAN = Template(OUTPUT, KNOWN, {NETWORK: Var("network"), OUT_PORT: Var("port")}, goto=LAN_TO)


@cache
def _membership_templates(tagged: bool, learn: bool, flood: bool, next_table: Table) -> TemplateSet:
    """Return the flow templates that let a switch port send and receive frames in one network.

    `next_table` is the next OpenFlow table for incoming frames.
    """
    if next_table is LAN_FROM:
        output_template = _OUTPUT_LAN
    elif tagged:
        output_template = _OUTPUT_TAGGED
    else:
        output_template = _OUTPUT_UNTAGGED
    return TemplateSet(_classify_template(tagged, learn, flood, next_table), output_template)


def table_after_classify(port: SwitchPort) -> Table:
    """Return the OpenFlow table that handles a port's incoming frames after VLAN classification.

    Frames from another bridge skip port security and ARP suppression, because the sender's bridge has already
    applied both.
    """
    if port.security is not None:
        return PORT_SECURITY
    if port.endpoint:
        return ARP_ND
    return CT_FROM if port.limits is None else QOS_FROM


def _vlan_interface_flows(port: SwitchPort, vlan: VlanHandover) -> Iterator[Flow]:
    """Yield the flows that implement a VLAN subinterface with a patch port.

    Frames are tagged on the parent network device and untagged on the patch port.
    """
    flow_cookie = cookie(port.owner)
    vid = VID_PRESENT | vlan.vid
    # `far` is the peer of the subinterface's patch port.
    yield _CLASSIFY_TAGGED(flow_cookie, device=vlan.device, vid=vid, patch_port=vlan.far)
    yield _CLASSIFY_RETURNED(flow_cookie, patch_port=vlan.far, vid=vid, device=vlan.device)
    yield from (template(flow_cookie, port=port.ofport) for template in _TAGGED_TWICE)


def _bpdu_flow(port: SwitchPort) -> Flow:
    """Return the flow that records BPDUs from an uplink.

    BPDUs are untagged, so the flow forwards them only if the uplink carries an untagged network.
    """
    flow_cookie = cookie(port.owner)
    learned = cookie(port.owner, LEARNED_RULE)
    for membership in port.memberships:
        if membership.vid is None:
            template = _CLASSIFY_BPDU[membership.learn, table_after_classify(port)]
            return template(flow_cookie, port=port.ofport, learned=learned, network=membership.tag)
    return _BPDU_OF_TRUNK(flow_cookie, port=port.ofport, learned=learned)


def port_flows(port: SwitchPort) -> Iterator[Entry]:
    """Yield the flows of one port in tables classify and output."""
    if port.vlan is not None:
        yield from _vlan_interface_flows(port, port.vlan)
    flow_cookie = cookie(port.owner)
    next_table = table_after_classify(port)
    if port.native is not None:
        # The untagged frames of this port are the host's own traffic.
        yield _CLASSIFY_UNDERLAY(flow_cookie, port=port.ofport)
    elif port.outside:  # The port leads to a physical network.
        yield _bpdu_flow(port)
        if any(membership.vid is not None for membership in port.memberships):
            yield from (template(flow_cookie, port=port.ofport) for template in _TAGGED_TWICE)
    for membership in port.memberships:
        if membership.vni is not None:
            yield _CLASSIFY_TUNNEL[membership.learn, membership.flood](
                flow_cookie,
                port=port.ofport,
                vid=0,
                network=membership.tag,
                vni=membership.vni,
                mesh=membership.mesh,
            )
            yield _OUTPUT_TUNNEL(flow_cookie, network=membership.tag, port=port.ofport, vni=membership.vni)
            continue
        if membership.mesh == SERVICE:
            yield _FROM_SERVICE(flow_cookie, port=port.ofport, network=membership.tag)
            yield _INTO_SERVICE(flow_cookie, port=port.ofport, network=membership.tag)
            continue
        templates = _membership_templates(
            tagged=membership.vid is not None,
            learn=membership.learn,
            flood=membership.flood,
            next_table=LAN_FROM if membership.gateway else next_table,
        )
        vid = 0 if membership.vid is None else VID_PRESENT | membership.vid
        # `of` takes the values of the variables "port", "vid" and "network", in this order.
        yield from templates.of(flow_cookie, port.ofport, vid, membership.tag)


def underlay_flows(owner: Owner, underlay: Underlay) -> Iterator[Flow]:
    """Yield the flows that send the host's own untagged frames to table underlay."""
    for port in (underlay.ofport, OFPP_LOCAL):
        yield _CLASSIFY_UNDERLAY(cookie(owner), port=port)


def bond_flows(owner: Owner) -> Iterator[Flow]:
    """Yield the flows for a bridge that holds a bond. They forward all frames with the NORMAL action.

    Only the NORMAL action selects a link of the bond for output and drops frames from backup links.
    """
    yield _CLASSIFY_BOND(cookie(owner))
    yield _BOND(cookie(owner))
