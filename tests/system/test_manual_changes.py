"""In a sandbox, what a user changes by hand stays until the next apply, and `status` and `trace` say so."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.ordinary_users import User
from tests.support.waiting import until

pytestmark = pytest.mark.userspace_only

CONTROLLED = """
name: lab
networks: {lan: {subnets: 10.0.0.0/24}}
nodes:
  s1: {kind: bridge, network: lan, dpid: 1, controller: app}
  h1: {kind: namespace, interfaces: {h1-eth0: {network: lan, ip: 10.0.0.1/24}}}
  h2: {kind: namespace, interfaces: {h2-eth0: {network: lan, ip: 10.0.0.2/24}}}
links:
  - {ends: ["h1:h1-eth0", s1], ofports: {s1: 1}}
  - {ends: ["h2:h2-eth0", s1], ofports: {s1: 2}}
"""

RING = """
name: lab
networks: {lan: {subnets: 10.0.0.0/24}}
nodes:
  s1: {kind: bridge}
  s2: {kind: bridge}
  s3: {kind: bridge}
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: 10.0.0.1/24}}}
  h2: {kind: namespace, bridge: s2, interfaces: {eth0: {network: lan, ip: 10.0.0.2/24}}}
  h3: {kind: namespace, bridge: s2, interfaces: {eth0: {network: lan, ip: 10.0.0.3/24}}}
