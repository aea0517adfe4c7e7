"""Every example: applied, proven by real packets, unchanged on a second look, and gone without a trace."""

from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, machine
from tests.support.paths import TOPOLOGIES
from tests.support.traffic.probe import probe
from tests.support.traffic.reachability import difference, expected_pairs
from tests.support.waiting import until
from vswitchctl.topology.load import load

OF_HOSTS = ("three-hosts.yaml", "site.yaml", "web-shop.yaml")
"""They need three: `tests/multihost` has them. nat.yaml needs an uplink, and is in test_nat.py."""

EXAMPLES = sorted(
    path
    for path in TOPOLOGIES.iterdir()
    if path.suffix in {".yaml", ".graphml", ".py"} and path.name not in {*OF_HOSTS, "nat.yaml"}
)


def test_all_four_formats_are_among_the_examples() -> None:
    assert {path.name for path in EXAMPLES} >= {
        "two-tenants.yaml",
        "leaf-spine.yaml",
        "campus.graphml",
        "ring.py",
    }


@pytest.mark.parametrize("file", EXAMPLES, ids=lambda path: path.name)
def test_an_example_does_what_it_says_and_leaves_nothing(stack: Stack, file: Path) -> None:
    before = machine()
    topology = load(file, run_python=True).require()
    assert topology.expect is not None
    stack.cli("plan", str(file), code=2)
    stack.apply(file)
    assert stack.in_sync(topology.name)
    found = difference(probe(topology), expected_pairs(topology))
    assert not found, found
    view = stack.json("verify", topology.name, "--probe")
    assert view["differences"] == [] and view["probe"]["answered"] > 0
    assert {one["status"] for one in view["isolation"]} <= {"holds", "declared"}
    plan = stack.json("plan", str(file))
    assert plan["changes"] == [] and plan["flows"] == [] and plan["declared"]["changes"] == []
    stack.cli("destroy", topology.name, "--yes")
    until(lambda: machine() == before, f"as before: {before}, now {machine()}")
    assert stack.vsctl("list-br") == ""


@pytest.mark.ci
def test_all_examples_live_side_by_side(stack: Stack) -> None:
    files = [file for file in EXAMPLES if file.stem != "fat-tree"]  # It is too slow for the ci tier.
    for file in files:
        stack.apply(file)
    for file in files:
        topology = load(file, run_python=True).require()
        found = difference(probe(topology), expected_pairs(topology))
        assert not found, (file.name, found)
    first = load(files[0], run_python=True).require().name
    stack.cli("destroy", first, "--yes")
    for file in files[1:]:
        stack.cli("plan", str(file))


def test_plan_and_apply_warn_that_a_redundancy_is_removed(stack: Stack, tmp_path: Path) -> None:
    example = TOPOLOGIES / "leaf-spine.yaml"
    stack.apply(example)
    file = tmp_path / example.name
    file.write_text(example.read_text().replace("  - {ends: [leaf1, spine2]}\n", ""))
    (warning,) = stack.json("plan", str(file), code=2)["warning_details"]
    assert (
        warning["code"] == "redundancy-removed" and "bridge spine1 separates shop1:eth0" in warning["message"]
    )
    for arguments in (("plan", str(file)), ("apply", str(file), "--yes")):
        done = stack.call(*arguments)
        assert warning["message"] in " ".join((done.stdout + done.stderr).split())


def test_what_the_kernel_holds_is_what_the_file_says(stack: Stack) -> None:
    stack.apply(TOPOLOGIES / "two-tenants.yaml")
    assert stack.vsctl("get", "bridge", "br-a", "fail_mode") == "secure"
    assert "mtu 1400" in run("ip", "-n", "blue-web1", "link", "show", "eth0")
    addresses = run("ip", "-n", "red-web1", "addr", "show", "eth0")
    assert "10.1.0.11/24" in addresses and "2001:db8:1::11/64" in addresses
    assert "10.2.0.15 via 10.1.0.15" in run("ip", "-n", "red-web1", "route")
    assert "LOOPBACK,UP" in run("ip", "-n", "red-web1", "link", "show", "lo")
    offload = run("ip", "netns", "exec", "red-web1", "ethtool", "-k", "eth0")
    assert "tx-checksumming: off" in offload
    assert {"br-a", "br-b", "br-c"} == set(stack.vsctl("list-br").split())
