"""Paths of equal cost share the connections, and their groups are reconciled, traced and verified."""

import json
import os
import re
import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import chain, product
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.equal_paths import (
    LEAF_SPINE,
    SERVER,
    TWO_PODS,
    fabric,
    open_connections,
    packets_to_server,
    send_datagrams,
)
from tests.support.traffic.background_ping import pinging
from tests.support.traffic.pings import until_pinged
from tests.support.traffic.tcp_path import tcp_path
from tests.support.waiting import until

SPINES = ("spine1", "spine2")
CORES = ("core1", "core2", "core3", "core4")

Apply = Callable[[dict[str, Any]], None]


@pytest.fixture
def apply(stack: Stack, tmp_path: Path) -> Apply:
    def apply_document(document: dict[str, Any]) -> None:
        file = tmp_path / "fabric.yaml"
        file.write_text(json.dumps(document))
        stack.apply(file)
        until_pinged("client", SERVER, "the server replies")

    return apply_document


def ofctl(stack: Stack, *arguments: str) -> str:
    return run(
        "ovs-ofctl", "-O", "OpenFlow15", *arguments, env={**os.environ, "OVS_RUNDIR": str(stack.rundir)}
    )


def group_of(stack: Stack, bridge: str) -> str:
    (group,) = re.findall(r"group_id=.*", ofctl(stack, "dump-groups", bridge))
    return str(group)


def shares(stack: Stack, bridges: Sequence[str], send: Callable[[], None]) -> list[float]:
    """Return the part of the packets for the server that crosses each bridge."""

    def counts() -> list[int]:
        appctl(stack, "revalidator/purge")  # This adds the datapath's counters to those of the flows.
        return [packets_to_server(stack.ofctl("dump-flows", bridge)) for bridge in bridges]

    before = counts()
    send()
    sent = [now - earlier for now, earlier in zip(counts(), before, strict=True)]
    print(dict(zip(bridges, sent, strict=True)))
    return [count / sum(sent) for count in sent]


def with_acl(document: dict[str, Any]) -> dict[str, Any]:
    allowed = [{"direction": "in", "action": "allow", "protocol": name} for name in ("icmp", "udp", "tcp")]
    document["acls"] = {"known": [*allowed, {"direction": "out", "action": "allow"}]}
    for name in ("client", "server"):
        document["nodes"][name]["interfaces"]["eth0"]["acls"] = ["known"]
    return document


@pytest.mark.ci
def test_connections_are_shared_and_trace_and_verify_follow_both_paths(stack: Stack, apply: Apply) -> None:
    apply(fabric(LEAF_SPINE))
    assert min(shares(stack, SPINES, lambda: send_datagrams(200))) > 0.25
    trace = stack.json("trace", "client", "server")
    assert trace["forth"]["paths"] == [
        {"bridges": ["left", spine, "right"], "links": [], "verdict": "delivered"} for spine in SPINES
    ]
    assert stack.json("verify", "fabric")["unknowns"] == []


@pytest.mark.both_datapaths
@pytest.mark.parametrize("kind", ["patch", "veth"])
@pytest.mark.parametrize("has_acl", [False, True], ids=["open", "acl"])
def test_a_thousand_flows_split_no_worse_than_60_to_40(
    stack: Stack, apply: Apply, kind: str, has_acl: bool
) -> None:
    document = fabric(LEAF_SPINE, kind)
    apply(with_acl(document) if has_acl else document)
    assert min(shares(stack, SPINES, lambda: send_datagrams(1000))) >= 0.4
    assert min(shares(stack, SPINES, lambda: open_connections(1000))) >= 0.4
    send_datagrams(20, size=4000)
    # The cache has a few flows for each hash value, and none for a connection.
    assert len(appctl(stack, "dpctl/dump-flows").splitlines()) < 200


@pytest.mark.both_datapaths
def test_a_retransmission_timeout_moves_connections_only_on_the_kernel_datapath(
    stack: Stack, apply: Apply, datapath: str
) -> None:
    apply(with_acl(fabric(LEAF_SPINE)))

    def deliver(client: socket.socket, server: socket.socket) -> None:
        client.sendall(b"?")
        assert server.recv(1) == b"?"

    def spine_of(ends: tuple[socket.socket, socket.socket]) -> int:
        found = shares(stack, SPINES, lambda: deliver(*ends))
        return found.index(max(found))

    def has_timed_out() -> bool:
        return run("ss", "-N", "client", "-Hti", "state", "established").count("backoff:") == len(connections)

    qdisc = ("tc", "-n", "server", "qdisc")
    with (
        tcp_path(Path("/run/netns/client"), Path("/run/netns/server"), SERVER) as path,
        ExitStack() as opened,
    ):
        connections = list(path.connections(16))
        for end in chain.from_iterable(connections):
            opened.enter_context(end)
        before = list(map(spine_of, connections))
        run(*qdisc, "replace", "dev", "eth0", "root", "pfifo", "limit", "0")  # It drops the acknowledgements.
        for ends in connections:
            deliver(*ends)
        until(has_timed_out, "every connection has had a timeout")
        run(*qdisc, "del", "dev", "eth0", "root")
        for ends in connections:
            deliver(*ends)
        assert (list(map(spine_of, connections)) != before) == (datapath == "system")


