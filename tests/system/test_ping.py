"""`vswitchctl ping` reports what real packets do, and says which ones it has not sent."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.samples.flat_lan import flat_lan
from tests.support.scenarios.ryu_apps import controller
from tests.support.traffic.pings import until_pinged
from vswitchctl.diagnostics.verification.ping_service import MAX_RUNNING

TENANTS = """
name: t
tenants: [red, blue]
networks:
  r: {tenant: red, subnets: [10.0.0.0/24, "fd00::/64"]}
  far: {tenant: red, subnets: [10.9.0.0/24]}
  b: {tenant: blue, subnets: [10.0.0.0/24]}
acls: {mute: [{direction: in, action: deny}, {direction: out, action: allow}]}
nodes:
  br: {kind: bridge}
  r1: {kind: namespace, tenant: red, bridge: br,
    interfaces: {eth0: {network: r, ip: [10.0.0.1/24, "fd00::1/64"]}}}
  r2: {kind: namespace, tenant: red, bridge: br,
    interfaces: {eth0: {network: r, ip: [10.0.0.2/24, "fd00::2/64"]}}}
  r3: {kind: namespace, tenant: red, bridge: br,
    interfaces: {eth0: {network: r, ip: 10.0.0.3/24, acls: mute}}}
  b1: {kind: namespace, tenant: blue, bridge: br, interfaces: {eth0: {network: b, ip: 10.0.0.1/24}}}
  b2: {kind: namespace, tenant: blue, bridge: br, interfaces: {eth0: {network: b, ip: 10.0.0.2/24}}}
"""

OTHERS = """
  far: {kind: namespace, tenant: red, bridge: br, interfaces: {eth0: {network: far, ip: 10.9.0.1/24}}}
  host: {kind: host-port, tenant: red, bridge: br, interfaces: {host0: {network: r, ip: 10.0.0.9/24}}}
"""

BEHIND_NAT = """
name: t
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge: {networks: [web], outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]}
nodes:
  br: {kind: bridge}
  w1: {kind: namespace, bridge: br, interfaces: {eth0: {network: web, ip: auto}}}
  w2: {kind: namespace, bridge: br, interfaces: {eth0: {network: web, ip: auto}}}
  isp: {kind: namespace, bridge: br, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24}}}
"""

SLOW_APP = """
from ryu.base import app_manager
from ryu.controller import handler, ofp_event
from ryu.lib import hub

class Slow(app_manager.RyuApp):
    OFP_VERSIONS = [4]

    def add(self, bridge, priority, port, **match):
        parser = bridge.ofproto_parser
        actions = parser.OFPInstructionActions(4, [parser.OFPActionOutput(port)])
        match = parser.OFPMatch(**match)
        bridge.send_msg(parser.OFPFlowMod(bridge, priority=priority, match=match, instructions=[actions]))

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures, handler.CONFIG_DISPATCHER)
    def connected(self, event):
        bridge = event.msg.datapath
        self.add(bridge, 1, bridge.ofproto.OFPP_CONTROLLER, eth_type=0x800)
        self.add(bridge, 0, bridge.ofproto.OFPP_FLOOD)

    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def dropped(self, event):
        bridge = event.msg.datapath
        hub.spawn_after(1, self.add, bridge, 2, bridge.ofproto.OFPP_FLOOD, eth_type=0x800)
"""
"""The app drops the first IPv4 packets, and lets the others pass a second later."""

BUSY_HUB = """
import time
from ryu.base import app_manager
from ryu.controller import handler, ofp_event

class Hub(app_manager.RyuApp):
    OFP_VERSIONS = [4]

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures, handler.CONFIG_DISPATCHER)
    def connected(self, event):
        bridge = event.msg.datapath
        parser = bridge.ofproto_parser
        actions = parser.OFPInstructionActions(4, [parser.OFPActionOutput(bridge.ofproto.OFPP_CONTROLLER)])
        bridge.send_msg(parser.OFPFlowMod(bridge, instructions=[actions]))

    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def flood(self, event):
        time.sleep(0.006)
        packet = event.msg
        bridge = packet.datapath
        parser = bridge.ofproto_parser
        actions = [parser.OFPActionOutput(bridge.ofproto.OFPP_FLOOD)]
        port = packet.match["in_port"]
        bridge.send_msg(parser.OFPPacketOut(bridge, packet.buffer_id, port, actions, packet.data))
