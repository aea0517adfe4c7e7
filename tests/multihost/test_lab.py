"""`vswitchctl lab`: machines that are apart, commands on them, faults, and nothing left of it."""

import contextlib
import json
import os
import pty
import shlex
import signal
import sys
from collections.abc import Iterator
from ipaddress import ip_interface
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import machine
from tests.support.lab.labs import LABS, Lab
from tests.support.lab.traces import bridges, trace
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until
from vswitchctl.lab.boot import EMPTY_DIRECTORIES
from vswitchctl.model.document.placement import placement
from vswitchctl.model.identifiers import split_end
from vswitchctl.topology.load import load

HOSTS = ("hv1", "hv2", "hv3")


@pytest.mark.ci
def test_each_host_is_a_machine_of_its_own(lab: Lab) -> None:
    status = lab.status()
    assert tuple(status["hosts"]) == HOSTS
    assert status["faults"] == []
    for number, host in enumerate(HOSTS, 1):
        assert lab.run(host, "hostname") == f"{host}\n"
        assert lab.run(host, "ovs-vsctl", "list-br").split()[0].startswith("br-")
        assert f"red-{number}" in lab.run(host, "ip", "netns", "list")
        assert {view["name"] for view in lab.api(host, "/hosts")} == set(HOSTS), (
            "and not of this machine's own"
        )
        for name in EMPTY_DIRECTORIES:
            own = lab.machine(host).directory / name
            assert os.getxattr(own, "trusted.overlay.opaque") == b"y", "it never sees this machine's"
        until(lambda host=host: lab.in_sync(host), f"{host} is in sync")  # type: ignore[misc]
    assert not [name for name in machine()["namespaces"] if name.startswith("red-")]
    assert not any(Path("/run/vswitchctl", name).exists() for name in ("daemon.pid", "intent.sock"))


def test_the_pings_of_different_hosts_have_different_identifiers(lab: Lab) -> None:
    """ping takes its process ID, which NAT on the userspace datapath cannot translate."""
    pids = sorted(int(lab.run(host, "sh", "-c", "echo $$")) for host in HOSTS)
    assert all(higher - lower > 1000 for lower, higher in pairwise(pids)), pids


def test_exec_is_the_command_itself(lab: Lab) -> None:
    done = lab.call("exec", "hv2", "sh", "-c", "cat; echo oops >&2; exit 7", given="a\0b\n")
    assert (done.returncode, done.stdout, done.stderr) == (7, "a\0b\n", "oops\n")
    assert lab.call("exec", "hv2", "sh", "-c", "kill -TERM $$").returncode == 128 + signal.SIGTERM
    assert lab.call("exec", "hv2", "no-such-command").returncode == 127
    assert lab.call("exec", "hv1", "--", "hostname").stdout == "hv1\n"
    wrong = lab.call("exec", "hv9", "true")
    assert wrong.returncode == 1
    assert "use one of these hosts: hv1, hv2, hv3" in wrong.stderr


def test_a_shell_says_where_it_is(lab: Lab) -> None:
    pid, terminal = pty.fork()
    if pid == 0:
        os.execv(  # noqa: S606 - a program of ours in a terminal of its own
            sys.executable, [sys.executable, "-m", "vswitchctl.cli.main", "lab", "shell", lab.name, "hv3"]
        )
    said = b""
    try:
        while b"@hv3:" not in said:
            said += os.read(terminal, 4096)
        os.write(terminal, b"exit 3\n")
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 3
    finally:
        os.close(terminal)


@pytest.mark.ci
def test_each_address_is_that_of_the_own_tenant_s_end(lab: Lab) -> None:
    """By real packets between all ends: two tenants have the same addresses on the same hosts."""
    topology = load(lab.file).require()
    places, ends = placement(topology), topology.endpoints()
    addresses = {ip_interface(interface.ip[0]).ip for interface in ends.values()}
    owner = {(one.network, ip_interface(one.ip[0]).ip): end for end, one in ends.items()}
    expected, found = {}, {}
    for end, interface in ends.items():
        node = split_end(end).node
        for address in addresses - {ip_interface(interface.ip[0]).ip}:
            to = owner.get((interface.network, address))
            expected[end, address] = None if to is None else topology.endpoint_mac(to)
            # More than once: the first packet of a tunnel may be lost while Open vSwitch asks for the host.
            ping = ("ip", "netns", "exec", node, "ping", "-c1", "-w1" if to is None else "-w30", str(address))
            answered = lab.succeeds(places[node], *ping)
            neighbour = json.loads(
                lab.run(places[node], "ip", "-n", node, "-j", "neigh", "show", str(address))
            )
            found[end, address] = neighbour[0]["lladdr"] if answered else None
    assert found == expected
    assert None in expected.values() and len(set(expected.values())) == len(ends) + 1


