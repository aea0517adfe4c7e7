"""Parallel links share the connections, carry a broadcast once, and take over from each other."""

import json
import re
import select
import subprocess
import sys

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.scenarios.equal_paths import SERVER, fabric, open_connections, send_datagrams
from tests.support.scenarios.fabrics import NAME, apply, devices, dropping, link_faults, ports_with_bfd
from tests.support.traffic import frames, many_flows
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

PAIR = ("left", "right")

MAX_LOST = 20
"""The two bridges change one after the other, so the link that comes or goes can lose a few packets."""


def parallel(kind, numbers=(1, 2), pairs=(PAIR,)):
    document = fabric(pairs)
    document["links"][2:] = [
        {"ends": list(ends), "kind": kind, "number": number} for ends in pairs for number in numbers
    ]
    return document


def start(stack, document, directory):
    file = apply(stack, document, directory)
    until_pinged("client", SERVER, "the server replies")
    return file


def shares(stack, send, numbers=(1, 2), ends=PAIR):
    """Return the part of the packets that the second bridge accepts from each of the links."""
    ports = [
        stack.vsctl("get", "interface", devices(*ends, number)[1], "ofport").strip() for number in numbers
    ]

    def counts():
        appctl(stack, "revalidator/purge")  # This adds the datapath's counters to those of the flows.
        flows = stack.ofctl("dump-flows", ends[1], "table=0")
        return [sum(map(int, re.findall(rf"n_packets=(\d+).*in_port={port},", flows))) for port in ports]

    before = counts()
    send()
    received = [now - earlier for now, earlier in zip(counts(), before, strict=True)]
    print(received)
    return [count / sum(received) for count in received]


def copies_of_a_broadcast():
    with frames.packet_socket("client", "eth0") as near, frames.packet_socket("server", "eth0") as far:
        mac = near.getsockname()[4].hex(":")
        frame = frames.ipv4(mac, frames.BROADCAST, "10.7.0.1", "10.7.0.255", 17, frames.udp(9, 9, b"once"))
        near.send(frame)
        frames.heard_until(far, frame)
        heard = [frame]
        while select.select([far], [], [], 0.3)[0] and len(heard) < 100:
            heard.append(far.recv(2000))
        return heard.count(frame)


@pytest.mark.both_datapaths
@pytest.mark.parametrize("kind", ["patch", "veth"])
def test_connections_are_shared_and_a_broadcast_crosses_once(stack, tmp_path, kind):
    start(stack, parallel(kind), tmp_path)
    assert max(shares(stack, lambda: send_datagrams(1000))) <= 0.6
    assert max(shares(stack, lambda: open_connections(1000))) <= 0.6
    assert copies_of_a_broadcast() == 1
    traced = stack.cli("trace", "client", "server")
    assert "through link left--right, link left--right#2" in traced
    assert "left, right (over left--right#2): delivered" in traced
    stack.cli("verify", NAME)
    stack.cli("status")


def test_parallel_links_in_a_row_are_all_used(stack, tmp_path):
    pairs = ("left", "middle"), ("middle", "right")
    start(stack, parallel("patch", pairs=pairs), tmp_path)
    for ends in pairs:
        assert max(shares(stack, lambda: send_datagrams(1000), ends=ends)) <= 0.6


@pytest.mark.both_datapaths
@pytest.mark.parametrize(("number", "name", "other"), [(1, "left--right", 2), (2, "left--right#2", 1)])
def test_a_silent_link_fails_over_to_the_other(stack, tmp_path, number, name, other):
    start(stack, parallel("veth"), tmp_path)
    with dropping(devices(*PAIR, number)):
        until(lambda: link_faults(stack) == {name: "degraded"}, "the link is reported")
        until(lambda: "shares" not in stack.call("trace", "client", "server").stdout, "the link is avoided")
        send_datagrams(100)
        assert copies_of_a_broadcast() == 1
        assert f"link {name} on host" in stack.cli("status", code=1)
        with dropping(devices(*PAIR, other)):
            until(lambda: list(link_faults(stack).values()) == ["down", "down"], "both are reported")
    until(lambda: not link_faults(stack), "the links have recovered")


