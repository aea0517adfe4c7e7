"""What the switch answers by itself: ovs-vswitchd changes such packets for the kernel's datapath."""

import json
import re
import subprocess
from collections.abc import Iterator
from ipaddress import ip_address, ip_network

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import until_pinged

TOPOLOGY = {
    "name": "answers",
    "tenants": {"red": {}},
    "networks": {
        "lan": {
            "tenant": "red",
            "subnets": ["10.1.0.0/24", "fd00:1::/64"],
            "gateway": ["10.1.0.1", "fd00:1::1"],
        }
    },
    "routers": {"r1": {"tenant": "red", "networks": ["lan"]}},
    "nodes": {
        "br-a": {"kind": "bridge"},
        **{
            name: {
                "kind": "namespace",
                "tenant": "red",
                "interfaces": {
                    "eth0": {"network": "lan", "ip": [f"10.1.0.{n}/24", f"fd00:1::{n}/64"], **acls}
                },
            }
            for name, n, acls in (("closed", 11, {"acls": "closed"}), ("other", 12, {}))
        },
    },
    "acls": {"closed": [{"direction": "in", "action": "deny"}]},
    "links": [{"ends": ["closed:eth0", "br-a"]}, {"ends": ["other:eth0", "br-a"]}],
}
"""Nobody may open a connection to `closed`, and answers reach it."""


def pings(namespace: str, address: str) -> bool:
    said = run("ip", "netns", "exec", namespace, "ping", "-c", "2", "-W", "5", address, check=False)
    return " 0% packet loss" in said


@pytest.fixture(scope="module")
def applied(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("answers") / "answers.json"
    file.write_text(json.dumps(TOPOLOGY))
    shared.apply(file)
    yield shared
    shared.cli("destroy", "answers", "--yes")


def test_neighbours_and_gateways_are_found_and_gateways_answer_pings(applied: Stack) -> None:
    until_pinged("closed", "fd00:1::1", "the IPv6 gateway answers one with ACLs")
    assert pings("closed", "10.1.0.1") and pings("other", "fd00:1::1")
    assert pings("closed", "fd00:1::12") and not pings("other", "10.1.0.11")
    found = run("ip", "-n", "closed", "-6", "neigh", "show", "fd00:1::1")
    assert "lladdr" in found and " router " in found, "the flag R, RFC 4861 section 4.4"
    assert " router " not in run("ip", "-n", "closed", "-6", "neigh", "show", "fd00:1::12")


@pytest.mark.parametrize(
    ("lie", "field", "to"),
    [("10.1.0.66/32", "nw_src", "10.1.0.12"), ("fd00:1::66/128", "ipv6_src", "fd00:1::12")],
)
def test_dropped_packets_are_shown_and_by_no_address_that_nothing_used(
    applied: Stack, lie: str, field: str, to: str
) -> None:
    """From `closed`, which knows the MAC of the other by now, and was not given this address."""
    until_pinged("closed", to, "the neighbour is known")
    run("ip", "-n", "closed", "address", "add", lie, "dev", "eth0", *(["nodad"] if ":" in lie else []))
    address = lie.partition("/")[0]
    argv = ["ip", "netns", "exec", "closed", "ping", "-n", "-i", "0.5", "-I", address, to]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as sending:
        try:
            look = ("--live", "--packet", f"{field}={address}", "--count", "1", "--timeout", "600", "--json")
            done = applied.call("trace", *look)
        finally:
            sending.kill()
    found = json.loads(done.stdout)
    assert found["table"] == "source_address", found
    (source,) = re.findall(rf"{field}=([^,]+)", found["packet"])
    assert ip_address(address) in ip_network(source), "with a mask where the kernel tells a part alone"
