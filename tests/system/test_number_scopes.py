"""Two holders of the same number share no state, whether they have it at once or one after the other."""

import socket
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.daemon.offline_changes import daemon_stopped, renumber_zone
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, pings, zones_of
from tests.support.traffic.frames import ethernet, packet_socket, socket_in
from tests.support.waiting import until

TOPOLOGY = """
name: {tenant}
tenants: [{tenant}]
networks: {{lan: {{tenant: {tenant}, subnets: 10.1.0.0/24}}}}
qos: {{slow: {{max_rate: {{out: 8mbit}}}}}}
acls: {{client: [{{direction: in, action: deny}}, {{direction: out, action: allow}}]}}
nodes:
  br-{tenant}: {{kind: bridge}}
  {tenant}1:
    {{kind: namespace, tenant: {tenant}, bridge: br-{tenant},
     interfaces: {{eth0: {{network: lan, ip: 10.1.0.11/24, acls: client, qos: slow}}}}}}
  {tenant}2:
    {{kind: namespace, tenant: {tenant}, bridge: br-{tenant},
     interfaces: {{eth0: {{network: lan, ip: 10.1.0.12/24}}}}}}
"""


def apply(stack: Stack, directory: Path, text: str) -> None:
    (directory / "topology.yaml").write_text(text)
    stack.apply(directory / "topology.yaml")


def test_two_topologies_on_one_datapath_do_not_share_a_meter(stack: Stack, tmp_path: Path) -> None:
    def meter(tenant: str) -> dict[str, Any]:
        (view,) = (view for view in stack.get("/meters") if view["entity"] == f"interfaces/{tenant}1:eth0")
        return view

    for tenant in ("red", "blue"):
        apply(stack, tmp_path, TOPOLOGY.format(tenant=tenant))
    with socket_in("red1", socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for _ in range(100):
            sender.sendto(b"red", ("10.1.0.12", 9))
    until(lambda: meter("red")["packets"] >= 100, "the meter of red has counted the packets")
    assert meter("blue")["id"] == meter("red")["id"]
    assert meter("blue")["packets"] < 100


def test_a_port_does_not_inherit_the_refused_addresses_of_a_deleted_one(stack: Stack, tmp_path: Path) -> None:
    text, forged = TOPOLOGY.format(tenant="red"), "02:00:00:00:00:99"
    apply(stack, tmp_path, text)
    with packet_socket("red2", "eth0") as sender:
        sender.send(ethernet(forged, "ff:ff:ff:ff:ff:ff", 0x88B5, bytes(46)))
    until(lambda: forged in stack.ofctl("dump-flows", "br-red"), "the address is recorded")
    for _ in range(2):  # The switch learns again when it collects the counters of the datapath.
        appctl(stack, "revalidator/wait")
    apply(stack, tmp_path, text.partition("  red2:")[0])
    apply(stack, tmp_path, text)
    assert forged not in stack.ofctl("dump-flows", "br-red")


@pytest.mark.ci
def test_the_second_holder_of_a_zone_is_blocked_and_reported(stack: Stack, tmp_path: Path) -> None:
    zones = {}
    for tenant in ("red", "blue"):
        apply(stack, tmp_path, TOPOLOGY.format(tenant=tenant))
        (zones[tenant],) = zones_of(stack, f"br-{tenant}").values()
    with daemon_stopped(stack):
        renumber_zone(stack, "Interface", zones["red"], zones["blue"])
    until(lambda: stack.in_sync("blue"), "the first holder of the zone is in sync")

    (red,) = (view for view in stack.get("/topologies") if view["name"] == "red")
    assert red["status"] == "failed"
    status = " ".join(stack.call("status").stdout.split())
    assert "interface red1:eth0 is blocked, because another interface or router on this host" in status
    assert "apply the topology's file again" in status
    assert "blue" not in red["reason"]

    assert pings("blue1", "10.1.0.12")
    assert not pings("red1", "10.1.0.12", SILENCE)
    assert {view["interface"] for view in stack.get("/connections")} == {"blue1:eth0"}
    for ends in (("red1", "red2"), ("red2", "red1")):
        trace = " ".join(stack.call("trace", *ends).stdout.split())
        assert "interface red1:eth0 is blocked, because its conntrack zone" in trace
        assert "allow only IP and ARP" not in trace
