"""The rows of the table of faults that concern uplinks, bonds and the VLANs of a physical switch."""

import sys
import time
from pathlib import Path

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.labs import Lab
from tests.support.lab.switch_ports import drop_everything, drop_vlan, on_switch, pass_everything
from tests.support.scenarios.bonds import LAG
from tests.support.waiting import until
from vswitchctl.diagnostics.health.monitor import CACHE_INTERVAL

# `check_fault` asserts a time. The other tests take less time than the start of a second lab for them would.
pytestmark = pytest.mark.alone

PORT_OF_HV3 = "uplink3-0"

BONDED = """
name: bonded
hosts: {hv1: {}}
tenants: {red: {}}
networks: {office: {tenant: red, subnets: [10.9.0.0/24]}}
nodes:
  br-bonded: {kind: bridge}
  wan: {kind: uplink, interface: [wan0, wan1], bond: {mode: balance-tcp}, network: office}
  desk: {kind: namespace, tenant: red, interfaces: {eth0: {network: office, ip: 10.9.0.1/24}}}
links: [{ends: [wan, br-bonded]}, {ends: ["desk:eth0", br-bonded]}]
"""

ADD_LAG = f"add-bond tor lag p-wan0 p-wan1 {' '.join(LAG)}"

SWITCH_WITH_LACP = f"""
sysctl -qw net.ipv4.conf.all.arp_ignore=1
for device in wan0 wan1; do
    ip link add $device type veth peer name p-$device
    ip link set p-$device up
done
ovs-vsctl add-br tor -- set bridge tor datapath_type=netdev -- {ADD_LAG}
ip address add 10.9.0.254/24 dev tor
ip link set tor up
"""
"""A bridge of the host's own Open vSwitch plays the physical switch, because a Linux bridge has no LACP."""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    lab = Lab(Path(__file__).with_name("lan.yaml"))
    bonded = tmp_path_factory.mktemp("bond") / "bonded.yaml"
    bonded.write_text(BONDED)
    with lab.running():
        lab.run("hv1", "sh", "-ec", SWITCH_WITH_LACP)
        lab.run("hv1", "vswitchctl", "apply", str(bonded), "--yes")
        assert read_status(lab)["problems"] == [], "a bond that is still negotiating is not a fault"
        yield lab


def pings(source, address):
    return lambda lab: lab.succeeds("hv1", "ip", "netns", "exec", source, "ping", "-c1", "-W1", address)


def pings_through_bond(lab):
    """Ping once, without the flows that the datapath has cached from before a fallback.

    Until LACP times out, the switch can flood a frame of desk back into the bond, where the bond's bridge
    then learns desk's address. The request corrects that, but its reply is faster than the revalidation.
    """
    lab.run("hv1", "ovs-appctl", "revalidator/purge")
    return pings("desk", "10.9.0.254")(lab)


def path(source, destination):
    return BrokenPath((source, destination), ("lan", "--from", source, "--to", destination))


def run(host, command):
    return lambda lab: lab.run(host, *command.split())


def set_switch_port(state):
    return lambda lab: on_switch(lab, "ip", "link", "set", PORT_OF_HV3, state)


def hv3_is_cut_off(name, inject, repair, kind, words):
    return Fault(
        name,
        inject,
        repair,
        works=pings("db-1", "10.2.0.3"),
        kind=kind,
        host="hv3",
        words=words,
        paths=(path("db-1", "db-3"),),
        working_paths=(path("db-1", "db-2"),),
    )


