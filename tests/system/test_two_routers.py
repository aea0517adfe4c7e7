"""`verify` and `trace` follow exit hosts, longest matches and port ranges, or say undecided."""

import json

import pytest

from tests.support.differential.addresses import CLIENTS, NEXT_HOP_MAC, PORTS
from tests.support.differential.draft import Document
from tests.support.differential.layout import Place
from tests.support.differential.outside import outside
from tests.support.differential.packets import Packet, probe
from vswitchctl.diagnostics.tracing.packet import OUTSIDE_MAC

FLOATING = "198.51.102.9"
DENY_SSH = [
    {"direction": "in", "action": "deny", "protocol": "tcp", "ports": [22]},
    {"direction": "in", "action": "allow"},
]


def two_tenants(red: Document, blue: Document, rules: list[Document]) -> Document:
    """Return a topology in which `a` and `gw` are behind one router, and `b` is behind another."""
    document: Document = {
        "name": "two",
        "tenants": ["red", "blue", "site"],
        "networks": {
            "rn": {"tenant": "red", "subnets": "10.1.0.0/24", "gateway": "10.1.0.1"},
            "bn": {"tenant": "blue", "subnets": "10.2.0.0/24", "gateway": "10.2.0.1"},
        },
        "routers": {
            "rr": {"tenant": "red", "networks": ["rn"], "floating": {}, **red},
            "rb": {"tenant": "blue", "networks": ["bn"], "floating": {}, **blue},
        },
        "nodes": {"br0": {"kind": "bridge"}},
        "acls": {"b": rules},
    }
    for name, network, address in (
        ("a", "rn", "10.1.0.11"),
        ("gw", "rn", "10.1.0.12"),
        ("b", "bn", "10.2.0.11"),
    ):
        interface = {"network": network, "ip": [f"{address}/24"], "acls": ["b"] if name == "b" else []}
        tenant = document["networks"][network]["tenant"]
        node = {"kind": "namespace", "tenant": tenant, "bridge": "br0", "interfaces": {"eth0": interface}}
        document["nodes"][name] = node
    for wan in {red.get("outside"), blue.get("outside")} - {None}:
        prefix = f"198.51.10{wan[-1]}"
        document["networks"][wan] = {"tenant": "site", "subnets": f"{prefix}.0/24", "gateway": f"{prefix}.2"}
        document["nodes"][f"up-{wan}"] = {
            "kind": "uplink",
            "bridge": "br0",
            "interface": f"to-{wan}",
            "network": wan,
        }
    return document


def on_wan(number: int, host: int, *routes: Document, **keys: object) -> Document:
    default = {"to": "default", "via": f"198.51.10{number}.1"}
    return {
        "outside": f"wan{number}",
        "nat": f"198.51.10{number}.{host}",
        "routes": [default, *routes],
        **keys,
    }


@pytest.fixture
def connect(stack, tmp_path):
    """Apply a topology, and check at which ports of an address `a` gets an answer."""

    def apply(document: Document, address: str, expected: set[int]) -> None:
        file = tmp_path / "two.json"
        file.write_text(json.dumps(document))
        stack.apply(file)
        packets = {Packet(Place("a", "10.1.0.11"), address, port) for port in expected}
        tried = [Packet(Place("a", "10.1.0.11"), address, port) for port in PORTS]
        probed = probe(document, "tcp", tried, lambda found: {one.source for one in packets - found.keys()})
        assert probed.fates.keys() == packets

    with outside():
        yield apply
        stack.cli("destroy", "two", "--yes")


def isolation(view) -> str:
    return next(
        one["status"] for one in view["isolation"] if (one["tenant"], one["other"]) == ("red", "blue")
    )


def test_the_way_through_an_exit_host_is_followed(stack, connect) -> None:
    document = two_tenants(
        {"through_host": True}, {"through_host": True, "floating": {FLOATING: "b"}}, DENY_SSH
    )
    always = {
        "from": {"interface": "a:eth0"},
        "to": {"interface": "b:eth0"},
        "protocol": "tcp",
        "ports": [23],
    }
    connect({**document, "expect": {"always": [always]}}, FLOATING, {20, 21, 23, 24})
    view = stack.json("verify", "two")
    assert isolation(view) == "declared"
    assert view["assertions"][0]["status"] == "holds"
    assert "rule 1" in stack.json("trace", "a", FLOATING, "--tcp", "22", code=2)["sentence"]
    assert "to the port of b:eth0" in stack.json("trace", "a", FLOATING, "--tcp", "23")["sentence"]

    # Only the packets that come back from the host have the MAC address of an outside system.
    stack.ofctl("add-flow", "br0", f"priority=65001,icmp,dl_src={OUTSIDE_MAC},nw_dst={FLOATING},actions=drop")
    differences = stack.json("verify", "two", code=1)["differences"]
    assert ("a:eth0", "b:eth0") in {(one["source"], one["to"]) for one in differences}