@pytest.mark.both_datapaths
@pytest.mark.parametrize("kind", ["patch", "veth"])
def test_a_fat_tree_uses_and_traces_all_of_its_cores(stack: Stack, apply: Apply, kind: str) -> None:
    apply(with_acl(fabric(TWO_PODS, kind)))
    assert min(shares(stack, CORES, lambda: send_datagrams(1000))) >= 0.18
    trace = stack.json("trace", "client", "server")
    assert sorted(path["bridges"][2] for path in trace["forth"]["paths"]) == list(CORES)
    text = stack.cli("trace", "client", "server")
    assert "bridge left shares the connections among equal paths, through up1, up2" in text
    assert "left, up2, core4, down2, right: delivered" in text


def test_a_trace_counts_the_paths_that_it_leaves_out(stack: Stack, apply: Apply) -> None:
    upper = product(("left", "middle"), ("up1", "up2"))
    lower = product(("middle", "right"), ("down1", "down2"))
    links = [*upper, *lower]
    apply(fabric(links, "veth"))
    forth = stack.json("trace", "client", "server")["forth"]
    assert (len(forth["paths"]), forth["untraced_paths"]) == (3, 1)
    assert "1 more over the same links: not traced" in stack.cli("trace", "client", "server")


@pytest.mark.parametrize("kind", ["patch", "veth"])
def test_a_drop_on_the_last_path_alone_is_found(stack: Stack, apply: Apply, kind: str) -> None:
    apply(fabric(TWO_PODS, kind))
    stack.ofctl("add-flow", "core4", "priority=999,actions=drop")
    trace = stack.json("trace", "client", "server", code=2)
    assert "dropped on bridge core4" in trace["sentence"]
    assert "on 1 of 4 equal paths" in trace["sentence"]
    differences = json.loads(stack.call("verify", "fabric", "--json").stdout)["differences"]
    assert {difference["decided"]["bridge"] for difference in differences} == {"core4"}


def test_a_restart_of_the_daemon_changes_no_group(stack: Stack, apply: Apply) -> None:
    apply(fabric(LEAF_SPINE))
    group = group_of(stack, "left")
    send_datagrams(50)
    appctl(stack, "revalidator/purge")
    stack.kill_daemon()
    send_datagrams(50)
    stack.cli("up")
    until(lambda: stack.in_sync("fabric"), "the topology is in sync")
    appctl(stack, "revalidator/purge")
    assert group_of(stack, "left") == group
    # Adding or modifying a group would have reset its counters.
    counter = re.search(r"packet_count=(\d+)", ofctl(stack, "dump-group-stats", "left"))
    assert counter and int(counter[1]) >= 100


def test_groups_return_after_drift_and_after_a_restart_of_the_switch(stack: Stack, apply: Apply) -> None:
    apply(fabric(LEAF_SPINE))
    group = group_of(stack, "left")
    name = group.partition(",")[0]
    flows = sorted(stack.ofctl("--no-stats", "dump-flows", "left").splitlines())

    def is_repaired() -> bool:
        groups = re.findall(r"group_id=.*", ofctl(stack, "dump-groups", "left"))
        return (
            groups == [group]
            and sorted(stack.ofctl("--no-stats", "dump-flows", "left").splitlines()) == flows
        )

    for command, argument in (
        ("del-groups", name),
        ("mod-group", group.replace("selection_method=dp_hash", "selection_method=hash")),
        ("insert-buckets", f"{name},command_bucket_id=last,bucket=bucket_id:9,actions=output:1"),
        ("add-group", f"group_id={0x76000001},type=all"),
    ):
        ofctl(stack, command, "left", argument)
        until(is_repaired, f"the daemon undoes {command}")
    assert "differs from the expected configuration" in stack.cli("events")
    kill(int((stack.rundir / "ovs-vswitchd.pid").read_text()))
    until_pinged("client", SERVER, "the switch is back")
    until(is_repaired, "the groups are back")


def test_a_foreign_group_stays_and_is_not_proven(stack: Stack, apply: Apply) -> None:
    apply(fabric(LEAF_SPINE))
    ofctl(stack, "add-group", "left", "group_id=7,type=all")
    (unknown,) = stack.json("verify", "fabric", code=1)["unknowns"]
    assert "has 1 OpenFlow group that" in unknown["reason"]
    document = fabric(LEAF_SPINE)
    document["links"][-1]["cost"] = 2
    apply(document)
    assert group_of(stack, "left") == "group_id=7,type=all"
    assert shares(stack, SPINES, lambda: send_datagrams(50)) == [1, 0]
    assert "hash(" not in appctl(stack, "dpctl/dump-flows")


def test_a_bridge_that_allows_only_openflow_14_gets_15_and_keeps_its_flows(
    stack: Stack, apply: Apply
) -> None:
    apply(fabric(LEAF_SPINE))
    send_datagrams(50)
    appctl(stack, "revalidator/purge")
    stack.vsctl("set", "bridge", "left", "protocols=OpenFlow14")
    until(lambda: "OpenFlow15" in stack.vsctl("get", "bridge", "left", "protocols"), "1.5 is allowed")
    until(lambda: stack.in_sync("fabric"), "the topology is in sync")
    assert packets_to_server(stack.ofctl("dump-flows", "left")) >= 50


def test_a_live_trace_and_the_api_cope_with_the_groups(stack: Stack, apply: Apply, tmp_path: Path) -> None:
    document = with_acl(fabric(LEAF_SPINE))
    apply(document)
    (group,) = stack.get("/flows/groups?bridge=left")
    assert (group["type"], len(group["buckets"])) == ("select", 2)
    document["acls"]["known"].pop(0)
    file = tmp_path / "closed.yaml"
    file.write_text(json.dumps(document))
    stack.apply(file)
    with pinging("client", SERVER, "-i", "0.1"):
        drops = stack.cli("trace", "--live", "--count", "1", code=2)
    assert "server:eth0" in drops
