"""The rows of the table of faults in which Open vSwitch or a whole host stops, or a foreign flow appears."""

import json

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.labs import Lab
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until

# `check_fault` asserts a time. The other tests take less time than the start of a second lab for them would.
pytestmark = pytest.mark.alone

SUPERVISOR = "vswitchctl.drivers.processes.supervisor_process"


@pytest.fixture(scope="module")
def lab():
    with Lab(TOPOLOGIES / "three-hosts.yaml").running() as lab:
        yield lab


def reaches_hv3(lab):
    return lab.succeeds("hv1", "ip", "netns", "exec", "red-1", "ping", "-c", "2", "-W", "1", "10.30.1.13")


def path_to(endpoint):
    return BrokenPath(("red-1", endpoint), ("three-hosts", "--from", "red-1", "--to", endpoint))


def signal_supervisor(lab, signal):
    lab.run("hv3", "pkill", f"-{signal}", "-f", SUPERVISOR)


def signal_switch(lab, signal):
    lab.run("hv3", "pkill", f"-{signal}", "-x", "ovs-vswitchd")


def kill_switch(lab):
    """Kill ovs-vswitchd, and keep the supervisor from starting it again."""
    signal_supervisor(lab, "STOP")
    signal_switch(lab, "KILL")


def switch_fault(name, inject, repair):
    return Fault(
        name,
        inject,
        repair,
        works=reaches_hv3,
        kind="switch",
        host="hv3",
        words=("ovs-vswitchd",),
        paths=(path_to("red-3"),),
        working_paths=(path_to("red-2"),),
    )


FOREIGN_FLOW = "table=0,priority=65535,udp,udp_dst=9"

FAULTS = (
    Fault(
        "another program adds a flow",
        lambda lab: lab.run("hv3", "ovs-ofctl", "add-flow", "br-3", f"{FOREIGN_FLOW},actions=NORMAL"),
        lambda lab: lab.run("hv3", "ovs-ofctl", "--strict", "del-flows", "br-3", FOREIGN_FLOW),
        works=reaches_hv3,
        kind="switch",
        host="hv3",
        words=("bridge br-3", "1 flow from other programs"),
        breaks=False,
    ),
    switch_fault("ovs-vswitchd has ended", kill_switch, lambda lab: signal_supervisor(lab, "CONT")),
    switch_fault(
        "ovs-vswitchd hangs", lambda lab: signal_switch(lab, "STOP"), lambda lab: signal_switch(lab, "CONT")
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_every_command_reports_the_fault(lab, fault):
    check_fault(lab, fault)


def test_a_dead_host_is_one_problem(lab):
    until(lambda: read_status(lab)["healthy"], "all is well before the fault")
    lab.ok("fail", "host", "hv3")
    try:
        assert not reaches_hv3(lab)
        for asked_host in ("hv1", "hv2"):
            (problem,) = read_status(lab, asked_host)["problems"]
            assert (problem["kind"], problem["hosts"], problem["severity"]) == ("host", ["hv3"], "down")
        hosts = json.loads(lab.run("hv1", "vswitchctl", "show", "hosts", "--json"))
        assert {host["name"]: host["health"] for host in hosts} == {"hv1": "ok", "hv2": "ok", "hv3": "down"}
    finally:
        lab.ok("heal")
    until(lambda: reaches_hv3(lab), "the packets pass again")
    until(lambda: read_status(lab)["healthy"], "status is clear again")