FAULTS = (
    hv3_is_cut_off(
        "no carrier", set_switch_port("down"), set_switch_port("up"), "uplink", ("eno1", "hv3", "no carrier")
    ),
    hv3_is_cut_off(
        "an uplink is administratively down",
        run("hv3", "ip link set eno1 down"),
        run("hv3", "ip link set eno1 up"),
        "uplink",
        ("eno1", "hv3", "administratively down"),
    ),
    Fault(
        "a VLAN is missing on the physical switch",
        lambda lab: drop_vlan(lab, PORT_OF_HV3, 102),
        lambda lab: pass_everything(lab, PORT_OF_HV3),
        works=pings("db-1", "10.2.0.3"),
        kind="vlan",
        host="hv3",
        words=("VLAN 102", "network db", "hv3"),
        paths=(path("db-1", "db-3"),),
        working_paths=(path("db-1", "db-2"), path("web-1", "web-3")),
    ),
    hv3_is_cut_off(
        "a switch port carries no VLAN",
        lambda lab: drop_everything(lab, PORT_OF_HV3),
        lambda lab: pass_everything(lab, PORT_OF_HV3),
        "vlan",
        ("no VLAN", "hv3"),
    ),
    Fault(
        "a bond gets no LACP",
        run("hv1", "ovs-vsctl del-port lag -- add-port tor p-wan0 -- add-port tor p-wan1"),
        run("hv1", f"ovs-vsctl del-port p-wan0 -- del-port p-wan1 -- {ADD_LAG}"),
        works=pings_through_bond,
        breaks=False,
        kind="bond",
        host="hv1",
        words=("bond wan", "receives no LACP packets", "wan0, wan1"),
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_every_command_reports_the_fault(lab, fault):
    check_fault(lab, fault)


@pytest.mark.parametrize(
    ("inject", "repair"),
    [(set_switch_port("down"), set_switch_port("up")), (FAULTS[3].inject, FAULTS[3].repair)],
    ids=["no carrier", "no VLAN"],
)
def test_the_totals_stay_the_same_during_a_fault(lab, inject, repair):
    def totals(status):
        return {count["kind"]: count["total"] for count in status["parts"]}

    until(lambda: read_status(lab)["healthy"], "status is clear")
    before = totals(read_status(lab))
    try:
        inject(lab)
        until(lambda: read_status(lab)["problems"], "status reports the fault")
        assert totals(read_status(lab)) == before
        assert lab.on("hv1", "vswitchctl", "status", "db-3").returncode == 1
    finally:
        repair(lab)
    until(lambda: read_status(lab)["healthy"], "status is clear again")


CAPTURE = """
import socket, sys
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
sock.bind(("eth0", 0x9000))
print("listening", flush=True)
while (destination := sock.recv(2000)[:6].hex()) != "ffffffffffff":
    print(destination)
"""
"""Print the destinations of the frames that have the type of probes, up to the first broadcast."""

SEND = """
import socket, sys
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
sock.bind(("eth0", 0))
for destination in sys.argv[1:]:
    sock.send(bytes.fromhex(destination) + sock.getsockname()[4] + bytes.fromhex("9000") + bytes(46))
"""


def test_probes_and_the_frames_of_endpoints_stay_apart(lab):
    def dropped_forgeries():
        flows = lab.run("hv1", "ovs-ofctl", "-OOpenFlow14", "dump-flows", "br-1", "table=120,dl_type=0x9000")
        return "n_packets=2," in flows

    def in_endpoint(name, program):
        return "ip", "netns", "exec", name, "timeout", "60", sys.executable, "-c", program

    with lab.process("hv3", *in_endpoint("db-3", CAPTURE)) as capture:
        assert capture.stdout.readline() == "listening\n"
        on_switch(lab, "ip", "link", "set", "switch0", "type", "bridge", "ageing_time", "0")  # It floods all.
        time.sleep(CACHE_INTERVAL)
        assert {view["health"] for view in lab.api("hv1", "/health?kind=vlan")} == {"ok"}
        on_switch(lab, "ip", "link", "set", "switch0", "type", "bridge", "ageing_time", "30000")
        ordinary, probes = "0e7800000001", ("0e7600000001", "0e7700000001")
        lab.run("hv1", *in_endpoint("db-1", SEND), *probes, ordinary, "ffffffffffff")
        assert capture.communicate()[0].split() == [ordinary]
    until(dropped_forgeries, "the forged probes were dropped before the uplink")


def test_a_dead_host_on_the_lan_is_one_problem(lab):
    until(lambda: read_status(lab)["healthy"], "all is well before the fault")
    uplink_mac = lab.run("hv3", "cat", "/sys/class/net/eno1/address")
    lab.ok("fail", "host", "hv3")
    assert not pings("db-1", "10.2.0.3")(lab)
    (problem,) = read_status(lab)["problems"]
    assert (problem["kind"], problem["hosts"]) == ("host", ["hv3"])
    assert not any("VLAN" in reason for reason in problem["consequences"]), problem
    lab.ok("heal")
    assert lab.run("hv3", "cat", "/sys/class/net/eno1/address") == uplink_mac