"""
"""The app forwards each packet itself, and manages only about 150 in a second."""


def apply(stack: Stack, directory: Path, text: str) -> None:
    (directory / "t.yaml").write_text(text)
    stack.apply(directory / "t.yaml")


def lan(size: int, **bridge: str) -> str:
    return json.dumps(flat_lan(size, **bridge))


def result_of(stack: Stack, *arguments: str, code: int = 0) -> dict:
    (result,) = stack.json("ping", *arguments, code=code)["results"]
    return result


@pytest.mark.ci
def test_one_pair_and_all_pairs_get_their_replies(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(3))
    assert "3 pings, 0 lost" in stack.cli("ping", "h1", "h2", "--timeout", "60")
    assert "6 pairs: 6 replied" in stack.cli("ping", "--all", "--timeout", "60")


def test_the_pings_of_several_senders_do_not_collide_in_nat(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, BEHIND_NAT)
    results = stack.json("ping", "--all", code=1)["results"]
    assert [result["status"] for result in results if result["to"].startswith("isp")] == ["ok", "ok"]


def test_the_matrix_shows_each_tenant_and_the_denied_pairs(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, TENANTS)
    done = stack.call("ping", "--all", "--timeout", "3")
    assert (done.returncode, done.stderr) == (1, "")
    assert "8 pairs: 6 replied (.), 2 got no reply (X)" in done.stdout
    lines = [line.split() for line in done.stdout.splitlines()]
    rows = {line[1]: "".join(line[2:]) for line in lines if line and line[0].isdigit() and len(line[1]) == 2}
    assert rows == {"r1": "-.X", "r2": ".-X", "r3": "..-", "b1": "-.", "b2": ".-"}


@pytest.mark.both_datapaths
def test_a_pair_is_sent_as_asked_or_is_unknown(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, TENANTS + OTHERS)
    six = result_of(stack, "r1", "t/r2:eth0", "--ip", "6", "--count", "2")
    assert (six["address"], six["status"], len(six["round_trips_ms"])) == ("fd00::2", "ok", 2)
    assert result_of(stack, "host", "r1")["status"] == "ok"
    assert result_of(stack, "r1", "far", code=1)["reason"] == "the source has no route to the address"
    ambiguous = result_of(stack, "r1", "b2", code=1)
    assert ambiguous["status"] == "unknown" and "r2:eth0 has the address" in ambiguous["reason"]


def test_a_reply_of_another_holder_of_the_address_does_not_count(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(3).replace('"network": "lan"', '"network": "lan", "port_security": false'))
    run("ip", "-n", "h3", "address", "add", "10.0.0.2/32", "dev", "eth0")
    mac = json.loads(run("ip", "-j", "-n", "h3", "link", "show", "eth0"))[0]["address"]
    run("ip", "-n", "h1", "neighbour", "replace", "10.0.0.2", "lladdr", mac, "dev", "eth0")
    until_pinged("h1", "10.0.0.2", "h3 replies in the place of h2")
    result = result_of(stack, "h1", "h2", "--timeout", "2", code=1)
    assert (result["status"], result["reason"]) == ("unreachable", "the replies came from another device")


def test_each_lost_ping_is_counted(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(2))
    rules = "table ip t { chain c { type filter hook input priority 0; icmp sequence { 2, 4 } drop; }; }"
    run("ip", "netns", "exec", "h2", "nft", rules)
    result = result_of(stack, "h1", "h2", "--count", "5", "--timeout", "2", code=1)
    assert result["status"] == "loss"
    assert [time is None for time in result["round_trips_ms"]] == [False, True, False, True, False]


def test_the_wait_for_an_app_is_no_loss_and_no_round_trip_time(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(2, network="lan", controller=f"unix:{tmp_path}/.vswitchctl/app.sock"))
    assert "no reply within 0.5 s" in stack.cli("ping", "h1", "h2", "--timeout", "0.5", code=1)
    run("ip", "-n", "h1", "neighbour", "flush", "all")
    with controller(tmp_path, {"slow.py": SLOW_APP}):
        result = result_of(stack, "h1", "h2", "--timeout", "60")
    assert result["first_reply_ms"] > 1000 > max(result["round_trips_ms"])


def test_many_pairs_do_not_overload_a_slow_app(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(13, network="lan", controller=f"unix:{tmp_path}/.vswitchctl/app.sock"))
    with controller(tmp_path, {"busy.py": BUSY_HUB}):
        result_of(stack, "h1", "h2", "--timeout", "60")
        assert "156 pairs: 156 replied" in stack.cli("ping", "--all")


def test_pairs_that_an_app_connects_late_get_the_whole_timeout(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(13, network="lan", controller=f"unix:{tmp_path}/.vswitchctl/app.sock"))
    with controller(tmp_path, {"slow.py": SLOW_APP.replace("spawn_after(1,", "spawn_after(6,")}):
        assert "156 pairs: 156 replied" in stack.cli("ping", "--all", "--timeout", "60")


def test_silent_pairs_share_one_timeout(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(36))
    mute = {f"h{number}" for number in range(1, 31)}
    for node in mute:
        run("ip", "netns", "exec", node, "sysctl", "net.ipv4.icmp_echo_ignore_all=1")
    began = time.monotonic()
    results = stack.json("ping", "--all", "--timeout", "4", code=1)["results"]
    assert time.monotonic() - began < 9 * 4, "each of the nine batches of silent pairs has had a timeout"
    assert len(results) == 36 * 35
    for result in results:
        is_mute = result["to"].removesuffix(":eth0") in mute
        expected = ("unreachable", "no reply within 4 s") if is_mute else ("ok", "")
        assert (result["status"], result["reason"]) == expected, result


def test_many_pairs_leave_only_the_static_neighbours(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(7))
    mac = json.loads(run("ip", "-j", "-n", "h2", "link", "show", "eth0"))[0]["address"]
    run("ip", "-n", "h1", "neighbour", "replace", "10.0.0.2", "lladdr", mac, "dev", "eth0")
    assert "42 pairs: 42 replied" in stack.cli("ping", "--all", "t")
    assert [entry["dst"] for entry in json.loads(run("ip", "-4", "-j", "-n", "h1", "neighbour"))] == [
        "10.0.0.2"
    ]


def test_a_daemon_runs_only_a_few_requests_at_once(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, lan(2))

    def status_of_request(_: int) -> int:
        with stack.http() as http:
            body = {"pairs": [{"source": "h1", "to": "h2"}], "count": 15}
            return http.post("/pings", json=body, timeout=60).status_code

    with ThreadPoolExecutor(MAX_RUNNING + 1) as threads:
        assert sorted(threads.map(status_of_request, range(MAX_RUNNING + 1))) == [200] * MAX_RUNNING + [409]
    stack.cli("ping", "h1", "h2", "--count", "1")
