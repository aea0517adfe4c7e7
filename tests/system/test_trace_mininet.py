"""`trace` and `flows` explain a lab that Debian's Mininet has built, and agree with its real packets."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.ordinary_users import User

pytestmark = pytest.mark.userspace_only

FIREWALL = """\
from ryu.base.app_manager import RyuApp
from ryu.controller import ofp_event
from ryu.controller.handler import CONFIG_DISPATCHER, set_ev_cls


class Firewall(RyuApp):
    OFP_VERSIONS = [4]

    @set_ev_cls(ofp_event.EventOFPSwitchFeatures, CONFIG_DISPATCHER)
    def connected(self, event):
        switch = event.msg.datapath
        parser = switch.ofproto_parser
        flood = parser.OFPInstructionActions(4, [parser.OFPActionOutput(switch.ofproto.OFPP_FLOOD)])
        switch.send_msg(parser.OFPFlowMod(switch, priority=1, instructions=[flood]))
        if switch.id == 2:
            web = parser.OFPMatch(eth_type=0x800, ip_proto=6, tcp_dst=80)
            switch.send_msg(parser.OFPFlowMod(switch, priority=9, match=web))
"""
DROPPING_LINE = "firewall.py:17"

HARNESS = """
import json, subprocess, time
from functools import partial
from mininet.net import Mininet
from mininet.node import OVSBridge, OVSSwitch, RemoteController
from mininet.topo import LinearTopo

results = {}

def run(command):
    return subprocess.run(command, shell=True, text=True, capture_output=True)

def read_state():
    columns = "--columns=name,ports,protocols,controller,fail_mode,external_ids,other_config"
    return run(f"ovs-vsctl {columns} list bridge; ovs-ofctl -O OpenFlow13 --no-stats dump-flows s2").stdout

def compare(name, source, target, port=None):
    '''Send real packets first, and then trace them. A refused connection has got its reply too.'''
    host, address = net[source], net[target].IP()
    if port:
        arrives = "refused" in host.cmd(f"LC_ALL=C timeout 2 bash -c 'echo >/dev/tcp/{address}/{port}'")
    else:
        arrives = "bytes from" in host.cmd(f"ping -c 1 -i 0.2 -w 2 {address}")
    traced = run(f"vswitchctl trace {source} {target} --json" + (f" --tcp {port}" if port else ""))
    sentence = json.loads(traced.stdout).get("sentence") if traced.stdout else None
    results[name] = {"arrives": arrives, "code": traced.returncode, "text": sentence or traced.stderr}
"""

WITH_APP = """
switch = partial(OVSSwitch, protocols="OpenFlow13")
net = Mininet(LinearTopo(3), switch=switch, controller=partial(RemoteController, port=6653))
net.start()
deadline = time.time() + 60
while net.ping([net["h1"], net["h3"]], timeout="1") and time.time() < deadline:
    pass
before = read_state()
compare("web", "h1", "h3", 80)
compare("ssh", "h1", "h3", 22)
results["flows"] = run("vswitchctl flows s2").stdout
results["is unchanged"] = "priority=9" in before and read_state() == before
net.configLinkStatus("s2", "s3", "down")
compare("link down", "h1", "h3")
net["h2"].setIP("10.0.0.9/8")
compare("new address", "h1", "h2")
net["h1"].cmd("ip route del 10.0.0.0/8")
compare("no route", "h1", "h2")
"""

WITHOUT_CONTROLLER = """
net = Mininet(switch=OVSBridge, controller=None)
s1, s2 = net.addSwitch("s1"), net.addSwitch("s2")
for name, bridge in {"h1": s1, "h2": s1, "h3": s1}.items():
    net.addLink(net.addHost(name, ip=f"10.0.1.{name[1]}/24", defaultRoute="via 10.0.1.254"), bridge)
net.addLink(net.addHost("far", ip="10.0.2.1/24", defaultRoute="via 10.0.2.254"), s2)
router = net.addHost("r0", ip="10.0.1.254/24")
net.addLink(router, s1)
net.addLink(router, s2, params1={"ip": "10.0.2.254/24"})
net.start()
router.cmd("sysctl net.ipv4.ip_forward=1")
compare("switched", "h1", "h2")
compare("routed", "h1", "far")
run("ovs-vsctl set port s1-eth1 tag=5 -- set port s1-eth2 tag=6 -- set port s1-eth3 tag=5")
compare("other vlan", "h1", "h2")
compare("same vlan", "h1", "h3")
net["h2"].setIP("10.0.1.3/24")
compare("same address", "h1", "h3")
run("ovs-vsctl set bridge s1 protocols=OpenFlow10")
compare("old protocol", "h1", "h3")
run("ovs-vsctl clear bridge s1 protocols; vswitchctl apply own.yaml --yes")
compare("same name", "h1", "h3")
results["full name"] = run("vswitchctl trace mn/h1 h3").stdout
"""

ON_LINK = """
net = Mininet(switch=OVSBridge, controller=None)
s1 = net.addSwitch("s1")
for number in (1, 2):
    net.addLink(net.addHost(f"h{number}", ip=f"10.0.{number}.1/24", defaultRoute=f"h{number}-eth0"), s1)
