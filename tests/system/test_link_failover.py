"""Traffic avoids a link between bridges that has failed or is held down, and every report says so."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.scenarios.fabrics import (
    NAME,
    apply,
    bfd_down_frame,
    devices,
    dropping,
    fabric,
    holding,
    leaf_spine,
    link,
    link_faults,
    ports_with_bfd,
    wait_for_bfd,
)
from tests.support.traffic import frames
from tests.support.traffic.pings import pings, until_addressed, until_pinged
from tests.support.traffic.stream import End, streaming
from tests.support.traffic.tcp_path import PORT, tcp_path
from tests.support.waiting import until
from vswitchctl.model.state.link_failover import BFD_MAC

LEAVES = ("l1", "l2")
FAR = "10.1.0.2"


def is_cut():
    return " 0 received" in inside("ping", "-c1", "-W1", FAR, namespace="at-l1", check=False)


@pytest.fixture
def has_event(stack):
    """Return a function that looks for an event of this test."""
    last_number = max((event["number"] for event in stack.get("/events:latest")), default=0)

    def is_recorded(kind, message):
        events = [event for event in stack.get("/events:latest") if event["number"] > last_number]
        return any((event["kind"], event["message"]) == (kind, message) for event in events)

    return is_recorded


@pytest.mark.ci
def test_traffic_avoids_a_held_link(stack, tmp_path):
    apply(stack, fabric(leaf_spine("patch"), LEAVES), tmp_path)
    assert "is held down" in stack.cli("link", "down", "s1", "l1")
    assert pings("at-l1", FAR)
    assert link_faults(stack) == {"l1--s1": "degraded"}
    assert "no longer held" in stack.cli("link", "up", "l1", "s1")
    assert link_faults(stack) == {}


@pytest.mark.both_datapaths
@pytest.mark.parametrize("fault", ["silent", "one-way", "held"])
def test_a_connection_through_an_acl_survives(stack, tmp_path, fault):
    document = fabric(leaf_spine("veth"), LEAVES)
    document["acls"] = {
        "server": [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": PORT}],
        "client": [{"direction": "out", "action": "allow", "protocol": "tcp", "ports": PORT}],
    }
    document["nodes"]["at-l1"]["interfaces"]["eth0"]["acls"] = ["client"]
    document["nodes"]["at-l2"]["interfaces"]["eth0"]["acls"] = ["server"]
    apply(stack, document, tmp_path)
    failures = {
        "silent": dropping(devices("l1", "s1")),
        "one-way": dropping(devices("l1", "s1")[:1]),
        "held": holding(stack, "l1", "s1"),
    }
    with tcp_path(Path("/run/netns/at-l1"), Path("/run/netns/at-l2"), FAR) as path:
        ((client, server),) = path.connections(1)

        def converse():
            server.sendall(b"?")  # Only the state of the connection lets the server's packet pass.
            assert client.recv(1) == b"?"
            client.sendall(b"!")
            assert server.recv(1) == b"!"

        with client, server:
            with failures[fault]:
                converse()
                until(lambda: link_faults(stack) == {"l1--s1": "degraded"}, "the link is reported")
            until(lambda: not link_faults(stack), "the link has recovered")
            converse()


@pytest.mark.both_datapaths
def test_ten_flaps_lose_only_what_the_first_three_lose(stack, tmp_path):
    apply(stack, fabric(leaf_spine("veth"), LEAVES), tmp_path)
    until_addressed("at-l1", "at-l2")

    def reasons():
        return " ".join(fault["reason"] for fault in stack.get("/health?kind=link&faults=true"))

    def flap():
        with dropping(devices("l1", "s1")):
            until(lambda: "is down" in reasons(), "the failure is seen")
        until(lambda: "is down" not in reasons(), "the recovery is seen")
        wait_for_bfd(stack)

    ends = End("at-l1", "10.1.0.1", "fd00:1::1"), End("at-l2", FAR, "fd00:1::2")
    with streaming(*ends) as first_three:
        for _ in range(3):
            assert not reasons()
            flap()
    with streaming(*ends) as other_seven:
        for _ in range(7):
            flap()
    assert first_three.lost > first_three.overflows, first_three
    assert other_seven.lost <= other_seven.overflows, other_seven
    status = " ".join(stack.cli("status", code=1).split())
    assert "is flapping, and has failed 10 times. It works now, but stays out of use for another" in status
    assert "s2" in stack.cli("trace", "at-l1", "at-l2")

    with dropping(devices("l2", "s2")):
        until(lambda: "no other path was left" in reasons(), "the flapping link is needed")
        until_pinged("at-l1", FAR, "the last path carries the traffic")
    until(lambda: "stays out of use" in reasons(), "the link waits again")
    stack.cli("link", "up", "l1", "s1")
    assert not reasons()
    until(lambda: "s2" not in stack.cli("trace", "at-l1", "at-l2"), "the traffic has returned")


def test_only_redundant_veth_links_have_bfd(stack, tmp_path):
    ring = [link("l1", "l2"), link("l1", "s1"), link("l2", "s1", "patch")]
    apply(stack, fabric([*ring, link("l2", "stub")], LEAVES), tmp_path)
    assert ports_with_bfd(stack) == {*devices("l1", "l2"), *devices("l1", "s1")}
    apply(stack, fabric(ring[:2], LEAVES), tmp_path)
    assert ports_with_bfd(stack) == set()


def test_a_link_carries_traffic_while_its_bfd_starts(stack, tmp_path):
    chain = [link("l1", "l2"), link("l1", "s1"), link("l2", "s2")]
    apply(stack, fabric(chain, LEAVES), tmp_path)
    until_addressed("at-l1", "at-l2")
    ends = End("at-l1", "10.1.0.1", "fd00:1::1"), End("at-l2", FAR, "fd00:1::2")
    with streaming(*ends) as result:
        apply(stack, fabric([*chain, link("s1", "s2")], LEAVES), tmp_path)
    assert result.lost <= result.overflows, result
    assert set(devices("l1", "l2")) <= ports_with_bfd(stack)


def test_no_broadcast_loops_while_the_tree_changes(stack, tmp_path):
    ring = [link("l1", "l2"), link("l1", "s1"), link("l2", "s2"), link("s1", "s2", cost=2)]
    apply(stack, fabric(ring, (*LEAVES, "s1", "s2")), tmp_path)

    def change_the_tree():
        for _ in range(10):
            with holding(stack, "l1", "l2"):
                pass

    with frames.packet_socket("at-l1", "eth0") as near, frames.packet_socket("at-l2", "eth0") as far:
        own_mac = near.getsockname()[4].hex(":")

        def broadcast(text):
            return frames.ipv4(
                own_mac, frames.BROADCAST, "10.1.0.1", "10.1.0.255", 17, frames.udp(9, 9, text)
            )

        with ThreadPoolExecutor(1) as thread:
            changes = thread.submit(change_the_tree)
            while not changes.done():
                near.send(broadcast(b"number %d" % time.monotonic_ns()))
                time.sleep(0.002)
            changes.result()
        near.send(broadcast(b"last"))
        heard = []
        while b"last" not in (frame := far.recv(2000)):
            if b"number" in frame:
                heard.append(frame)
    assert len(heard) == len(set(heard)) > 0


def test_a_silent_link_is_reported_and_traced_truthfully(stack, tmp_path, has_event):
    apply(stack, fabric(leaf_spine("veth"), LEAVES), tmp_path)
    with dropping(devices("l1", "s1")):
        until(lambda: has_event("link.down", "link l1--s1 has failed"), "the event is recorded")
        assert [view["kind"] for view in stack.get("/health?kind=link")] == ["link"]
        assert stack.get("/health?kind=tunnel") == []
        assert "s2" in stack.cli("trace", "at-l1", "at-l2")
        stack.cli("verify", NAME)
        with dropping(devices("l2", "s2")):
            until(lambda: link_faults(stack) == {"l1--s1": "down", "l2--s2": "down"}, "both are reported")
            assert is_cut()
            assert "BFD packets get no reply" in stack.cli("trace", "at-l1", "at-l2", code=2)
            assert "BFD packets get no reply" in stack.cli("verify", NAME, code=1)
    until(lambda: has_event("link.up", "link l1--s1 is up again"), "the recovery is recorded")


@pytest.mark.parametrize("kind", ["patch", "veth"])
def test_holding_the_last_path_needs_consent_and_cuts_traffic(stack, tmp_path, kind):
    apply(stack, fabric(leaf_spine(kind), LEAVES), tmp_path)
    stack.cli("link", "down", "l1", "s1")
    refused = stack.call("link", "down", "l2", "s2")
    assert refused.returncode == 1 and "no other path: web" in refused.stderr
    with stack.http() as http:
        assert http.put(f"/links/{NAME}/l2/s2/hold").status_code == 409
    assert pings("at-l1", FAR)
    stack.cli("link", "down", "l2", "s2", "--yes")
    assert is_cut()
    assert link_faults(stack) == {"l1--s1": "down", "l2--s2": "down"}
    assert "is held down for a rehearsal" in stack.cli("trace", "at-l1", "at-l2", code=2)
    verified = stack.json("verify", NAME, code=1)
    assert verified["differences"] == []
    assert all("is held down" in blocked["fault"]["reason"] for blocked in verified["blocked"])
    assert verified["blocked"]


def test_the_plan_warns_before_the_detour_of_a_held_link_is_removed(stack, tmp_path):
    apply(stack, fabric(leaf_spine("patch"), LEAVES), tmp_path)
    stack.cli("link", "down", "l1", "s1")
    file = tmp_path / "one-spine.json"
    file.write_text(json.dumps(fabric(leaf_spine("patch")[:2], LEAVES)))
    codes = [warning["code"] for warning in stack.json("plan", str(file), code=2)["warning_details"]]
    assert codes == ["no-working-path", "redundancy-removed"]
    assert "add --accept no-working-path" in stack.call("apply", str(file), "--yes").stderr
    assert pings("at-l1", FAR)
    applied = stack.call("apply", str(file), "--yes", "--accept", "no-working-path")
    assert "the change cuts traffic" in applied.stdout + applied.stderr
    assert is_cut()


def test_a_hold_lasts_until_its_link_is_gone(stack, tmp_path):
    document = fabric(leaf_spine("patch"), LEAVES)
    file = apply(stack, document, tmp_path)
    stack.cli("link", "down", "l1", "s1")
    stack.kill_daemon()
    stack.cli("up")
    stack.cli("plan", str(file))
    apply(stack, document | {"description": "changed"}, tmp_path)
    assert "vswitchctl link up l1 s1" in stack.cli("status", code=1)
    apply(stack, fabric(leaf_spine("patch")[1:], LEAVES), tmp_path)
    assert "no link or tunnel joins" in stack.call("link", "down", "l1", "s1").stderr
    apply(stack, document, tmp_path)
    assert link_faults(stack) == {}
    stack.cli("link", "down", "l1", "s1")
    stack.cli("destroy", NAME, "--yes")
    apply(stack, document, tmp_path)
    assert link_faults(stack) == {}


@pytest.mark.parametrize("setting", ["no-forward", "no-receive"])
def test_a_blocked_patch_port_is_repaired(stack, tmp_path, has_event, setting):
    apply(stack, fabric([link("l1", "l2", "patch")], LEAVES), tmp_path)
    port, peer = devices("l1", "l2")
    stack.ofctl("mod-port", "l1", port, setting)
    message = f"links/l1--l2 no longer matches the topology: port l1:{port}: blocked with {setting}"
    until(lambda: has_event("drift.found", message), "the drift is found")
    assert pings("at-l1", FAR)
    stack.kill_daemon()
    stack.ofctl("mod-port", "l1", port, setting)
    assert is_cut()
    stack.cli("up")
    until_pinged("at-l1", FAR, "the restarted daemon has unblocked the port")
    stack.vsctl("del-port", peer)
    until_pinged("at-l1", FAR, "the peer is back")


def test_a_silent_learned_address_stays_reachable(stack, tmp_path):
    """The ring makes s2 learn the address towards s1, which is a dead end once l1--s1 is down."""
    ring = [link("l1", "s1"), link("s1", "s2"), link("s2", "l2"), link("l2", "l1", cost=9)]
    document = fabric(ring, ("l1", "s2", "s1"))
    document["nodes"]["at-l1"]["interfaces"]["eth0"]["port_security"] = False
    apply(stack, document, tmp_path)
    silent = "02:00:00:00:00:77"
    with frames.packet_socket("at-l1", "eth0") as near, frames.packet_socket("at-s2", "eth0") as far:
        hello = frames.ethernet(silent, frames.BROADCAST, 0x88B5, b"hello")
        near.send(hello)
        frames.heard_until(far, hello)
        until(lambda: silent in stack.ofctl("dump-flows", "s2"), "the address is learned")
        with holding(stack, "l1", "s1"):
            reply = frames.ipv4(far.getsockname()[4].hex(":"), silent, FAR, "10.1.0.77", 17, frames.udp(9, 9))
            far.send(reply)
            frames.heard_until(near, reply)


@pytest.mark.both_datapaths
def test_endpoints_neither_see_nor_forge_bfd(stack, tmp_path):
    document = fabric(leaf_spine("veth"), LEAVES)
    document["nodes"]["at-l1"]["interfaces"]["eth0"]["port_security"] = False
    apply(stack, document, tmp_path)

    def flap_counts():
        return [
            stack.vsctl("get", "interface", name, "bfd_status:flap_count") for name in devices("l1", "s1")
        ]

    before = flap_counts()
    with frames.packet_socket("at-l1", "eth0") as near, frames.packet_socket("at-l2", "eth0") as far:
        own_mac = near.getsockname()[4].hex(":")
        near.send(bfd_down_frame(own_mac, BFD_MAC))
        # An endpoint's own BFD packet crosses the links like any other packet.
        own_session = bfd_down_frame(own_mac, far.getsockname()[4].hex(":"))
        with frames.packet_socket(None, devices("l1", "s1")[0]) as wire:
            real_frames = 0
            while real_frames < 6:
                real_frames += wire.recv(2000).startswith(frames.octets(BFD_MAC))
        near.send(own_session)
        heard = frames.heard_until(far, own_session)
    assert not [frame for frame in heard if frame.startswith(frames.octets(BFD_MAC))]
    wait_for_bfd(stack)
    assert flap_counts() == before
