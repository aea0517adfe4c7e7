"""The flows of each port: table classify selects the network, and table output adds the tag or tunnel ID."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import product

from openflow_apps.lan.bpdus import BRIDGE_GROUP, note_bpdu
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

NOTED, KNOWN, DEFAULT = 110, 100, 0
"""The priorities of BPDUs and frames with two tags, of the other frames of a port, and of the rest."""


def _classify(tagged: bool, learn: bool, flood: bool, goto: Table, tunnel: bool = False) -> Template:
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
    shape: _classify(False, *shape, CT_FROM, tunnel=True) for shape in product((False, True), (False, True))
}

_CLASSIFY_TAGGED = Template(
    CLASSIFY, KNOWN, {IN_PORT: Var("device"), VLAN_VID: Var("vid")}, [pop_vlan(), output(Var("far"))]
)
_CLASSIFY_RETURNED = Template(
    CLASSIFY,
    KNOWN,
    {IN_PORT: Var("far"), VLAN_VID: 0},
    [push_vlan(), set_vlan(Var("vid")), output(Var("device"))],
)
# By default Open vSwitch knows one tag of a frame (vlan-limit in ovs-vswitchd.conf.db(5)). A second one is
# its type then, and would lead into another VLAN wherever the frame leaves without a tag of ours.
_TAGGED_TWICE = [Template(CLASSIFY, NOTED, {IN_PORT: Var("port"), ETH_TYPE: tag}) for tag in ETH_TYPES_VLAN]

_BPDU: dict[Field | Bits, MatchValue] = {IN_PORT: Var("port"), VLAN_VID: 0, ETH_DST: BRIDGE_GROUP}
_CLASSIFY_BPDU = {
    (learn, after): Template(
        CLASSIFY,
        NOTED,
        _BPDU,
        [note_bpdu(), load(NETWORK, Var("network")), *([load(LEARN, 1)] if learn else [])],
        goto=after,
    )
    for learn, after in product((False, True), (QOS_FROM, CT_FROM))
}
_BPDU_OF_TRUNK = Template(CLASSIFY, NOTED, _BPDU, [note_bpdu()])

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
# Only frames that table arp_nd has marked reach a DHCP service, so frames from links and uplinks are dropped.
_INTO_SERVICE = Template(
    OUTPUT, KNOWN, {NETWORK: Var("network"), MESH: SERVICE, OUT_PORT: Var("port")}, [output(Var("port"))]
)

_OUTPUT_UNTAGGED = Template(
    OUTPUT, KNOWN, {NETWORK: Var("network"), OUT_PORT: Var("port")}, [output(Var("port"))]
)
# The tag is pushed for this port alone: a flood continues with the untagged frame.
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
def _member(tagged: bool, learn: bool, flood: bool, after: Table) -> TemplateSet:
    """What a port of a network receives and is sent. after: the table where what it receives continues."""
    sent = _OUTPUT_LAN if after is LAN_FROM else _OUTPUT_TAGGED if tagged else _OUTPUT_UNTAGGED
    return TemplateSet(_classify(tagged, learn, flood, after), sent)


def _after_classify(port: SwitchPort) -> Table:
    """Port security and ARP suppression are for endpoints; frames from links had them at ingress."""
    if port.security is not None:
        return PORT_SECURITY
    if port.endpoint:
        return ARP_ND
    return CT_FROM if port.limits is None else QOS_FROM


def _handed_over(port: SwitchPort, vlan: VlanHandover) -> Iterator[Flow]:
    """Between the port with tagged frames and the VLAN interface's own: through its patch, without a tag."""
    mark, vid = cookie(port.owner), VID_PRESENT | vlan.vid
    yield _CLASSIFY_TAGGED(mark, device=vlan.device, vid=vid, far=vlan.far)
    yield _CLASSIFY_RETURNED(mark, far=vlan.far, vid=vid, device=vlan.device)
    yield from (shape(mark, port=port.ofport) for shape in _TAGGED_TWICE)


def _bpdus(port: SwitchPort) -> Flow:
    """Note the BPDUs of an uplink. They have no tag, so a trunk passes none on."""
    mark, learned = cookie(port.owner), cookie(port.owner, LEARNED_RULE)
    untagged = next((part for part in port.memberships if part.vid is None), None)
    if untagged is None:
        return _BPDU_OF_TRUNK(mark, port=port.ofport, learned=learned)
    shape = _CLASSIFY_BPDU[untagged.learn, _after_classify(port)]
    return shape(mark, port=port.ofport, learned=learned, network=untagged.tag)


def port_flows(port: SwitchPort) -> Iterator[Entry]:
    if port.vlan is not None:
        yield from _handed_over(port, port.vlan)
    mark = cookie(port.owner)
    after = _after_classify(port)
    if port.native is not None:
        yield _CLASSIFY_UNDERLAY(mark, port=port.ofport)
    elif port.outside:
        yield _bpdus(port)
        if any(part.vid is not None for part in port.memberships):
            yield from (shape(mark, port=port.ofport) for shape in _TAGGED_TWICE)
    for part in port.memberships:
        if part.vni is not None:
            yield _CLASSIFY_TUNNEL[part.learn, part.flood](
                mark, port=port.ofport, vid=0, network=part.tag, vni=part.vni, mesh=part.mesh
            )
            yield _OUTPUT_TUNNEL(mark, network=part.tag, port=port.ofport, vni=part.vni)
            continue
        if part.mesh == SERVICE:
            yield _FROM_SERVICE(mark, port=port.ofport, network=part.tag)
            yield _INTO_SERVICE(mark, port=port.ofport, network=part.tag)
            continue
        templates = _member(part.vid is not None, part.learn, part.flood, LAN_FROM if part.gateway else after)
        vid = 0 if part.vid is None else VID_PRESENT | part.vid
        yield from templates.of(mark, port.ofport, vid, part.tag)


def underlay_flows(owner: Owner, underlay: Underlay) -> Iterator[Flow]:
    for port in (underlay.ofport, OFPP_LOCAL):
        yield _CLASSIFY_UNDERLAY(cookie(owner), port=port)


def bond_flows(owner: Owner) -> Iterator[Flow]:
    """Only the NORMAL action asks the bond which member sends, and drops what a backup receives."""
    yield _CLASSIFY_BOND(cookie(owner))
    yield _BOND(cookie(owner))
