"""The graph of a running topology has the user's attributes, its health and its counters."""

import json
import re
import subprocess
import sys
import time

import networkx as nx
import pytest

from tests.support.documents import blocks
from tests.support.paths import ROOT
from tests.support.scenarios.fabrics import NAME, apply, fabric, leaf_spine, link_faults
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.errors import Conflict
from vswitchctl.runtime.time_scale import scaled

TUTORIAL = "docs/tutorials/link-load.md"
LEAVES = ("l1", "l2")
FAR = "10.1.0.2"


@pytest.fixture
def client(stack):
    with Client(socket=stack.run_dir / "api.sock") as opened:
        yield opened


def edge(client, a, b):
    (found,) = client.graph(NAME)[a][b].values()
    return found


@pytest.mark.ci
def test_the_graph_comes_back_alive_and_applies_without_a_change(stack, client, tmp_path):
    document = fabric(leaf_spine("patch"), LEAVES)
    document["links"][0]["attributes"] = {"km": 120, "via": ["Lyon"]}
    document["nodes"]["l1"]["attributes"] = {"leased": True}
    apply(stack, document, tmp_path)
    started = time.time()
    until_pinged("at-l1", FAR, "the endpoints reach each other")
    client.run("at-l1", f"ping -c 20 -i 0.01 -s 1000 {FAR}")
    until(lambda: edge(client, "l1", "s1")["counters"]["bytes"]["l1"] > 20_000, "the pings are counted")
    client.link_down(NAME, "l1", "s1")
    graph = client.graph(NAME)
    (held,) = graph["l1"]["s1"].values()
    assert (held["km"], held["via"], held["health"]) == (120, ["Lyon"], "degraded")
    assert started < held["counters"]["read_at"] < time.time()
    assert [(a, b) for a, b, down in graph.edges(data="down") if down] == [("l1", "s1")]
    assert edge(client, "l1", "s2")["counters"]["bytes"]["l1"] < 20_000
    assert (graph.nodes["l1"]["leased"], graph.nodes["l1"]["health"]) == (True, "ok")
    assert graph.nodes["at-l1"]["counters"]["tx_bytes"] > 20_000
    assert "km: 120" in stack.cli("export", NAME)

    nx.write_graphml(client.graph(NAME, flat=True), tmp_path / "flat.graphml")
    stack.cli("graph", NAME, "-o", str(tmp_path / "drawn.json"))
    for source in (graph, tmp_path / "flat.graphml", tmp_path / "drawn.json"):
        plan = client.plan(source)
        assert (plan.declared.changes, plan.findings) == ((), ())
    held["km"] = 121
    assert client.plan(graph).empty
    client.apply(graph)
    assert edge(client, "l1", "s1")["km"] == 121


@pytest.mark.ci
def test_the_drawings_show_the_links_that_are_down(stack, client, tmp_path):
    apply(stack, fabric(leaf_spine("patch"), LEAVES), tmp_path)
    assert "down" not in stack.cli("graph", NAME, "--format", "dot")
    client.link_down(NAME, "l1", "s1")
    client.link_down(NAME, "l2", "at-l2")
    lines = stack.cli("graph", NAME, "--format", "dot").splitlines()
    down = [set(re.findall(r'"([\w-]+)"', line)[:2]) for line in lines if " -- " in line and "✘ down" in line]
    assert sorted(map(sorted, down)) == [["at-l2", "l2"], ["l1", "s1"]]
    assert stack.cli("graph", NAME).count("✘ down") == 2


@pytest.mark.ci
@pytest.mark.both_datapaths
def test_a_silent_failure_is_avoided_only_after_its_detection(stack, client, tmp_path):
    links = leaf_spine("veth")
    links[0]["emulate"] = {"rate": "10mbit"}
    apply(stack, fabric(links, LEAVES), tmp_path)
    until_pinged("at-l1", FAR, "the endpoints reach each other")
    with client.start("at-l1", f"ping -D -i 0.02 {FAR}", stdout=subprocess.PIPE) as ping:
        replies = (float(line[1:].partition("]")[0]) for line in ping.stdout if "bytes from" in line)
        last = next(replies)
        held_at = client.link_down(NAME, "l1", "s1", silent=True).held_at.timestamp()
        while (reply := next(replies)) - last < 0.2 or reply < held_at:
            assert reply < held_at + scaled(10), "no packet was lost"
            last = reply
        ping.terminate()
    print(f"last reply {last - held_at:+.3f} s, next reply {reply - held_at:+.3f} s")
    assert not any(port.down for port in client.port_counters("l1") if port.peer)
    assert edge(client, "l1", "s1")["down"]
    assert "silently loses all frames for a rehearsal" in stack.cli("status", code=1)
    assert "no longer held" in stack.cli("link", "up", "l1", "s1")
    until(lambda: not link_faults(stack), "the link has recovered")
    until_pinged("at-l1", FAR, "the traffic has returned to the link")
    assert client.plan(tmp_path / f"{NAME}.json").empty


def test_a_silent_failure_of_the_only_path_is_reported_until_its_link_is_replaced(stack, client, tmp_path):
    document = fabric([{"ends": ["l1", "l2"], "kind": "veth"}], LEAVES)
    apply(stack, document, tmp_path)
    until_pinged("at-l1", FAR, "the endpoints reach each other")
    assert json.loads(stack.cli("link", "down", "l1", "l2", "--silent", "--yes", "--json"))["held"]
    assert not pings("at-l1", FAR)
    assert link_faults(stack) == {"l1--l2": "down"}
    assert stack.call("trace", "at-l1", "at-l2").returncode == 2
    document["links"][0]["kind"] = "patch"
    apply(stack, document, tmp_path)
    until(lambda: not link_faults(stack), "the hold has ended")
    until_pinged("at-l1", FAR, "the endpoints reach each other")
    with pytest.raises(Conflict, match="kind: veth"):
        client.link_down(NAME, "l1", "l2", silent=True, allow_split=True)


def test_the_tutorial_draws_the_load_before_and_after_a_failure(stack, tmp_path):
    (program,) = blocks("python", TUTORIAL)
    assert len([line for line in program.text.splitlines() if line]) <= 25
    graph = ROOT / "docs/tutorials/backbone.gml"
    stack.cli("import", "graph", str(graph), "--hosts", "--output", str(tmp_path / "backbone.yaml"))
    subprocess.run([sys.executable, "-c", program.text], cwd=tmp_path, check=True, timeout=scaled(90))

    def loaded(picture):
        loads = re.findall(r"(\d+) km, (\d+) kbit/s", (tmp_path / picture).read_text())
        return {int(km) for km, kbits in loads if int(kbits) > 100}

    assert loaded("before.svg") == {500, 1190, 630}
    assert loaded("after.svg") == {500, 1050, 680, 360}
    assert 'stroke="red"' in (tmp_path / "after.svg").read_text()
