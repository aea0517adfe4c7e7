"""verify on a real switch: all kinds of rules against traces and packets, flows broken by hand, a leak."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.daemon.stack import Stack
from tests.support.paths import TOPOLOGIES
from tests.support.scenarios.acl import example

RULES: dict[str, list[dict[str, Any]]] = {
    "server": [
        {"direction": "in", "action": "allow", "protocol": "udp", "ports": [53], "stateful": False},
        {
            "direction": "out",
            "action": "allow",
            "protocol": "udp",
            "ports": ["40000-65535"],
            "stateful": False,
        },
        {"direction": "in", "action": "deny", "protocol": "sctp", "ports": [9], "stateful": False},
        {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [80, "8000-8100"]},
        {"direction": "in", "action": "reject", "protocol": "tcp", "ports": [443]},
        {"direction": "in", "action": "allow", "protocol": 47, "from": {"group": "friends"}},
        {"direction": "in", "action": "allow", "protocol": "icmpv6"},
        {"direction": "out", "action": "allow", "protocol": "tcp"},
    ],
    "half": [
        {"direction": "out", "action": "allow", "protocol": "udp", "stateful": False},
        {"direction": "out", "action": "allow", "protocol": "any"},
        {"direction": "in", "action": "allow", "protocol": "icmp", "icmp_type": 8},
    ],
}


def mixed() -> str:
    """Three bridges, a router between two networks, stateless rules, a protocol without ports, groups."""
    nodes: dict[str, Any] = {name: {"kind": "bridge"} for name in ("vf-a", "vf-b")}
    ends = {
        "vf-s": ("near", 11, ["server"]),
        "vf-h": ("near", 12, ["half"]),
        "vf-n": ("near", 13, []),
        "vf-f": ("far", 14, ["half"]),
        "vf-o": ("other", 13, []),
    }
    links: list[dict[str, Any]] = [{"ends": ["vf-a", "vf-b"]}]
    for at, (name, (network, number, acls)) in enumerate(ends.items()):
        tenant = "blue" if network == "other" else "red"
        net = {"near": 1, "far": 2, "other": 1}[network]
        interface = {
            "network": network,
            "ip": [f"10.{net}.0.{number}/24", f"fd00:{net}::{number}/64"],
            "acls": acls,
        }
        nodes[name] = {"kind": "namespace", "tenant": tenant, "interfaces": {"eth0": interface}}
        links.append({"ends": [f"{name}:eth0", "vf-b" if at % 2 else "vf-a"]})
    data = {
        "name": "mixed",
        "tenants": {"red": {}, "blue": {}},
        "networks": {
            "near": {
                "tenant": "red",
                "subnets": ["10.1.0.0/24", "fd00:1::/64"],
                "gateway": ["10.1.0.1", "fd00:1::1"],
            },
            "far": {
                "tenant": "red",
                "subnets": ["10.2.0.0/24", "fd00:2::/64"],
                "gateway": ["10.2.0.1", "fd00:2::1"],
            },
            "other": {"tenant": "blue", "subnets": ["10.1.0.0/24", "fd00:1::/64"]},
        },
        "routers": {"r": {"tenant": "red", "networks": ["near", "far"]}},
        "nodes": nodes,
        "links": links,
        "groups": {"friends": {"members": ["vf-n:eth0", "vf-f:eth0"]}},
        "acls": RULES,
    }
    return yaml.safe_dump(data, sort_keys=False)


def port_of(stack: Stack, bridge: str, end: str) -> int:
    ports = stack.json("show", "ports")
    return next(port["ofport"] for port in ports if port["bridge"] == bridge and end in port["entity"])


def test_matrix_traces_and_packets_agree_on_rules_of_all_kinds(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "mixed.yaml"
    file.write_text(mixed())
    stack.apply(file)
    view = stack.json("verify", "mixed", "--probe")
    assert view["differences"] == []
    names = {traffic["name"] for traffic in view["traffic"]}
    assert names >= {"icmp", "tcp 80,8000-8100", "tcp 443", "tcp other", "udp 53", "ip 47", "sctp 9", "frame"}
    reached = {
        (view["traffic"][at]["name"], reaches)
        for cell in view["cells"]
        for at, reaches in enumerate(cell["reaches"])
    }
    assert reached >= {(name, verdict) for name in ("udp 53", "ip 47", "icmp") for verdict in (True, False)}
    assert {(one["tenant"], one["status"]) for one in view["isolation"]} == {
        ("red", "holds"),
        ("blue", "holds"),
    }
    assert view["proof"]["asked"] == view["proof"]["of"] > 200
    assert view["probe"]["unasked"] == [
        "the probe cannot send traffic of type 'ip 47' through a socket",
        "the probe cannot send traffic of type 'sctp 9' through a socket",
        "the probe cannot send traffic of type 'sctp other' through a socket",
    ]


@pytest.mark.ci
def test_a_flow_by_hand_that_drops_and_one_that_allows_are_named(web: Stack) -> None:
    web.ofctl("add-flow", "br-web", "table=90,priority=65535,tcp,tcp_dst=80,actions=drop")
    done = web.call("verify", "web-acl")
    assert done.returncode == 1
    pairs = [
        line.partition(":")[2].partition(", tcp 80 (IPv4): ")[0].strip() for line in done.stderr.splitlines()
    ]
    assert pairs == ["client:eth0 → other:eth0", "client:eth0 → web:eth0", "web:eth0 → other:eth0"]
    for line in done.stderr.splitlines():
        assert "according to the topology, the packet reaches the destination (" in line
        assert (
            "dropped by a flow that vswitchctl did not install, in table ct_to of bridge br-web: "
            "flow table=ct_to,priority=65535" in line
        )
    web.ofctl("del-flows", "br-web", "cookie=0/-1,table=90,tcp,tcp_dst=80")
    client = port_of(web, "br-web", "client:eth0")
    past = f"table=80,priority=65535,icmp,nw_dst=10.1.0.21,actions=output:{client}"
    web.ofctl("add-flow", "br-web", past)
    done = web.call("verify", "web-acl", "--from", "other", "--to", "client")
    (line,) = done.stderr.splitlines()
    assert (
        "icmp (IPv4): according to the topology, the packet does not reach the destination (rule 1 of "
        "ACL closed denies the packet, "
    ) in line
    assert (
        "delivered by a flow that vswitchctl did not install" in line
        and "priority=65535,icmp,nw_dst=10.1.0.21" in line
    )


@pytest.mark.ci
def test_a_leak_between_tenants_is_a_counterexample(stack: Stack) -> None:
    stack.apply(TOPOLOGIES / "two-tenants.yaml")
    red, blue = port_of(stack, "br-a", "red-web1:eth0"), port_of(stack, "br-a", "blue-web1:eth0")
    stack.ofctl("add-flow", "br-a", f"table=0,priority=65535,in_port={red},icmp6,actions=output:{blue}")
    view = stack.json("verify", "two-tenants", "--from", "red", "--to", "blue", code=1)
    (theorem,) = view["isolation"]
    example = theorem["counterexample"]
    assert (theorem["tenant"], theorem["other"], theorem["status"]) == ("red", "blue", "false")
    assert (example["source"], example["reached"]) == ("red-web1:eth0", "blue-web1:eth0")
    assert example["packet"].startswith("icmp6,") and example["hops"][0]["table"] == "classify"
    assert [(one["source"], one["to"], one["traffic"]) for one in view["differences"]] == [
        ("red-web1:eth0", "blue-web1:eth0", "icmp (IPv6)")
    ]
    said = stack.call("verify", "two-tenants", "--from", "red")
    assert (
        "tenant red is NOT isolated from tenant blue, because a packet from red-web1:eth0 "
        "reaches blue-web1:eth0"
    ) in said.stdout


def test_rest_streams_progress_and_a_sample_says_what_it_is(web: Stack) -> None:
    with web.http() as http:
        answer = http.get("/topologies/web-acl:verify", params={"format": "ndjson", "limit": 20})
        assert answer.status_code == 200, answer.text
        progress = [json.loads(line) for line in answer.text.splitlines()]
        assert (
            progress[0]["done"] == 0 and progress[-1]["done"] == progress[-1]["total"] == progress[0]["total"]
        )
        proof = progress[-1]["result"]["proof"]
        assert 10 <= proof["asked"] <= 20 < proof["of"]
        assert "one endpoint pair is tested from each group to each group" in proof["sample"]
        assert http.get("/topologies/web-acl:verify", params={"to": "nobody"}).status_code == 404


def test_a_plan_says_what_it_would_mean_before_it_is_applied(web: Stack, tmp_path: Path) -> None:
    file = tmp_path / "less.yaml"
    file.write_text("\n".join(line for line in example().splitlines() if "ports: [80]" not in line))
    impact = web.json("plan", str(file), "--impact", code=2)["impact"]
    assert (impact["gained"], impact["lost"], impact["ending"]) == (0, 2, 2)
    (line,) = impact["lines"]
    assert (line["source"], line["to"]) == ("client:eth0", "web:eth0")
    (bridge,) = impact["bridges"]
    flows = web.ofctl("dump-flows", "br-web").count("\n cookie=")
    assert (bridge["before"], bridge["after"]) == (flows, flows - 2)
    web.apply(file)
    assert web.ofctl("dump-flows", "br-web").count("\n cookie=") == flows - 2