@contextlib.contextmanager
def applied(lab: Lab, document: dict[str, Any], directory: Path) -> Iterator[None]:
    """Another topology in place of the lab's, which is back afterwards."""
    file = directory / "other.yaml"
    file.write_text(yaml.safe_dump(document))
    lab.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    try:
        yield
    finally:
        lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes")


@pytest.mark.ci
def test_a_trace_follows_a_packet_to_other_hosts(healed: Lab, tmp_path: Path) -> None:
    for asked in HOSTS:  # on the way, at its end, and on neither
        view = trace(healed, asked, "red-1", "red-2")
        assert view["delivered"], view["sentence"]
        assert (bridges(view["forth"]), bridges(view["back"])) == (["br-1", "br-2"], ["br-2", "br-1"])
    assert not trace(healed, "hv2", "blue-1", "red-2")["delivered"]
    guarded = yaml.safe_load(healed.file.read_text())
    guarded["acls"] = {"web": [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": [80]}]}
    guarded["nodes"]["red-2"]["interfaces"]["eth0"]["acls"] = ["web"]
    del guarded["expect"]
    with applied(healed, guarded, tmp_path):
        web, other = (trace(healed, "hv1", "red-1", "red-2", "--tcp", port) for port in ("80", "81"))
        assert "acl web rule 1" in web["sentence"]
        assert "would carry a reply" in web["sentence"]
        assert "no inbound rule allows the packet" in other["sentence"]
        decided = other["forth"]["hops"][other["forth"]["decided"]]
        assert (decided["bridge"], decided["table"]) == ("br-2", "acl_to")


def test_a_trace_of_a_routed_packet_depends_on_its_length(healed: Lab, tmp_path: Path) -> None:
    """What fits the tunnels goes on at the other host, as the frame that the router made of it."""
    routed = yaml.safe_load(healed.file.read_text())
    routed["networks"]["red-lan"]["gateway"] = "10.30.1.254"
    routed["networks"]["san"] = {
        "tenant": "red",
        "mtu": 9000,
        "subnets": ["10.30.2.0/24"],
        "gateway": "10.30.2.254",
    }
    routed["routers"] = {"red": {"tenant": "red", "networks": ["red-lan", "san"]}}
    interfaces = {"eth0": {"network": "san", "ip": "10.30.2.11/24"}}
    routed["nodes"]["store"] = {"kind": "namespace", "tenant": "red", "interfaces": interfaces}
    routed["links"].append({"ends": ["store:eth0", "br-1"]})
    del routed["expect"]
    with applied(healed, routed, tmp_path):
        fits, large = (trace(healed, "hv1", "store", "red-2", "--size", size) for size in ("1450", "1451"))
        assert fits["delivered"], fits["sentence"]
        assert (bridges(fits["forth"]), bridges(fits["back"])) == (["br-1", "br-2"], ["br-2", "br-1"])
        assert "accepts packets of at most 1450 bytes" in large["sentence"]


def test_what_a_trace_cannot_ask_it_says(healed: Lab) -> None:
    (view,) = json.loads(healed.ok("fail", "mgmt", "hv2", "--json"))
    assert view["faults"] == [{"kind": "mgmt", "hosts": ["hv2"]}]
    done = healed.on("hv1", "vswitchctl", "trace", "red-1", "red-2")
    assert done.returncode != 0
    assert "host 'hv2' does not reply" in done.stderr
    assert trace(healed, "hv1", "red-1", "red-3")["delivered"]


def test_a_verification_is_of_every_host(healed: Lab) -> None:
    """Asked on one; what it cannot prove, it does not say."""

    def verify(code: int) -> str:
        done = healed.on("hv1", "vswitchctl", "verify", "three-hosts")
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    said = verify(0)
    assert "the flows match the topology" in said and "not proven" not in said and "cannot prove" not in said
    assert "not traced" not in said
    assert "tenant isolation holds: no packet of tenant red reaches tenant blue" in said
    healed.run("hv2", "ovs-ofctl", "add-flow", "br-2", "table=0,priority=65535,icmp,actions=drop")
    try:
        expected = "according to the topology, the packet reaches the destination"
        assert f"red-1:eth0 → red-2:eth0, icmp (IPv4): {expected}" in verify(1)
    finally:
        healed.run("hv2", "ovs-ofctl", "del-flows", "br-2", "cookie=0/-1,table=0,icmp")
    healed.run("hv2", "ovs-ofctl", "-O", "OpenFlow14", "add-group", "br-2", "group_id=1,type=all")
    try:
        said = verify(1)
        assert "not proven: bridge br-2 of host hv2 has 1 OpenFlow group" in said and "holds" not in said
    finally:
        healed.run("hv2", "ovs-ofctl", "-O", "OpenFlow14", "del-groups", "br-2")
    healed.ok("fail", "mgmt", "hv2")
    said = verify(1)
    assert "packets: on host 'hv2': host 'hv2' does not reply" in said
    assert "the flows match the topology" not in said and "holds" not in said
    ports = [port for port in healed.api("hv1", "/ports?host=hv1") if port["bridge"] == "br-1"]
    red, blue, away = (
        next(port["ofport"] for port in ports if name in (port["entity"], port["towards"]))
        for name in ("links/br-1--red-1:eth0", "links/blue-1:eth0--br-1", "br-2")
    )
    leak = f"table=0,priority=65535,in_port={red},dl_dst=ff:ff:ff:ff:ff:ff"
    healed.run("hv1", "ovs-ofctl", "add-flow", "br-1", f"{leak},actions=output:{away},output:{blue}")
    try:
        assert (
            "is NOT isolated from tenant blue, because a packet from red-1:eth0 reaches blue-1:eth0"
            in verify(1)
        )
    finally:
        healed.run("hv1", "ovs-ofctl", "del-flows", "br-1", "cookie=0/-1,table=0,dl_dst=ff:ff:ff:ff:ff:ff")


@pytest.mark.ci
def test_a_plan_is_of_every_host(healed: Lab, tmp_path: Path) -> None:
    """Also of those where nothing is made by the daemon that is asked; one that is silent is named."""
    file = tmp_path / "moved.yaml"
    file.write_text(healed.file.read_text().replace("10.30.1.12", "10.30.1.22"))

    def planned() -> dict[str, Any]:
        done = healed.on("hv1", "vswitchctl", "plan", str(file), "--impact", "--json")
        assert done.returncode == 2, done.stderr
        view: dict[str, Any] = json.loads(done.stdout)
        return view

    view = planned()
    assert [(one["host"], one["entity"]) for one in view["changes"]] == [("hv2", "links/br-2--red-2:eth0")]
    assert {one["host"] for one in view["flows"]} == set(HOSTS)
    assert {one["host"] for one in view["impact"]["bridges"]} == set(HOSTS)
    assert view["impact"]["replugged"] == ["links/br-2--red-2:eth0"]
    healed.ok("fail", "mgmt", "hv2")
    view = planned()
    assert "hv2" not in {one["host"] for one in (*view["changes"], *view["flows"])}
    (warning,) = view["warnings"]
    assert "to see the changes for host 'hv2', run the plan again when that host is available" in warning


def test_a_topology_of_one_host_is_changed_from_another(healed: Lab, tmp_path: Path) -> None:
    """It names no hosts, so it stays where it was applied first, whoever is asked."""
    file = tmp_path / "alone.yaml"
    file.write_text("name: alone\nnodes: {br-alone: {kind: bridge}}\n")
    healed.ok("exec", "hv1", "vswitchctl", "apply", str(file), "--yes")
    until(lambda: len(healed.api("hv2", "/topologies")) == 2, "hv2 has heard of it")
    until(lambda: healed.in_sync("hv2"), "hv2 has heard that it is done")
    file.write_text(file.read_text().replace("br-alone", "br-other"))
    done = healed.on("hv2", "vswitchctl", "plan", str(file), "--json")
    changed = {(one["host"], one["entity"]) for one in json.loads(done.stdout)["changes"]}
    assert changed == {("hv1", "nodes/br-alone"), ("hv1", "nodes/br-other")}
    healed.ok("exec", "hv2", "vswitchctl", "apply", str(file), "--yes")
    assert "br-other" in healed.run("hv1", "ovs-vsctl", "list-br").split()
    healed.ok("exec", "hv2", "vswitchctl", "destroy", "alone", "--yes")
    assert "br-other" not in healed.run("hv1", "ovs-vsctl", "list-br").split()


def test_a_host_that_loses_its_part_is_waited_for(healed: Lab, tmp_path: Path) -> None:
    """By `apply` and `destroy`; one that is down is named, and removes its part when it is back."""
    file = tmp_path / "spread.yaml"
    whole = {
        "name": "spread",
        "hosts": {"hv1": {}, "hv3": {}},
        "nodes": {
            "br-here": {"kind": "bridge", "host": "hv1"},
            "br-there": {"kind": "bridge", "host": "hv3"},
        },
    }
    part = {**whole, "hosts": {"hv1": {}}, "nodes": {"br-here": {"kind": "bridge", "host": "hv1"}}}

    def apply(document: dict[str, Any]) -> None:
        file.write_text(yaml.safe_dump(document))
        healed.ok("exec", "hv1", "vswitchctl", "apply", str(file), "--yes")

    def there() -> bool:
        return "br-there" in healed.run("hv3", "ovs-vsctl", "list-br").split()

    destroy = ("exec", "hv1", "vswitchctl", "destroy", "spread", "--yes")
    apply(whole)
    assert there()
    apply(part)
    assert not there()
    apply(whole)
    healed.ok(*destroy)
    assert not there()

    apply(whole)
    healed.ok("fail", "daemon", "hv3")
    silent = healed.call(*destroy, "--timeout", "3")
    assert silent.returncode != 0
    assert (
        "has not finished within the timeout of 3 seconds. The daemon is still waiting for these hosts: hv3"
        in silent.stderr
    )
    assert there()
    healed.ok("heal")
    until(lambda: not there(), "hv3 has removed its part")


def test_doctor_sends_packets_of_full_size(healed: Lab) -> None:
    """To each host that tunnels lead to: a device on the way may carry less than the file says."""

    def ways(host: str) -> dict[str, str]:
        done = healed.on(host, "vswitchctl", "doctor", "--host", host, "--json")
        views = [view for view in json.loads(done.stdout) if view["check"] == "tunnels"]
        return {view["entity"]: view["level"] for view in views}

    assert ways("hv1") == {"": "ok"}
    healed.run("hv2", "ip", "link", "set", "eth1", "mtu", "1400")
    try:
        until(lambda: ways("hv1") == {"hosts/hv2": "error"}, "the cached health has expired")
        assert ways("hv2") == {"hosts/hv1": "error", "hosts/hv3": "error"}
    finally:
        healed.run("hv2", "ip", "link", "set", "eth1", "mtu", "1500")


def test_the_documented_rehearsal(healed: Lab) -> None:
    """As it is printed, but for the lab's name; it is up before, and others need it afterwards."""
    for line in documents.block("sh", "vswitchctl lab up topologies/").splitlines():
        _, _, verb, *arguments = shlex.split(line, comments=True)
        if verb in ("exec", "fail", "heal", "status"):
            healed.ok(verb, *arguments[1:])


def test_wires_fail_by_host_and_by_pair(healed: Lab) -> None:
    lab = healed
    carrier = ("cat", "/sys/class/net/eth1/carrier")
    tunnel = ("ip", "netns", "exec", "red-2", "ping", "-c1", "-W1")
    lab.ok("fail", "link", "hv1")
    lab.ok("fail", "mgmt", "hv2", "hv3")
    assert [lab.run(host, *carrier) for host in HOSTS] == ["0\n", "1\n", "1\n"]
    assert not lab.succeeds("hv2", *tunnel, "10.30.1.11")
    # Its way may have been around a tunnel that failed in a test before.
    until(lambda: lab.succeeds("hv2", *tunnel, "10.30.1.13"), "the others reach each other")
    assert not lab.succeeds("hv2", "ping", "-c1", "-W1", "hv3")
    assert not lab.succeeds("hv3", "ping", "-c1", "-W1", "hv2")
    assert lab.succeeds("hv2", "ping", "-c1", "-W30", "hv1")
    assert lab.status()["faults"] == ["link hv1", "mgmt hv2 hv3"]

    lab.ok("heal")
    until(lambda: lab.succeeds("hv2", "ping", "-c1", "-W1", "hv3"), "they talk again")
    until(lambda: lab.succeeds("hv2", *tunnel, "10.30.1.11"), "the tunnel to hv1 is back")


def test_what_was_killed_starts_from_its_disk(healed: Lab) -> None:
    lab = healed
    lab.run("hv2", "sh", "-c", "echo kept > /var/lib/kept; echo lost > /run/lost")
    before = lab.status()["hosts"]
    for fault in (("host", "hv2"), ("daemon", "hv3"), ("db", "hv3")):
        lab.ok("fail", *fault)
    database = before["hv3"]["db"]
    until(lambda: lab.status()["hosts"]["hv3"]["db"] not in (None, database), "the database is started again")
    status = lab.status()
    assert status["faults"] == ["host hv2", "daemon hv3"]
    assert not Path(f"/proc/{before['hv2']['ovs']}").exists()
    assert status["hosts"]["hv3"]["ovs"] == before["hv3"]["ovs"]
    assert "'hv2' is powered off" in lab.call("exec", "hv2", "true").stderr

    lab.ok("heal")
    assert lab.run("hv2", "cat", "/var/lib/kept") == "kept\n"
    assert not lab.succeeds("hv2", "test", "-e", "/run/lost")
    ping = ("ip", "netns", "exec", "red-2", "ping", "-c1", "-W1", "10.30.1.13")
    until(lambda: lab.succeeds("hv2", *ping), "hv2 has its networks again")


@pytest.fixture
def other() -> Iterator[Lab]:
    """Another lab, of a file that names no hosts; not started, and removed where a test leaves it."""
    it = Lab(TOPOLOGIES / "two-tenants.yaml")
    yield it
    if (LABS / it.name).exists():
        it.down()


def test_a_host_more_in_the_file_joins_those_that_run(tmp_path: Path) -> None:
    document = yaml.safe_load((TOPOLOGIES / "three-hosts.yaml").read_text())
    document["name"] = "grows"
    third = {"hosts": ["hv3"], "nodes": ["br-3", "red-3", "blue-3"]}
    smaller = {**document, "expect": None} | {
        section: {name: value for name, value in document[section].items() if name not in names}
        for section, names in third.items()
    }
    gone = {*third["nodes"], "red-3:eth0", "blue-3:eth0"}
    smaller["links"] = [link for link in document["links"] if gone.isdisjoint(link["ends"])]
    lab = Lab(tmp_path / "grows.yaml")
    lab.file.write_text(yaml.safe_dump(smaller))
    with lab.running():
        before = lab.status()["hosts"]
        lab.run("hv2", "sh", "-c", "echo kept > /run/kept")
        lab.file.write_text(yaml.safe_dump(document))
        lab.up()
        after = lab.status()["hosts"]
        assert {host: after[host] for host in before} == before, "every process is the same"
        assert lab.run("hv2", "cat", "/run/kept") == "kept\n"
        for host, other in (("hv1", "hv3"), ("hv3", "hv1")):
            assert lab.succeeds(host, "ping", "-c1", "-W30", other), "by its name"
        ping = ("ip", "netns", "exec", "red-1", "ping", "-c1", "-W1", "10.30.1.13")
        until(lambda: lab.succeeds("hv1", *ping), "red-1 reaches red-3")
        lab.file.write_text(yaml.safe_dump(smaller))
        with lab.starting() as command:
            _, told = command.communicate()
        assert command.returncode == 1
        remedy = f"vswitchctl lab exec {lab.name} hv1 vswitchctl apply {lab.file}"
        assert remedy in told
        lab.run("hv1", *shlex.split(remedy)[5:], "--yes")
        assert lab.run("hv3", "ip", "netns", "list") == ""


def test_two_labs_and_nothing_left(lab: Lab, other: Lab) -> None:
    """The second is broken off at bad moments, and parts of it are killed."""
    before = machine()
    break_off(other, "hv1: power")
    other.down()
    until(lambda: machine() == before, f"the machine is as it was: {before}, now {machine()}")

    break_off(other, "hv1: Started the intent database")  # Open vSwitch starts next.
    other.up()  # goes on from there
    assert other.in_sync("hv1")
    every = run(sys.executable, "-m", "vswitchctl.cli.main", "lab", "status", "--json")
    assert {lab.name, other.name} <= {view["name"] for view in json.loads(every) if not view["unknown"]}
    for pid in (other.status()["hosts"]["hv1"][name] for name in ("ovs", "daemon", "pid")):
        os.kill(pid, signal.SIGKILL)
    other.down()
    until(lambda: machine() == before, f"the machine is as it was: {before}, now {machine()}")
    assert lab.status()["faults"] == []
    assert LABS.stat().st_mode & 0o777 == 0o700


def break_off(lab: Lab, step: str) -> None:
    """Kill `lab up` as soon as it says that it does this."""
    with lab.starting() as command:
        assert command.stderr is not None
        while not command.stderr.readline().startswith(step):
            assert command.poll() is None, f"lab up never said '{step}'"
        command.kill()
