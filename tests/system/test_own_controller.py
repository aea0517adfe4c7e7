"""Apps for Ryu control their own bridges, beside the tenants of the daemon."""

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import GUIDE, HUB, PLUG_IN, controller
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until
from vswitchctl.api_client import client as command_line
from vswitchctl.api_client.remote import Remote
from vswitchctl.client import Client
from vswitchctl.errors import Forbidden, UserError
from vswitchctl.model.views.trace import TraceRequest, TraceView

stack = fresh_stack

LINKS = """
from ryu.controller.handler import set_ev_cls
from ryu.base import app_manager
from ryu.lib import hub
from ryu.topology import api, event

class Links(app_manager.RyuApp):
    @set_ev_cls(event.EventLinkAdd)
    def added(self, _):
        try:
            with hub.Timeout(0.01):
                hub.Event().wait()
        except hub.Timeout:
            for link in api.get_all_link(self):
                print("link", link.src.dpid, link.src.port_no, link.dst.dpid, link.dst.port_no)
"""

WIPE = """
from ryu.base import app_manager
from ryu.controller import handler, ofp_event

class Wipe(app_manager.RyuApp):
    OFP_VERSIONS = [4]

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures, handler.CONFIG_DISPATCHER)
    def connected(self, event):
        bridge = event.msg.datapath
        ofp = bridge.ofproto
        parser = bridge.ofproto_parser
        anywhere = {"table_id": ofp.OFPTT_ALL, "out_port": ofp.OFPP_ANY, "out_group": ofp.OFPG_ANY}
        bridge.send_msg(parser.OFPFlowMod(bridge, command=ofp.OFPFC_DELETE, **anywhere))
        bridge.send_msg(parser.OFPMeterMod(bridge, ofp.OFPMC_DELETE, meter_id=ofp.OFPM_ALL))
"""

MANAGED = """
networks:
  lan: {subnets: [10.0.0.0/24], gateway: 10.0.0.254}
  far: {subnets: [10.9.0.0/24], gateway: 10.9.0.254}
routers: {r: {networks: [lan, far]}}
acls: {ping: [{direction: in, action: allow, protocol: icmp}]}
nodes:
  br0: {kind: bridge, bridge: s2}
  m1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.0.0.3/24}}}
  m2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: far, ip: 10.9.0.1/24, acls: ping}}}
"""


def guide_topology(home: Path) -> dict:
    (block,) = documents.blocks("yaml", GUIDE)
    return yaml.safe_load(block.text.replace("/home/lab", str(home)))


def with_managed_part(topology: dict) -> dict:
    managed = yaml.safe_load(MANAGED)
    return topology | managed | {"nodes": topology["nodes"] | managed["nodes"]}


