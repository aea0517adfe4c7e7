"""The rows of the table of faults that concern links between bridges."""

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.labs import Lab
from tests.support.scenarios.fabrics import NAME, devices
from tests.support.waiting import until

pytestmark = pytest.mark.alone  # `check_fault` asserts a time.

TOPOLOGY = f"""
name: {NAME}
hosts:
  hv1: {{address: 192.0.2.1/24, underlay: eth1}}
  hv2: {{address: 192.0.2.2/24, underlay: eth1}}
  hv3: {{address: 192.0.2.3/24, underlay: eth1}}
networks: {{web: {{subnets: 10.1.0.0/24}}}}
nodes:
  mesh: {{kind: overlay, encryption: none}}
  br-1: {{kind: bridge, host: hv1}}
  br-2: {{kind: bridge, host: hv2}}
  br-3: {{kind: bridge, host: hv3}}
  leaf: {{kind: bridge, host: hv2}}
  spare: {{kind: bridge, host: hv2}}
  near: {{kind: namespace, bridge: br-1, interfaces: {{eth0: {{network: web, ip: 10.1.0.1/24}}}}}}
  far: {{kind: namespace, bridge: leaf, interfaces: {{eth0: {{network: web, ip: 10.1.0.2/24}}}}}}
  third: {{kind: namespace, bridge: br-3, interfaces: {{eth0: {{network: web, ip: 10.1.0.3/24}}}}}}
links:
  - {{ends: [br-1, mesh]}}
  - {{ends: [br-2, mesh]}}
  - {{ends: [br-3, mesh]}}
  - {{ends: [br-2, leaf], kind: veth}}
  - {{ends: [br-2, spare]}}
  - {{ends: [spare, leaf]}}
"""

TO_FAR = BrokenPath(("near", "far"), (NAME, "--from", "near", "--to", "far"))


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    file = tmp_path_factory.mktemp("links") / f"{NAME}.yaml"
    file.write_text(TOPOLOGY)
    with Lab(file).running() as lab:
        yield lab


def reaches(source, address):
    return lambda lab: lab.succeeds("hv1", "ip", "netns", "exec", source, "ping", "-c1", "-W1", address)


def set_qdisc(verb, *qdisc):
    return lambda lab: lab.run("hv2", "tc", "qdisc", verb, "dev", devices("br-2", "leaf")[0], "root", *qdisc)


def run_link(host, *arguments):
    return lambda lab: lab.run(host, "vswitchctl", "link", *arguments)


def detour(name, inject, repair, words):
    return Fault(
        name,
        inject,
        repair,
        works=reaches("near", "10.1.0.2"),
        breaks=False,
        kind="link",
        host="hv2",
        words=(*words, "takes other links"),
        working_paths=(TO_FAR,),
    )


FAULTS = (
    detour(
        "a veth link drops frames",
        set_qdisc("replace", "pfifo", "limit", "0"),
        set_qdisc("del"),
        ("link br-2--leaf on host hv2 is down", "BFD"),
    ),
    detour(
        "other hosts hold a tunnel down and release it",
        run_link("hv3", "down", "br-2", "br-1"),
        run_link("hv1", "up", "br-1", "br-2"),
        ("link br-1--br-2 is held down",),
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_every_command_reports_the_fault(lab, fault):
    check_fault(lab, fault)


def test_holding_the_last_tunnel_of_a_host_cuts_it_off(lab):
    run_link("hv1", "down", "br-1", "br-2")(lab)
    assert "no other path: web" in lab.on("hv1", "vswitchctl", "link", "down", "br-2", "br-3").stderr
    run_link("hv1", "down", "br-2", "br-3", "--yes")(lab)
    until(lambda: not reaches("near", "10.1.0.2")(lab), "the host is cut off")
    assert reaches("near", "10.1.0.3")(lab)
    assert [problem["severity"] for problem in read_status(lab)["problems"]] == ["down", "down"]
    assert "is held down" in lab.output("hv1", "vswitchctl", "trace", *TO_FAR.trace)
    assert "is held down" in lab.output("hv1", "vswitchctl", "verify", *TO_FAR.verify)
    run_link("hv1", "up", "br-1", "br-2")(lab)
    run_link("hv1", "up", "br-2", "br-3")(lab)
    until(lambda: read_status(lab)["healthy"], "status is clear again")
