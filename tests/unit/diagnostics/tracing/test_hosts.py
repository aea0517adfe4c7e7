"""What a trace knows of other hosts, and what it may ask of their switches."""

import pytest
from pydantic import ValidationError

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.hosts import build_host_names
from vswitchctl.model.state.resources import OvsBridgeSpec, OvsPortSpec, Owner, PortKey
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.inventory import BridgeView, PortView
from vswitchctl.model.views.trace import SwitchCommand

FLOW = "icmp,in_port=1,nw_src=10.0.0.1"


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("ofproto/trace", ("br-1", FLOW)),
        ("ofproto/trace-packet-out", ("br-1", FLOW, "resubmit(,95)")),
        ("dpctl/dump-conntrack", ("netdev@ovs-netdev", "zone=1")),
    ],
)
def test_a_trace_asks_a_switch(command: str, arguments: tuple[str, ...]) -> None:
    SwitchCommand.model_validate({"command": command, "arguments": arguments})


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("ofproto/trace", ("br-1", "-generate")),
        ("ofproto/trace", ("br-1", FLOW, "-generate")),
        ("ofproto/trace", ("br-1", "--generate")),
        ("ofproto/trace", ("br-1", "0123456789abcdef0123456789ab0800")),  # a packet
        ("ofproto/trace", ("br-1", "abcdefabcdef0123456789ab0800")),
        ("ofproto/trace-packet-out", ("br-1", FLOW, "output:1")),
        ("dpctl/dump-conntrack", ("netdev@ovs-netdev",)),
        ("dpctl/flush-conntrack", ("netdev@ovs-netdev", "zone=1")),
        ("exit", ()),
    ],
)
def test_nothing_is_sent_or_changed_by_another_host_s_command(
    command: str, arguments: tuple[str, ...]
) -> None:
    with pytest.raises(ValidationError):
        SwitchCommand.model_validate({"command": command, "arguments": arguments})


def test_another_host_s_bridge_is_meant_where_both_have_one_of_that_name() -> None:
    other, mine = Owner("other", "nodes/br-2"), Owner("other", "links/x")
    key, near = PortKey("br-2", "p"), PortKey("br-1", "t1")
    here = HostNames(
        {},
        {"br-1": OvsBridgeSpec(other, "netdev"), "br-2": OvsBridgeSpec(other, "netdev")},
        {key: OvsPortSpec(mine), near: OvsPortSpec(mine, "vxlan")},
        {key: 1, near: 4},
        towards={near: "br-2"},
    )
    common = {"topology": "net", "status": Status.IN_SYNC}
    far = build_host_names(
        [BridgeView(name="br-2", kind="bridge", datapath="netdev", **common)],
        [
            PortView(
                bridge="br-2", name="t2", ofport=7, type="vxlan", towards="br-1", entity="links/l", **common
            ),
            PortView(bridge="br-2", name="q", type="system", entity="links/m", **common),
        ],
    )
    both = here.beside(far)
    assert both.bridges["br-2"].owner == Owner("net", "nodes/br-2")
    assert set(both.ports) == {near, PortKey("br-2", "t2"), PortKey("br-2", "q")}
    assert both.ofports == {near: 4, PortKey("br-2", "t2"): 7}
    assert both.tunnels == {("br-1", 4): "br-2", ("br-2", 7): "br-1"}