def test_an_ipv6_trace_through_an_exit_host_includes_the_reply(stack, connect) -> None:
    admit_all = {"direction": "in", "action": "allow", "stateful": False}
    drop_replies = {"direction": "out", "action": "deny", "protocol": "tcp", "stateful": False}
    address = "2001:db8:c:2::11"
    for rules, is_answered in (
        (DENY_SSH, True),
        ([admit_all, drop_replies, {**admit_all, "direction": "out"}], False),
    ):
        document = two_tenants({"through_host": True}, {"through_host": True}, rules)
        for node, network, prefix in (("a", "rn", "fd00:1::"), ("b", "bn", "2001:db8:c:2::")):
            declared = document["networks"][network]
            declared["subnets"] = [declared["subnets"], f"{prefix}/64"]
            declared["gateway"] = [declared["gateway"], f"{prefix}1"]
            document["nodes"][node]["interfaces"]["eth0"]["ip"].append(f"{prefix}11/64")
        connect(document, FLOATING, set())
        view = stack.json("trace", "a", address, "--tcp", "23", code=0 if is_answered else 2)
        assert view["to"] == "b:eth0"
        assert view["delivered"] == is_answered


def test_the_way_through_a_physical_router_is_undecided(stack, connect) -> None:
    address = "198.51.101.9"
    document = two_tenants(on_wan(0, 11), on_wan(1, 12, floating={address: "b"}), DENY_SSH)
    connect(document, address, {20, 21, 23, 24})
    assert isolation(stack.json("verify", "two")) == "unproven"
    assert "→ b:eth0: undecided for icmp, other tcp ports through NAT" in stack.cli("verify", "two")
    assert stack.json("trace", "a", address, "--tcp", "23", code=1)["forth"]["verdict"] == "unknown"


def test_a_longer_route_diverts_the_packets_for_a_floating_ip(stack, connect) -> None:
    address = FLOATING
    red = on_wan(0, 11, {"to": "198.51.102.0/24", "via": "10.1.0.12"})
    connect(two_tenants(red, on_wan(0, 12, floating={address: "b"}), DENY_SSH), address, set())
    view = stack.json("verify", "two")
    assert not view["differences"]
    assert isolation(view) == "holds"
    assert "gw:eth0" in stack.json("trace", "a", address, "--tcp", "23", code=2)["sentence"]


def test_a_next_hop_is_reached_if_only_another_router_declares_its_mac_address(connect) -> None:
    blue = on_wan(0, 12)
    blue["routes"][0]["mac"] = NEXT_HOP_MAC
    connect(two_tenants(on_wan(0, 11), blue, DENY_SSH), CLIENTS[0], set(PORTS))


def test_the_reply_to_an_untracked_request_is_lost_at_a_stateful_rule(stack, connect) -> None:
    rules = [
        {"direction": "in", "action": "allow", "stateful": False},
        {"direction": "out", "action": "allow"},
    ]
    connect(
        two_tenants(on_wan(0, 11), on_wan(0, 12, floating={"198.51.100.9": "b"}), rules),
        "198.51.100.9",
        set(),
    )
    assert "invalid" in stack.json("trace", "a", "198.51.100.9", "--tcp", "23", code=2)["sentence"]
    assert stack.json("trace", "a", "198.51.100.9", "--udp", "23")["delivered"]
    assert not stack.json("verify", "two")["differences"]


def test_a_forward_is_verified_if_only_a_part_of_its_range_is_open(stack, connect) -> None:
    rules = [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": [22]}]
    blue = on_wan(0, 12, forwards=[{"port": "20-25", "to": "b"}])
    connect(two_tenants(on_wan(0, 11), blue, rules), "198.51.100.12", {22})
    paths = stack.json("verify", "two")["outside"]
    assert [(one["endpoint"], one["service"]) for one in paths if one["incoming"]] == [
        ("b:eth0", "tcp 20-25")
    ]
