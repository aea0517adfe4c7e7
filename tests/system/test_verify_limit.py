"""The limit of `verify` bounds its work in a mesh, and the work ends when the client leaves."""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import yaml

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.waiting import until
from vswitchctl.model.views.verify import TRACES_PER_PACKET
from vswitchctl.runtime.time_scale import scaled

SIDE = 4
BRIDGES = SIDE * SIDE
ENDLESS = "/topologies/torus:verify?limit=1000000"


def torus() -> dict[str, object]:
    """Return a torus whose ACL makes so many kinds of traffic that a complete check takes minutes."""
    nodes = {}
    links = []
    for number in range(BRIDGES):
        interface = {"network": "lan", "ip": f"10.1.0.{number + 10}/24", "acls": "many"}
        nodes[f"vl{number}"] = {"kind": "bridge"}
        nodes[f"vl-e{number}"] = {
            "kind": "namespace",
            "bridge": f"vl{number}",
            "interfaces": {"eth0": interface},
        }
        row, column = divmod(number, SIDE)
        for neighbour in ((number + SIDE) % BRIDGES, row * SIDE + (column + 1) % SIDE):
            links.append({"ends": [f"vl{number}", f"vl{neighbour}"]})
    rules = [
        {"direction": "in", "action": "allow", "protocol": "tcp", "ports": port} for port in range(1, 200, 2)
    ]
    networks = {"lan": {"subnets": "10.1.0.0/24"}}
    return {"name": "torus", "networks": networks, "acls": {"many": rules}, "nodes": nodes, "links": links}


@pytest.fixture(scope="module")
def mesh(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("torus") / "torus.yaml"
    file.write_text(yaml.safe_dump(torus()))
    shared.apply(file)
    yield shared


def count_commands(stack: Stack) -> int:
    """Return the number of commands that ovs-vswitchd has received, including this one."""
    (control,) = stack.rundir.glob("ovs-vswitchd.*.ctl")
    return int(run("ovs-appctl", "-t", str(control), "coverage/read-counter", "unixctl_received"))


def count_commands_for_a_while(stack: Stack) -> int:
    before = count_commands(stack)
    time.sleep(scaled(1.5))
    return count_commands(stack) - before


def test_a_sample_passes_every_endpoint_and_link_within_the_limit(mesh: Stack) -> None:
    limit = 150
    before = count_commands(mesh)
    view = mesh.json("verify", "torus", "--limit", str(limit))
    proof = view["proof"]
    assert proof["traces"] <= count_commands(mesh) - before <= limit * TRACES_PER_PACKET
    assert (proof["untraced_endpoints"], proof["untraced_links"], view["differences"]) == ([], [], [])
    (unknown,) = view["unknowns"]
    assert f"the limit leaves out {proof['of'] - proof['asked']} packets" in unknown["reason"]
    assert "the further equal paths of" in unknown["reason"]


def test_a_small_sample_names_the_endpoints_and_links_that_it_misses(mesh: Stack) -> None:
    proof = mesh.json("verify", "torus", "--limit", "4")["proof"]
    assert 0 < proof["traces"] <= 4 * TRACES_PER_PACKET
    endpoints = proof["untraced_endpoints"]
    links = proof["untraced_links"]
    assert 0 < len(endpoints) < BRIDGES
    assert 0 < len(links) < 2 * BRIDGES
    assert f"miss {len(endpoints)} endpoints ({endpoints[0]}" in proof["sample"]
    assert f"and {len(links)} links ({links[0]}" in proof["sample"]


def test_a_stream_shows_progress_and_stops_with_its_client(mesh: Stack) -> None:
    with mesh.http() as http, http.stream("GET", f"{ENDLESS}&format=ndjson") as reply:
        for update in map(json.loads, reply.iter_lines()):
            if update["done"]:
                break
    assert update["done"] < update["total"]
    assert update["traces"]
    until(lambda: count_commands_for_a_while(mesh) < 5, "the traces have stopped", 10)


def test_a_plain_request_stops_with_its_client(mesh: Stack) -> None:
    def leave_during_traces() -> bool:
        before = count_commands(mesh)
        with mesh.http() as http, pytest.raises(httpx.ReadTimeout):
            http.get(ENDLESS, timeout=scaled(3))
        return count_commands(mesh) > before + 100

    until(leave_during_traces, "the daemon has begun to trace")
    until(lambda: count_commands_for_a_while(mesh) < 5, "the traces have stopped", 10)


def apply_varied(stack: Stack, file: Path, endpoints: int, ports: int) -> None:
    """Apply one network in which each endpoint has its own ACL, with some ports of its own."""
    acls = {}
    nodes: dict[str, object] = {"vl-br": {"kind": "bridge"}}
    for number in range(endpoints):
        own_ports = range(20 * number + 1, 20 * number + 2 * ports, 2)
        acls[f"a{number}"] = [
            {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [port]} for port in own_ports
        ]
        interface = {"network": "lan", "ip": f"10.1.0.{number + 10}/24", "acls": f"a{number}"}
        nodes[f"vl-n{number}"] = {"kind": "namespace", "bridge": "vl-br", "interfaces": {"eth0": interface}}
    networks = {"lan": {"subnets": "10.1.0.0/24"}}
    file.write_text(yaml.safe_dump({"name": "varied", "networks": networks, "acls": acls, "nodes": nodes}))
    stack.apply(file)


def peak_megabytes(stack: Stack) -> int:
    pid = (stack.run_dir / "daemon.pid").read_text().strip()
    status = Path("/proc", pid, "status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) // 1000


def test_a_matrix_that_would_fill_gigabytes_is_refused_but_its_rows_are_not(
    shared: Stack, tmp_path: Path
) -> None:
    apply_varied(shared, tmp_path / "varied.yaml", endpoints=100, ports=10)
    refused = shared.call("verify", "varied")
    assert refused.returncode == 1
    assert "exceeds the limit of 200 MB" in refused.stderr and "--from" in refused.stderr
    with shared.http() as http:
        reply = http.get("/topologies/varied:reachability", timeout=scaled(60))
    assert "exceeds the limit of 200 MB" in reply.json()["detail"]
    shared.cli("verify", "varied", "--from", "vl-n0", "--limit", "50")
    assert peak_megabytes(shared) < 1000
    shared.cli("destroy", "varied", "--yes")


def test_a_matrix_just_below_the_limit_leaves_the_daemon_below_a_gigabyte(
    shared: Stack, tmp_path: Path
) -> None:
    apply_varied(shared, tmp_path / "varied.yaml", endpoints=83, ports=1)
    for route in ("verify?limit=50", "verify?limit=50&format=ndjson", "reachability"):
        with shared.http() as http:
            reply = http.get(f"/topologies/varied:{route}", timeout=scaled(120))
        print(f"{len(reply.content) / 1e6} MB sent, and {peak_megabytes(shared)} MB at most")
        assert 160e6 < len(reply.content) < 202e6
        assert peak_megabytes(shared) < 1000
    shared.cli("destroy", "varied", "--yes")
