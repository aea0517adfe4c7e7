"""A switch of a machine without a daemon, managed over TLS: one Open vSwitch at home, one far away."""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.external_app import restart_with_faulty_app
from tests.support.daemon.stack import Stack, machine
from tests.support.switch.remote_ovs import DATABASE, Authority, RemoteOvs
from tests.support.waiting import until

HOME, AWAY, MISTAKEN = "198.51.100.1", "198.51.100.7", "198.51.100.8"
"""Where daemon and switch talk; tunnels go between 192.0.2.1 and 192.0.2.7. The switch has no certificate for
the last one."""


class Home(Stack):
    """The host 'hv1', whose daemon manages the switch."""

    away: RemoteOvs

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.env |= {"VSWITCHCTL_HOST": "hv1", "VSWITCHCTL_LIBVIRT_URIS": "none"}
        self.file = directory / "net.yaml"

    def declare(self, document: dict[str, Any], code: int = 0) -> float:
        """Apply it; gives the seconds that took."""
        self.file.write_text(json.dumps(document))
        began = time.monotonic()
        self.cli("apply", str(self.file), "--yes", code=code)
        return time.monotonic() - began

    def refused(self, document: dict[str, Any]) -> str:
        """What `plan` says against it."""
        self.file.write_text(json.dumps(document))
        done = self.call("plan", str(self.file))
        assert done.returncode, done.stdout
        return done.stderr

    def status(self, entity: str) -> tuple[str, str]:
        """(status, reason)"""
        found = {one["entity"]: one for one in self.json("show", "topology", "net")["entities"]}
        return found[entity]["status"], found[entity]["reason"]


def veth(name: str, namespace: str) -> None:
    run("ip", "link", "add", name, "type", "veth", "peer", "name", name, "netns", namespace)
    run("ip", "link", "set", name, "up")
    run("ip", "-n", namespace, "link", "set", name, "up")


def underlay(vsctl: Any, address: str, *inside: str) -> None:
    """The address of tunnels on a bridge, as a userspace datapath wants it; it is the machine's, not ours."""
    vsctl("add-br", "br-phy", "--", "set", "Bridge", "br-phy", "datapath_type=netdev")
    vsctl("add-port", "br-phy", "wire0")
    run("ip", *inside, "address", "add", f"{address}/24", "dev", "br-phy")
    run("ip", *inside, "link", "set", "br-phy", "up")


@pytest.fixture(scope="module")
def home() -> Iterator[Home]:
    """Two machines, and 'srv' and 'pc' at the devices eth7 and eth8 of the one without a daemon."""
    before = machine()
    directory = Path(tempfile.mkdtemp(prefix="vs", dir="/tmp"))
    it, ours = Home(directory), Authority("ours")
    ours.issue(it.state_dir / "pki", "hv1", HOME)
    it.away = RemoteOvs(directory / "away", "away", ours.issue(directory / "pki", "tor1", AWAY))
    try:
        for namespace in ("away", "srv", "pc"):
            run("ip", "netns", "add", namespace)
            run("ip", "-n", namespace, "link", "set", "lo", "up")
        veth("ctl0", "away")
        veth("wire0", "away")
        run("ip", "address", "add", f"{HOME}/24", "dev", "ctl0")
        for address in (AWAY, MISTAKEN):
            run("ip", "-n", "away", "address", "add", f"{address}/24", "dev", "ctl0")
        for device, namespace, address in (("eth7", "srv", "10.1.0.50/24"), ("eth8", "pc", "10.1.0.60/24")):
            peer = ("peer", "name", "eth0", "netns", namespace)
            run("ip", "-n", "away", "link", "add", device, "up", "type", "veth", *peer)
            run("ip", "-n", namespace, "link", "set", "eth0", "up")
            run("ip", "-n", namespace, "address", "add", address, "dev", "eth0")
        it.away.start()
        underlay(it.away.vsctl, "192.0.2.7", "-n", "away")
        it.cli("up")
        underlay(it.vsctl, "192.0.2.1")
        yield it
    finally:
        it.cli("down", "--purge")
        it.away.signal(signal.SIGTERM)
        for namespace in ("away", "srv", "pc"):
            run("ip", "netns", "delete", namespace)
        shutil.rmtree(directory, ignore_errors=True)
    until(lambda: machine() == before, f"the machine is as it was: {before}, now {machine()}")


def switch(address: str = AWAY, **more: Any) -> dict[str, Any]:
    reached = {"ovsdb": f"ssl:{address}:{DATABASE}", "openflow": f"ssl:{address}:6653"}
    return {"kind": "bridge", "host": "hv1", **reached, "address": "192.0.2.7", **more}