@pytest.mark.parametrize("kind", ["patch", "veth"])
def test_one_link_is_held_until_it_is_gone(stack, tmp_path, kind):
    start(stack, parallel(kind), tmp_path)
    assert "numbers: 1, 2" in stack.call("link", "down", *PAIR, "--number", "3").stderr
    assert " right#2 " in stack.cli("link", "list")
    stack.cli("link", "down", *PAIR)
    send_datagrams(100)
    assert copies_of_a_broadcast() == 1
    assert "crosses link left--right#2 from" in stack.cli("trace", "client", "server")
    assert "no other path: net" in stack.call("link", "down", *PAIR, "--number", "2").stderr
    stack.cli("link", "up", *PAIR)
    assert "Link left--right#2 of" in stack.cli("link", "down", "right", "left", "--number", "2")
    assert shares(stack, lambda: send_datagrams(100)) == [1, 0]
    assert "vswitchctl link up left right --number 2" in stack.cli("status", code=1)
    stack.cli("verify", NAME)
    start(stack, parallel(kind, (1, 2, 3)), tmp_path)
    assert link_faults(stack) == {"left--right#2": "degraded"}
    start(stack, parallel(kind, (1, 3)), tmp_path)
    start(stack, parallel(kind), tmp_path)
    assert link_faults(stack) == {}


def test_a_dearer_link_is_a_standby(stack, tmp_path):
    document = parallel("patch")
    document["links"][2]["cost"] = 5
    start(stack, document, tmp_path)
    assert shares(stack, lambda: send_datagrams(100)) == [0, 1]
    stack.cli("link", "down", *PAIR, "--number", "2")
    assert shares(stack, lambda: send_datagrams(100)) == [1, 0]


@pytest.mark.parametrize("change", ["hold", "remove"])
def test_a_silent_learned_address_moves_to_the_other_link(stack, tmp_path, change):
    document = parallel("patch")
    document["nodes"]["client"]["interfaces"]["eth0"]["port_security"] = False
    start(stack, document, tmp_path)
    silent = "02:00:00:00:00:77"
    with frames.packet_socket("client", "eth0") as near, frames.packet_socket("server", "eth0") as far:
        hello = frames.ethernet(silent, frames.BROADCAST, 0x88B5, b"hello")
        near.send(hello)
        frames.heard_until(far, hello)
        until(lambda: silent in stack.ofctl("dump-flows", "right"), "the address is learned")
        if change == "hold":
            stack.cli("link", "down", *PAIR)
        else:
            del document["links"][2]
            start(stack, document, tmp_path)
        reply = frames.ipv4(far.getsockname()[4].hex(":"), silent, SERVER, "10.7.0.77", 17, frames.udp(9, 9))
        far.send(reply)
        frames.heard_until(near, reply)


@pytest.mark.parametrize("kind", ["patch", "veth"])
@pytest.mark.parametrize(("kept", "other"), [(1, 2), (2, 1)])
@pytest.mark.alone
def test_adding_and_removing_a_link_keeps_the_other(stack, tmp_path, kind, kept, other):
    file = start(stack, parallel(kind, (kept,)), tmp_path)

    def identities():
        return [stack.vsctl("get", "interface", name, "_uuid", "ofport") for name in devices(*PAIR, kept)]

    def traffic(namespace, *arguments):
        command = ["ip", "netns", "exec", namespace, sys.executable, many_flows.__file__, *arguments, "60"]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert process.stdout is not None and process.stdout.readline() == "ready\n"
        return process

    before = identities()
    with traffic("server", "serve") as server:
        for numbers in ((kept, other), (kept,)):
            with traffic("client", "send", SERVER) as client:
                apply(stack, parallel(kind, numbers), tmp_path)
                sent, lost = map(int, client.communicate()[0].split())
            assert lost <= min(MAX_LOST, sent // 2)
            assert len(ports_with_bfd(stack)) == (4 if kind == "veth" and other in numbers else 0)
        server.communicate()
    assert identities() == before
    send_datagrams(100)
    assert json.loads(stack.cli("plan", str(file), "--json"))["changes"] == []
