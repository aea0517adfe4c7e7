"""The stages of a trace through a tunnel between two hosts."""

import re

from tests.support.lab.labs import Lab
from tests.support.lab.traces import trace
from tests.support.trace_output import stage_lines
from tests.support.waiting import until


def test_the_tunnel_stage_has_the_vni_of_real_packets(lab: Lab) -> None:
    ping = "ip", "netns", "exec", "red-1", "ping", "-c", "1", "-W", "1", "10.30.1.13"
    until(lambda: lab.succeeds("hv1", *ping), "red-1 reaches red-3")
    flows = lab.run("hv1", "ovs-appctl", "dpctl/dump-flows")
    vnis = {int(text, 16) for text in re.findall(r"vni=(0x[0-9a-f]+)", flows)}
    view = trace(lab, "hv2", "red-1", "red-3")
    (tunnel,) = (stage for stage in view["forth"]["stages"] if stage["kind"] == "tunnel")
    assert (tunnel["host"], tunnel["to_host"]) == ("hv1", "hv3") and tunnel["vni"] in vnis, flows
    stages = stage_lines(lab.run("hv1", "vswitchctl", "trace", "red-1", "red-3"))
    path = "from bridge br-1 of host hv1 to bridge br-3 of host hv3"
    assert stages[1:4] == [
        ("outbound ACL", "no ACL on red-1:eth0"),
        ("tunnel", f"VXLAN tunnel with VNI {tunnel['vni']} {path}"),
        ("inbound ACL", "no ACL on red-3:eth0"),
    ]


def test_a_broadcast_lists_the_endpoints_of_all_hosts(lab: Lab) -> None:
    stages = stage_lines(lab.run("hv1", "vswitchctl", "trace", "red-1", "10.30.1.255"))
    assert stages[-2:] == [
        ("switch", "bridge br-1 of host hv1 floods the packet in network red-lan"),
        ("destination", "the packet reaches red-2:eth0, red-3:eth0"),
    ]
