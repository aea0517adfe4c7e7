"""The modules that `app run` supplies under `ryu.app` program and describe real bridges."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import GUIDE, controller, free_port, until_listening
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

ONLY = """
from ryu.base.app_manager import RyuApp

class Only(RyuApp):
    OFP_VERSIONS = [{version}]
"""

DERIVED = """
from ryu.app import simple_switch_13

class Derived(simple_switch_13.SimpleSwitch13):
    def add_flow(self, datapath, *args, **kwargs):
        self.last = datapath
        super().add_flow(datapath, *args, **kwargs)

    def close(self):
        print("learned", sorted(self.mac_to_port))
        self.add_flow(self.last, 77, self.last.ofproto_parser.OFPMatch(), [])
"""

QUEUES = """
from ryu.base.app_manager import RyuApp
from ryu.lib.ovs.bridge import OVSBridge

class Queues(RyuApp):
    def start(self):
        super().start()
        bridge = OVSBridge(self.CONF, 1, "tcp:127.0.0.1:{port}")
        bridge.init()
        bridge.set_qos("{device}", max_rate="1000000", queues=[{{"max-rate": "500000"}}])
"""


def apply_guide(stack: Stack, home: Path) -> None:
    """Build the two bridges of the guide, which offer all versions of OpenFlow."""
    topology = yaml.safe_load(documents.blocks("yaml", GUIDE)[0].text.replace("/home/lab", str(home)))
    for name in ("s1", "s2"):
        topology["nodes"][name].pop("protocols", None)
    file = home / "sdn.yaml"
    file.write_text(yaml.safe_dump(topology, sort_keys=False))
    stack.apply(file)


@contextmanager
def serving(
    stack: Stack, home: Path, source: str, *options: str
) -> Iterator[tuple[httpx.Client, subprocess.Popen]]:
    """Run an app beside ofctl_rest, with the two bridges of the guide."""
    port = free_port()
    with (
        controller(home, {"app.py": source}, "ryu.app.ofctl_rest", "--wsapi-port", port, *options) as process,
        httpx.Client(base_url=f"http://localhost:{port}", trust_env=False, timeout=60) as http,
    ):
        until_listening(home)
        apply_guide(stack, home)
        until(lambda: sorted(http.get("/stats/switches").json()) == [1, 2], "the bridges have connected")
        yield http, process


def test_a_printed_dpid_selects_its_own_bridge(stack: Stack, tmp_path: Path) -> None:
    port = free_port()
    address = f"unix:{tmp_path}/.vswitchctl/app.sock"
    dpids = {"s1": 10, "s2": 16, "s3": 10**15}  # The last one has 16 digits in decimal too.
    bridge = {"kind": "bridge", "network": "lan", "controller": address}
    nodes = {name: {**bridge, "dpid": hex(dpid)} for name, dpid in dpids.items()}
    file = tmp_path / "ids.yaml"
    file.write_text(yaml.safe_dump({"name": "ids", "networks": {"lan": {}}, "nodes": nodes}))
    with (
        controller(tmp_path, {}, "ryu.app.ofctl_rest", "ryu.app.rest_topology", "--wsapi-port", port),
        httpx.Client(base_url=f"http://localhost:{port}", trust_env=False, timeout=60) as http,
    ):
        until_listening(tmp_path)
        stack.apply(file)
        until(lambda: len(http.get("/v1.0/topology/switches").json()) == 3, "the bridges have connected")
        for switch in http.get("/v1.0/topology/switches").json():
            flow = {"dpid": switch["dpid"], "cookie": int(switch["dpid"], 16)}
            http.post("/stats/flowentry/add", json=flow).raise_for_status()
        for name, dpid in dpids.items():
            assert list(http.get(f"/stats/flow/{dpid}").json()) == [str(dpid)]
            assert f"cookie={dpid:#x}," in stack.ofctl("dump-flows", name)


def test_scripts_change_flows_groups_meters_and_ports(stack: Stack, tmp_path: Path) -> None:
    with serving(stack, tmp_path, DERIVED, "ryu.app.rest_topology", "--observe-links") as (http, process):

        def change(path: str, **body: object) -> None:
            http.post(f"/stats/{path}", json={"dpid": 1, **body}).raise_for_status()

        def read(path: str) -> list[dict]:
            return http.get(f"/stats/{path}").json()["1"]

        until_pinged("h1", "10.0.0.2", "the learning switch forwards")
        until(lambda: "dl_dst=" in stack.ofctl("dump-flows", "s1"), "it has installed a flow")
        until(lambda: len(http.get("/v1.0/topology/links").json()) == 2, "both directions are discovered")
        (link,) = http.get("/v1.0/topology/links/0000000000000002").json()
        assert (link["src"]["dpid"][-1], link["dst"]["dpid"][-1]) == ("2", "1")
        assert len(http.get("/v1.0/topology/switches").json()) == 2
        assert http.get("/v1.0/topology/hosts/0000000000000001").json()[0]["port"]["port_no"] == "00000001"

        # Ryu's manual has such bodies, which are not JSON.
        drop = "{'dpid': 1, 'priority': 9, 'match': {'eth_type': 0x800}, 'actions': [],}"
        http.post("/stats/flowentry/add", content=drop).raise_for_status()
        until(lambda: not pings("h1", "10.0.0.2"), "the new flow drops the pings")
        change("groupentry/add", group_id=5, buckets=[{"actions": [{"type": "OUTPUT", "port": "FLOOD"}]}])
        change("meterentry/add", meter_id=6, flags="KBPS", bands=[{"type": "DROP", "rate": 1234}])
        flow = {"priority": 9, "match": {"eth_type": 0x800}}
        actions = [{"type": "METER", "meter_id": 6}, {"type": "GROUP", "group_id": 5}]
        change("flowentry/modify_strict", **flow, actions=actions)
        until_pinged("h1", "10.0.0.2", "the group forwards")
        assert "meter:6,group:5" in stack.ofctl("dump-flows", "s1")
        assert read("meterconfig/1/6")[0]["bands"][0]["rate"] == 1234
        assert [port["port_no"] for port in read("port/1/2")] == [2]
        assert len(read("port/1/ALL")) == 3
        assert len(read("flowdesc/1")) == len(read("flow/1"))
        assert len(http.post("/stats/flow/1", json={"priority": 9}).json()["1"]) == 1
        change("flowentry/delete_strict", **flow)
        assert not http.post("/stats/flow/1", json={"priority": 9}).json()["1"]

        change("groupentry/add", group_id=5)
        until(lambda: "OFPGMFC_GROUP_EXISTS" in (tmp_path / "output").read_text(), "the refusal is logged")
        change("portdesc/modify", port_no=1, config=32, mask=32)
        until(lambda: "NO_FWD" in stack.ofctl("dump-ports-desc", "s1"), "the port is blocked")

        assert http.get("/stats/flow/3").status_code == 404
        assert http.get("/stats/flow/s1").status_code == 400
        assert http.get("/stats/queuedesc/1").status_code == 501
        assert http.post("/stats/flowentry/append", json={"dpid": 1}).status_code == 404
        for body in ("{", "[]", "{}", '{"dpid": 1, "priority": "high"}'):
            assert http.post("/stats/flowentry/add", content=body).status_code == 400

        process.send_signal(signal.SIGINT)
        assert process.wait() == 0
    output = (tmp_path / "output").read_text()
    assert "learned [1, 2]" in output
    assert "Traceback" not in output
    assert "priority=77" in stack.ofctl("dump-flows", "s1") + stack.ofctl("dump-flows", "s2")


@pytest.mark.parametrize("version", [1, 6], ids=["1.0", "1.5"])
def test_a_flow_in_the_notation_of_another_version_is_refused(
    stack: Stack, tmp_path: Path, version: int
) -> None:
    actions = [{"type": "OUTPUT", "port": "FLOOD"}]
    old = {"actions": actions}
    new = {"instructions": [{"type": "APPLY_ACTIONS", "actions": actions}]}
    right, wrong = (old, new) if version == 1 else (new, old)
    with serving(stack, tmp_path, ONLY.format(version=version)) as (http, _process):
        refusal = http.post("/stats/flowentry/add", json={"dpid": 1, **wrong})
        assert refusal.status_code == 400
        assert "'protocols'" in refusal.text
        assert http.get("/stats/flowdesc/1").json() == {"1": []}
        for dpid in (1, 2):
            http.post("/stats/flowentry/add", json={"dpid": dpid, **right}).raise_for_status()
        until_pinged("h1", "10.0.0.2", "the flows flood")
        assert len(http.get("/stats/portdesc/1").json()["1"]) == 3
        http.delete("/stats/flowentry/clear/1").raise_for_status()
        until(lambda: not pings("h1", "10.0.0.2"), "the flows are gone")


def test_the_queues_of_an_app_stay_until_the_daemon_takes_the_bridge_over(
    stack: Stack, tmp_path: Path
) -> None:
    port = free_port()
    environment = {**os.environ, "OVS_RUNDIR": str(stack.rundir)}
    appctl = ("ovs-appctl", "-t", "ovsdb-server")
    apply_guide(stack, tmp_path)
    (device,) = [one["device"] for one in stack.get("/flows/ports?bridge=s1") if one["peer"] == "h1:eth0"]

    def is_shaped() -> bool:
        return "ceil 500Kbit" in run("tc", "class", "show", "dev", device)

    run(*appctl, "ovsdb-server/add-remote", f"ptcp:{port}:127.0.0.1", env=environment)
    try:
        with controller(tmp_path, {"queues.py": QUEUES.format(port=port, device=device)}):
            until_listening(tmp_path)
    finally:
        run(*appctl, "ovsdb-server/remove-remote", f"ptcp:{port}:127.0.0.1", env=environment)
    until(is_shaped, "the app has created its queue")
    stack.cli("restart")
    apply_guide(stack, tmp_path)
    assert is_shaped()
    assert stack.vsctl("--bare", "--columns=type", "list", "qos").split().count("linux-htb") == 1

    topology = yaml.safe_load((tmp_path / "sdn.yaml").read_text())
    topology["nodes"] |= {"s1": {"kind": "bridge"}, "s2": {"kind": "bridge"}}
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(topology))
    stack.apply(tmp_path / "sdn.yaml")
    assert not is_shaped()
    assert "lent" not in stack.vsctl("list", "qos")
    stack.vsctl("--all", "destroy", "queue")