def topology(tor1: dict[str, Any] | None, webs: int = 1, **uplink: Any) -> dict[str, Any]:
    """web1, ... at home; with tor1 also what is at the device eth7 there."""
    names = [f"web{number}" for number in range(1, webs + 1)]
    nodes: dict[str, Any] = {"br-1": {"kind": "bridge", "host": "hv1"}}
    for number, name in enumerate(names, 11):
        interfaces = {"eth0": {"network": "lan", "ip": f"10.1.0.{number}/24"}}
        nodes[name] = {"kind": "namespace", "tenant": "red", "interfaces": interfaces}
    links = [{"ends": [f"{name}:eth0", "br-1"]} for name in names]
    if tor1 is not None:
        nodes |= {"tor1": tor1, "port7": {"kind": "uplink", "interface": "eth7", "network": "lan", **uplink}}
        links += [{"ends": ["port7", "tor1"]}, {"ends": ["tor1", "br-1"], "encryption": "none"}]
    return {
        "name": "net",
        "hosts": {"hv1": {"address": "192.0.2.1"}},
        "tenants": {"red": {}},
        "networks": {"lan": {"tenant": "red", "subnets": ["10.1.0.0/24"]}},
        "nodes": nodes,
        "links": links,
    }


def ping(namespace: str, address: str, patience: int = 1) -> bool:
    done = run("ip", "netns", "exec", namespace, "ping", "-c1", f"-W{patience}", address, check=False)
    return " 1 received" in done


def received(namespace: str) -> int:
    path = "/sys/class/net/eth0/statistics/rx_packets"
    return int(run("ip", "netns", "exec", namespace, "cat", path))


FLOOD = """
import socket, time
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
sock.bind(("eth0", 0))
for _ in range(400):
    sock.send(b"\\xff" * 6 + b"\\x02\\0\\0\\0\\0\\x32" + b"\\x88\\xb5" + bytes(50))
    time.sleep(0.001)
"""
"""Broadcasts of IEEE 802's local experimental EtherType."""


def test_a_device_far_away_is_in_the_network_and_held_to_its_limits(home: Home) -> None:
    plan = home.declare(topology(switch(), storm={"broadcast": "20pps"}))
    print("applied in", plan)
    until(lambda: ping("web1", "10.1.0.50"), "the server answers")

    before = received("web1")
    run("ip", "netns", "exec", "srv", "python3", "-c", FLOOD)
    came = received("web1") - before
    assert 1 <= came < 100, "of 400 broadcasts in half a second"
    until(lambda: "packet_in_count:400 " in home.away.ofctl("meter-stats", "tor1"), "all are counted")

    home.away.ofctl("del-flows", "tor1")
    until(lambda: ping("web1", "10.1.0.50"), "flows that somebody deletes there come back")


def test_a_topology_that_does_not_compile_stops_no_other_on_the_switch(home: Home, tmp_path: Path) -> None:
    environment, faults = dict(home.env), tmp_path / "packages"
    other_file = tmp_path / "other.yaml"
    tor2 = switch(openflow=f"ssl:{AWAY}:6654")
    other = {"name": "other", "hosts": {"hv1": {"address": "192.0.2.1"}}, "nodes": {"tor2": tor2}}
    home.declare(topology(switch()))
    restart_with_faulty_app(home, faults)
    until(lambda: ping("web1", "10.1.0.50"), "the server answers")
    (faults / "raise-tor1").touch()
    try:
        home.cli("restart")
        until(lambda: "the demo app fails" in home.get("/topologies")[0]["reason"], "net reports the error")
        other_file.write_text(json.dumps(other))
        home.apply(other_file)
        assert "tor2" in home.away.vsctl("list-br").split()
        until(lambda: ping("web1", "10.1.0.50"), "the faulty topology still forwards")
        findings = home.json("doctor", code=1)
        assert [view["topology"] for view in findings if view["check"] == "compiler"] == ["net"]
        home.cli("destroy", "other", "--yes")
    finally:
        home.kill_daemon()
        home.env = environment
        home.cli("up")
    until(lambda: home.in_sync("net"), "net compiles without the app")


def test_what_is_not_known_of_it_is_said(home: Home) -> None:
    """It makes no traces for others. All endpoints are at home, and there is one tenant: nothing is open."""
    done = home.call("verify", "net")
    assert (done.returncode, done.stderr) == (0, "")
    reason = f"cannot trace packets on remote switch ssl:{AWAY}:{DATABASE}"
    assert f"not traced: 1 packet: {reason}, because it has no vswitchctl daemon" in done.stdout
    impact = home.json("plan", str(home.file), "--impact")["impact"]
    assert {"br-1", "tor1"} <= {bridge["bridge"] for bridge in impact["bridges"]}