links: [{ends: [s1, s2]}, {ends: [s2, s3]}, {ends: [s1, s3]}]
"""

APPLY = "vswitchctl apply lab.yaml --yes"
SWITCH = "ovs-ofctl add-flow s1 actions=normal"
OFCTL = "ovs-ofctl -O OpenFlow14"


class Lab:
    def __init__(self, user: User) -> None:
        self.run = user.in_sandbox

    def pings(self, address: str = "10.0.0.2") -> bool:
        ping = f"ip netns exec h1 ping -c 1 -i 0.2 -w 1 {address}"
        return "bytes from" in self.run(f"ip -n h1 neigh flush all; {ping} || true")

    def await_reply(self, address: str = "10.0.0.2") -> None:
        until(lambda: self.pings(address), f"{address} replies")

    def ask(self, command: str) -> Any:
        return json.loads(self.run(f"vswitchctl {command} --json 2>/dev/null || true"))

    def manual_changes(self) -> str:
        problems = self.ask("status")["problems"]
        return "\n".join(problem["reason"] for problem in problems if problem["cause"].startswith("manual:"))

    def change(self, command: str, listed: str) -> None:
        """The daemon lists a change at the end of the pass that would have repaired it."""
        self.run(command)
        until(lambda: listed in self.manual_changes(), f"status lists '{listed}'")


@contextmanager
def open_lab(tmp_path: Path, topology: str) -> Iterator[Lab]:
    user = User(tmp_path / "home")
    user.save("lab.yaml", topology)
    with user.terminal(f"{APPLY} >&2; echo applied") as terminal:
        assert terminal.stdout.readline() == "applied\n"
        yield Lab(user)


@pytest.mark.parametrize(
    ("command", "listed"),
    [
        ("ip -n h1 link set h1-eth0 down", "h1:h1-eth0"),
        ("ip -n h2 addr flush h2-eth0; ip -n h2 addr add 10.0.0.9/24 dev h2-eth0", "10.0.0.2/24 is gone"),
        ("ovs-vsctl set port s1-eth1 tag=5", "port s1-eth1: tag=5"),
        ("ovs-vsctl set bridge s1 stp_enable=true", "bridge s1: stp_enable"),
        ("ip netns delete h2", "namespace h2 is missing"),
    ],
)
def test_a_change_stops_real_packets_until_the_same_file_is_applied(
    tmp_path: Path, command: str, listed: str
) -> None:
    with open_lab(tmp_path, CONTROLLED) as lab:
        lab.run(SWITCH)
        lab.await_reply()
        lab.change(command, listed)
        assert not lab.pings()
        assert lab.ask("status")["topologies_in_sync"] == 0
        assert "if the manual changes" in lab.run("vswitchctl trace h1 h2", code=1)
        lab.run(APPLY)
        assert lab.manual_changes() == ""
        lab.await_reply()
        assert lab.ask("trace h1 h2")["delivered"]


def test_a_trace_names_a_lost_address_and_advises_no_ping_for_it(tmp_path: Path) -> None:
    with open_lab(tmp_path, CONTROLLED) as lab:
        lab.run("vswitchctl app run ryu.app.simple_switch_13 >app.log 2>&1 &")
        lab.await_reply()
        lab.change("vswitchctl exec h2 ifconfig h2-eth0 10.0.0.22/8", "10.0.0.2/24 is gone")
        assert not lab.pings()
        for ends in ("h1 h2", "h2 h1", "h1 10.0.0.2"):
            sentence = lab.ask(f"trace {ends}")["sentence"]
            assert "h2:h2-eth0 no longer has the file's address 10.0.0.2" in sentence
            assert "if the manual changes" in sentence
            assert "ping" not in sentence
        lab.await_reply("10.0.0.22")
        assert "no longer has" not in lab.ask("trace h1 10.0.0.22")["sentence"]


@pytest.mark.parametrize("command", ["set-controller s1 tcp:127.0.0.1:6699", "del-controller s1"])
def test_a_change_of_the_controller_is_no_change_of_the_ports(tmp_path: Path, command: str) -> None:
    with open_lab(tmp_path, CONTROLLED) as lab:
        lab.change("ovs-vsctl clear interface s1-eth1 ofport_request", "its number is no longer fixed")
        lab.run(APPLY)
        lab.change(f"ovs-vsctl {command}", "bridge s1: the controller is")
        lab.run("ovs-ofctl add-flow s1 in_port=1,actions=2; ovs-ofctl add-flow s1 in_port=2,actions=1")
        lab.await_reply()
        assert "port" not in lab.manual_changes()
        lab.change("ovs-vsctl set port s1-eth1 tag=5", "port s1-eth1: tag=5")


def test_another_controller_stays_and_its_protocols_do_not_lock_the_daemon_out(
    tmp_path: Path,
) -> None:
    with open_lab(tmp_path, CONTROLLED) as lab:
        lab.change("ovs-vsctl set-controller s1 tcp:127.0.0.1:6699", "the controller is tcp:127.0.0.1:6699")
        lab.run("""
            ovs-vsctl set bridge s1 protocols=OpenFlow13
            vswitchctl app run --listen tcp:127.0.0.1:6699 ryu.app.simple_switch_13 >app.log 2>&1 &
        """)
        lab.await_reply()
        assert lab.manual_changes().endswith(": bridge s1: the controller is tcp:127.0.0.1:6699")
        assert lab.ask("trace h1 h2")["uncertain"]
        assert "6699" not in lab.run(f"{APPLY} >/dev/null; ovs-vsctl get-controller s1")


def test_a_failed_link_is_routed_around_while_the_manual_changes_stay(tmp_path: Path) -> None:
    with open_lab(tmp_path, RING) as lab:
        port = lab.run("ovs-vsctl list-ports s2 | grep ^h3").strip()
        lab.change(f"{OFCTL} del-flows s2 table=0,in_port={port}", "bridge s2 has")
        lab.change("ip -n h3 link set eth0 mtu 1400", "device h3:eth0: mtu 1500 -> 1400")
        lab.run("vswitchctl link down s1 s2")
        lab.await_reply()
        assert not lab.pings("10.0.0.3")
        assert "mtu 1400" in lab.run("ip -n h3 link show eth0")
        lab.run(APPLY)
        lab.await_reply("10.0.0.3")
        lab.change(f"{OFCTL} mod-port s2 {port} no-forward", "blocked with no-forward")
        assert not lab.pings("10.0.0.3")
        lab.run(APPLY)
        lab.await_reply("10.0.0.3")


def test_the_flows_that_a_restart_of_the_switch_loses_are_no_manual_change(tmp_path: Path) -> None:
    with open_lab(tmp_path, RING) as lab:
        lab.run("ovs-appctl exit")
        until(lambda: lab.ask("status")["healthy"] and lab.pings(), "the flows are back")
        assert lab.manual_changes() == ""