def apply(stack: Stack, directory: Path, topology: dict) -> str:
    file = directory / "sdn.yaml"
    file.write_text(yaml.safe_dump(topology, sort_keys=False))
    done = stack.call("apply", str(file), "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def verdicts(result: dict, source: str, to: str) -> dict[str, str]:
    """Return what `verify` says about the direct ICMP and TCP between two namespaces."""
    group_of = {end: number for number, group in enumerate(result["groups"]) for end in group["members"]}
    groups = group_of[f"{source}:eth0"], group_of[f"{to}:eth0"]
    (cell,) = (cell for cell in result["cells"] if (cell["source"], cell["to"]) == groups)
    names = {1: "icmp", 6: "tcp"}
    kinds = zip(result["traffic"], cell["why"], strict=True)
    return {
        names[kind["protocol"]]: why for kind, why in kinds if kind["protocol"] in names and not kind["way"]
    }


@contextmanager
def counted_pings(namespace: str, address: str) -> Iterator[list[int]]:
    """Ping 50 times a second. Afterwards, the list has the sequence number of each reply."""
    replies: list[int] = []
    command = ["ip", "netns", "exec", namespace, "ping", "-n", "-i", "0.02", "-w", "200", address]
    with tempfile.TemporaryFile("w+") as output, subprocess.Popen(command, stdout=output) as process:
        try:
            yield replies
            assert pings(namespace, address)
        finally:
            process.send_signal(signal.SIGINT)
        process.wait()
        output.seek(0)
        replies += map(int, re.findall(r"icmp_seq=(\d+) ttl", output.read()))


@pytest.mark.both_datapaths
@pytest.mark.ci
def test_apps_carry_packets_and_discover_the_links(stack: Stack, tmp_path: Path) -> None:
    topology = with_managed_part(guide_topology(tmp_path))
    output = apply(stack, tmp_path, topology)
    assert "decides what passes s1, s2" in output
    assert "warning" not in output
    assert stack.json("flows", "s1") == []
    status = " ".join(stack.cli("status", code=1).split())
    assert "s1 is not connected to its controller" in status
    assert f"app run --listen unix:{tmp_path}/.vswitchctl/app.sock" in status
    with controller(tmp_path, {"hub.py": HUB, "links.py": LINKS}, "--observe-links"):
        for address in ("10.0.0.2", "10.0.0.3", "10.9.0.1"):
            until_pinged("h1", address, "the hub carries packets, also to the managed bridge")
        until(lambda: "link 1 2 2 2" in (tmp_path / "output").read_text(), "the app finds the link")
        assert (tmp_path / ".vswitchctl/app.sock").stat().st_mode & 0o777 == 0o600
        assert {(flow["table"], flow["actions"]) for flow in stack.json("flows", "s1")} == {
            ("0", "FLOOD"),
            ("0", "CONTROLLER"),
        }
        with stack.http() as http:
            assert ["OUTPUT:FLOOD"] in [
                flow["actions"] for flow in http.get("http://localhost/stats/flow/2").json()["2"]
            ]
        until(lambda: "not connected" not in stack.call("status").stdout, "the fault has ended", 20)
        # Open vSwitch reports a connection up to five seconds late.
        until(lambda: "Not checked: the controller" in stack.call("status").stdout, "it is connected", 20)
        assert "not connected" not in stack.cli("status")
        stack.cli("plan", str(tmp_path / "sdn.yaml"))
        for command in ("macs", "acls", "conns", "meters"):
            stack.cli(command)
        findings = stack.get("/doctor")
        assert not [one for one in findings if one["level"] != "ok" and "s1" in one["found"]]
        for ends in (("h1", "h2"), ("m1", "h1"), ("h1", "m2")):
            assert "s1, table 0, priority 32768: anything → flood (hub.py:" in stack.cli("trace", *ends)
        assert stack.json("trace", "h1", "m2", "--tcp", "22", code=2)["forth"]["verdict"] == "blocked"
        assert "os_ken/topology/switches.py:" in stack.cli("flows", "s1")
        stack.cli("trace", "m1", "m2")
        result = stack.json("verify", "sdn", code=1)
        assert verdicts(result, "m1", "m2") == {"icmp": "reaches", "tcp": "no-rule"}
        assert verdicts(result, "h1", "m2") == {"icmp": "undecided", "tcp": "no-rule"}
        assert verdicts(result, "h1", "h2") == {"icmp": "undecided", "tcp": "undecided"}
        assert [unknown["kind"] for unknown in result["unknowns"]] == ["own-controller"] * 2
        assert not result["differences"]
        assert "nothing" not in stack.cli("verify", "sdn", "--from", "h1", code=1)
        assert any("sdn/s1, sdn/s2" in assumption["text"] for assumption in result["assumptions"])
        assert not stack.json("verify", "sdn", "--probe", code=1)["differences"]
        for match, pair in (("nw_src=10.0.0.1", "h1:eth0 m1:eth0"), ("nw_dst=10.0.0.1", "m1:eth0 h1:eth0")):
            stack.ofctl("add-flow", "br0", f"priority=65001,tcp,{match},actions=drop")
            differences = stack.json("verify", "sdn", code=1)["differences"]
            assert pair in {f"{one['source']} {one['to']}" for one in differences}
            stack.ofctl("--strict", "del-flows", "br0", f"priority=65001,tcp,{match}")
    stack.cli("restart")
    assert pings("h1", "10.0.0.2"), "a new daemon leaves the flows of the controller alone"

    topology["links"].reverse()
    apply(stack, tmp_path, topology)
    ports = {port["peer"]: port["number"] for port in stack.get("/flows/ports?bridge=s2")}
    assert ports == {"h2:eth0": 1, "s1": 2, "br0": 3}

    for name in ("s1", "s2"):
        topology["nodes"][name] = {"kind": "bridge"}
    stack.ofctl("mod-port", "s1", "2", "no-forward")  # An app for the spanning tree blocks ports in this way.
    assert "until vswitchctl has installed new flows" in apply(stack, tmp_path, topology)
    until_pinged("h1", "10.9.0.1", "the daemon has taken the bridges over")
    stack.cli("verify", "sdn")
    until(lambda: not list(stack.rundir.glob("*.controller")), "the link to the socket is gone")

    output = apply(stack, tmp_path, with_managed_part(guide_topology(tmp_path)))
    assert "until its controller has installed new flows" in output
    assert stack.json("flows", "s1") == []


@pytest.mark.alone
def test_a_tenant_loses_no_packet_while_a_controller_comes_and_goes(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, with_managed_part(guide_topology(tmp_path)))
    until_pinged("m1", "10.9.0.1", "the tenant's network works")
    with counted_pings("m1", "10.9.0.1") as replies:
        with controller(tmp_path, {"hub.py": HUB}):
            until_pinged("h1", "10.0.0.2", "the controller has started")
        with controller(tmp_path, {"wipe.py": WIPE}):
            until(lambda: not stack.get("/flows?bridge=s1"), "the app has deleted all flows")
            assert not pings("h1", "10.0.0.2")
        with controller(tmp_path, {"hub.py": HUB}):
            until_pinged("h1", "10.0.0.2", "the controller has started after its crash")
    assert len(replies) > 20
    assert sorted(replies) == list(range(1, len(replies) + 1))


def test_only_an_administrator_sets_a_controller(stack: Stack, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    stack.cli("pki", "init")
    stack.cli("pki", "issue", "--here")
    stack.env["VSWITCHCTL_API_LISTEN"] = address
    stack.cli("down")
    stack.cli("up")
    token = tmp_path / "token"
    token.touch(0o600)
    token.write_text(stack.json("token", "create", "--role", "operator")["secret"])
    topology = guide_topology(tmp_path)
    file = tmp_path / "sdn.yaml"
    file.write_text(yaml.safe_dump(topology))
    with Client(f"https://{address}", token_file=token, ca_file=stack.state_dir / "pki/ca.crt") as operator:
        operator.plan(file)
        with pytest.raises(Forbidden, match="admin"):
            operator.apply(file)
        stack.apply(file)
        file.write_text(yaml.safe_dump(topology | {"description": "An operator may change the rest."}))
        operator.apply(file)
        topology["nodes"]["s1"]["controller"] = "unix:/run/other.sock"
        file.write_text(yaml.safe_dump(topology))
        with pytest.raises(Forbidden, match="admin"):
            operator.apply(file)
    stack.apply(file)
    remote = Remote(f"https://{address}", token, stack.state_dir / "pki/ca.crt")
    with command_line.Client(remote) as api, pytest.raises(Forbidden, match="admin"):
        api.rollback("sdn", 1)
    token.write_text(stack.json("token", "create", "--role", "viewer", "--tenant", "lab")["secret"])
    with command_line.Client(remote) as tenant, pytest.raises(UserError, match="controller of bridge"):
        tenant.one("POST", "/trace", TraceView, TraceRequest(source="h1", to="h2"))


def test_a_bridge_reaches_its_controller_with_tls(stack: Stack, tmp_path: Path) -> None:
    for name in ("switch", "app"):
        files = ("-keyout", f"{tmp_path}/{name}.key", "-out", f"{tmp_path}/{name}.crt")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", *files)
    address = "ssl:127.0.0.1:6653"
    topology = guide_topology(tmp_path)
    for name in ("s1", "s2"):
        topology["nodes"][name]["controller"] = address
    apply(stack, tmp_path, topology)
    assert "set-ssl" in stack.cli("status", code=1)
    stack.vsctl("set-ssl", f"{tmp_path}/switch.key", f"{tmp_path}/switch.crt", f"{tmp_path}/app.crt")
    tls = ("--key", "app.key", "--certificate", "app.crt", "--switch-ca", "switch.crt")
    with controller(tmp_path, {"hub.py": HUB}, "--listen", address, *tls):
        until_pinged("h1", "10.0.0.2", "the hub carries packets")


def test_deleting_the_networks_deletes_the_link_to_the_socket(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path, guide_topology(tmp_path))
    assert list(stack.rundir.glob("*.controller"))
    for step in ("stop-daemon", "delete-networks"):
        run(sys.executable, "-m", "vswitchctl.cli.uninstall", step, env=stack.env)
    assert not list(stack.rundir.glob("*.controller"))
    stack.cli("up")
    until(lambda: list(stack.rundir.glob("*.controller")), "the stored topology has its link again")


def test_the_plug_in_of_the_guide_drops_telnet(stack: Stack, tmp_path: Path) -> None:
    (block,) = documents.blocks("toml", GUIDE)
    ((group, entries),) = tomllib.loads(block.text)["project"]["entry-points"].items()
    about = tmp_path / "no_telnet-1.0.dist-info"
    about.mkdir()
    (about / "METADATA").write_text("Metadata-Version: 2.1\nName: no-telnet\nVersion: 1.0\n")
    (about / "entry_points.txt").write_text(f"[{group}]\nno_telnet = {entries['no_telnet']}\n")
    (tmp_path / "no_telnet.py").write_text(PLUG_IN)
    stack.kill_daemon()
    stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, [str(tmp_path), stack.env.get("PYTHONPATH")]))
    stack.cli("up")
    topology = guide_topology(tmp_path)
    topology["nodes"] |= {"s1": {"kind": "bridge"}, "s2": {"kind": "bridge"}}
    apply(stack, tmp_path, topology)
    until_pinged("h1", "10.0.0.2", "other packets pass the new table")
    stack.cli("trace", "h1", "h2", "--tcp", "22")
    assert stack.json("trace", "h1", "h2", "--tcp", "23", code=2)["forth"]["hops"][-1]["table"] == "no_telnet"