def test_a_switch_that_hangs_delays_nothing_else(home: Home) -> None:
    home.away.signal(signal.SIGSTOP)
    try:
        home.file.write_text(json.dumps(topology(switch(), webs=2)))
        argv = [sys.executable, "-m", "vswitchctl.cli.main", "apply", str(home.file), "--yes"]
        with subprocess.Popen(argv, env=home.env, stdout=subprocess.DEVNULL) as applying:
            until(lambda: ping("web1", "10.1.0.12"), "what is at home is done")
            assert applying.poll() is None, "while the switch is still waited for"
            applying.terminate()
    finally:
        home.away.signal(signal.SIGCONT)
    until(lambda: home.in_sync("net"), "the switch follows")


def test_a_switch_that_was_killed_is_taken_up_again(home: Home) -> None:
    home.away.signal(signal.SIGKILL)
    until(lambda: home.status("nodes/tor1")[0] == "failed", "it is seen")
    assert home.status("nodes/br-1")[0] == "in-sync"
    assert f"ssl:{AWAY}:{DATABASE}" in home.status("nodes/tor1")[1]

    home.away.start()
    until(lambda: home.in_sync("net"), "it is as declared again")
    until(lambda: ping("web1", "10.1.0.50"), "the server answers again")


def test_a_certificate_for_another_address_is_refused(home: Home) -> None:
    said = home.refused(topology(switch(MISTAKEN)))
    assert MISTAKEN in said and "certificate" in said


def test_a_switch_that_is_away_when_its_topology_goes_is_cleaned_when_it_is_back(home: Home) -> None:
    assert "tor1" in home.away.vsctl("list-br")
    home.away.signal(signal.SIGKILL)
    home.cli("destroy", "net", "--yes", code=1)
    home.kill_daemon()
    home.cli("up")
    home.away.start()
    until(lambda: home.away.vsctl("list-br") == "br-phy", "it is as it was")
    assert home.away.vsctl("--bare", "--columns=_uuid", "list", "Controller") == ""


def test_a_switch_without_a_database_for_us_gets_flows_if_it_takes_them(home: Home) -> None:
    home.away.vsctl(
        *("add-br", "tor2", "--", "set", "Bridge", "tor2", "datapath_type=netdev", "fail_mode=secure"),
        *("protocols=OpenFlow13", "--", "set-controller", "tor2", "pssl:6654"),
        *("--", "add-port", "tor2", "eth7", "--", "add-port", "tor2", "eth8"),
    )
    document = topology(None) | {
        "nodes": {
            "tor2": {"kind": "bridge", "host": "hv1", "openflow": f"ssl:{AWAY}:6654"},
            "port7": {"kind": "uplink", "interface": "eth7", "network": "lan", "lan": "separate"},
            "port8": {"kind": "uplink", "interface": "eth8", "network": "lan", "lan": "separate"},
        },
        "links": [{"ends": ["port7", "tor2"]}, {"ends": ["port8", "tor2"]}],
    }
    assert "OpenFlow 1.4" in home.refused(document)

    home.away.vsctl("clear", "Bridge", "tor2", "protocols")
    home.declare(document)
    assert ping("srv", "10.1.0.60", patience=30)
    home.cli("destroy", "net", "--yes")
    assert "table=" not in home.away.ofctl("dump-flows", "tor2")
    assert not ping("srv", "10.1.0.60")


def test_a_remote_switch_gets_the_group_for_its_equal_paths(home: Home) -> None:
    home.away.vsctl("--if-exists", "del-br", "tor2")
    document = topology(switch())
    document["links"].remove({"ends": ["tor1", "br-1"], "encryption": "none"})
    for spine, kind in (("spine1", "vxlan"), ("spine2", "geneve")):
        document["nodes"][spine] = {"kind": "bridge", "host": "hv1"}
        document["links"] += [
            {"ends": ["br-1", spine]},
            {"ends": ["tor1", spine], "kind": kind, "encryption": "none"},
        ]
    home.declare(document)
    assert ping("web1", "10.1.0.50", patience=30)
    assert "type=select" in home.away.ofctl("dump-groups", "tor1")
    home.away.ofctl("del-groups", "tor1")
    until(lambda: "group:" in home.away.ofctl("dump-flows", "tor1"), "the group and its flow are back")
    home.cli("destroy", "net", "--yes")