net.addLink(net.addHost("h3", ip="10.0.3.1/24"), s1)
net.start()
compare("default route", "h1", "h2")
compare("no route back", "h1", "h3")
net["h3"].cmd("ip route add 10.0.1.0/24 dev h3-eth0")
compare("route back", "h1", "h3")
net["h1"].cmd("ip route add blackhole 10.0.3.0/24")
compare("blackhole", "h1", "h3")
"""

WORDS = """
net = Mininet(switch=OVSBridge, controller=None)
s1 = net.addSwitch("s1")
for name in ("h1", "h2"):
    net.addLink(net.addHost(name), s1)
net.start()
run("ovs-ofctl -F OpenFlow10 add-flow s1 priority=1,actions=set_queue:123,normal")
compare("queue", "h1", "h2")
results["trace"] = run("vswitchctl trace h1 h2").stdout
results["flows"] = run("vswitchctl flows s1").stdout
run("ovs-vsctl set bridge s1 stp_enable=true")
compare("stp", "h1", "h2")
run("ovs-vsctl set bridge s1 stp_enable=false rstp_enable=true "
    "other_config:rstp-forward-delay=30 other_config:rstp-max-age=40 -- "
    "set port s1-eth2 other_config:rstp-port-auto-edge=false -- "
    "set port s1-eth1 other_config:rstp-enable=false")
compare("rstp", "h2", "h1")
compare("rstp in a flood", "h1", "h2")
run("ovs-ofctl add-flow s1 priority=2,in_port=1,actions=output:2")
compare("rstp at the exit", "h1", "h2")
"""

APPLIED = """
name: own
networks: {lan: {subnets: 10.0.0.0/24}}
nodes:
  br0: {kind: bridge}
  h1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.0.0.1/24}}}
"""

DELIVERED = 0
UNKNOWN = 1
DROPPED = 2


def run_lab(tmp_path: Path, steps: str, before: str = "") -> Any:
    user = User(tmp_path / "home")
    user.save("firewall.py", FIREWALL)
    user.save("own.yaml", APPLIED)
    user.save("lab.py", f"{HARNESS}{steps}json.dump(results, open('results.json', 'w'))\n")
    user.in_sandbox(f"{before}\n/usr/bin/python3 lab.py")
    return json.loads((user.home / "results.json").read_text())


def check(result: Any, code: int, text: str, *, arrives: bool) -> None:
    assert (result["arrives"], result["code"]) == (arrives, code), result
    assert text in result["text"]


def test_a_trace_names_the_line_of_the_app_and_follows_what_the_student_changes(tmp_path: Path) -> None:
    app = "vswitchctl app run firewall.py >app.log 2>&1 &"
    results = run_lab(tmp_path, WITH_APP, app)
    check(results["web"], DROPPED, f"s2: the flow drops the packet ({DROPPING_LINE})", arrives=False)
    check(results["ssh"], DELIVERED, "h3:h3-eth0", arrives=True)
    assert DROPPING_LINE in results["flows"]
    assert results["is unchanged"]
    check(results["link down"], DROPPED, "is down", arrives=False)
    check(results["new address"], DELIVERED, "h2:h2-eth0", arrives=True)
    check(results["no route"], UNKNOWN, "h1 has no route to its subnet", arrives=False)


def test_a_trace_follows_vlans_and_claims_nothing_that_it_cannot_see(tmp_path: Path) -> None:
    results = run_lab(tmp_path, WITHOUT_CONTROLLER)
    check(results["switched"], DELIVERED, "h2:h2-eth0", arrives=True)
    check(results["routed"], UNKNOWN, "its next hop r0:r0-eth0", arrives=True)
    check(results["other vlan"], DROPPED, "s1", arrives=False)
    check(results["same vlan"], DELIVERED, "h3:h3-eth0", arrives=True)
    check(results["same address"], UNKNOWN, "have the address 10.0.1.3", arrives=True)
    check(results["old protocol"], UNKNOWN, "neither OpenFlow 1.3 nor 1.4", arrives=True)
    check(results["same name"], UNKNOWN, "write mn/h1 or own/h1", arrives=True)
    assert "from h1:h1-eth0 to the port of h3:h3-eth0" in results["full name"]


def test_a_trace_follows_routes_without_a_gateway(tmp_path: Path) -> None:
    results = run_lab(tmp_path, ON_LINK)
    check(results["default route"], DELIVERED, "h2:h2-eth0", arrives=True)
    check(results["no route back"], DROPPED, "h3:h3-eth0 has no route to 10.0.1.1", arrives=False)
    check(results["route back"], DELIVERED, "h3:h3-eth0", arrives=True)
    check(results["blackhole"], UNKNOWN, "h1 has a route for 10.0.3.1", arrives=False)


def test_spanning_tree_an_ignored_queue_and_an_empty_match_are_named_as_such(tmp_path: Path) -> None:
    results = run_lab(tmp_path, WORDS)
    assert "anything → use queue 123" in results["flows"]
    check(results["queue"], DELIVERED, "h2:h2-eth0", arrives=True)
    assert "the userspace datapath ignores the queue" in results["trace"]
    check(results["stp"], DROPPED, "spanning tree blocks the input port", arrives=False)
    check(results["rstp"], DROPPED, "spanning tree blocks the input port", arrives=False)
    check(results["rstp in a flood"], DROPPED, "spanning tree blocks", arrives=False)
    check(results["rstp at the exit"], DROPPED, "spanning tree blocks the output port", arrives=False)
