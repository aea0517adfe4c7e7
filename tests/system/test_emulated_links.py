"""A link with a rate alone works on any kernel. tests/kernel has the tests that need netem."""

import json
import socket
import time

import pytest

from tests.support.commands import inside, run
from tests.support.scenarios.emulation import (
    bfd_flaps,
    connected,
    dropped_frames,
    emulate_endpoint,
    emulated,
    overloading,
    round_trips,
    transfer_rate,
)
from tests.support.scenarios.fabrics import NAME, apply, devices, fabric, link, link_faults
from tests.support.waiting import until
from vswitchctl.drivers.netlink.message import mac_bytes
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.document.derived_macs import health_check_mac
from vswitchctl.runtime.time_scale import scaled

FAR = "10.1.0.2"


def qdiscs(device, *namespace):
    return json.loads(run("tc", *namespace, "-j", "qdisc", "show", "dev", device))


def spared_frames():
    (root,) = json.loads(run("tc", "-n", "at-a", "-j", "qdisc", "show", "dev", "eth0", "root"))
    return root["options"]["direct_packets_stat"]


def reply_to_health_check(network):
    to_prober = mac_bytes(health_check_mac(NAME, network))[:5] + b"\3"
    return to_prober + bytes.fromhex("020000000002 0800 4500 0000 0000 0000 4006")


def rate_of(device, *namespace):
    """Return the rate that tc(8) shows in bit/s, or None."""
    rates = [qdisc["options"]["rate"] for qdisc in qdiscs(device, *namespace) if qdisc["kind"] == "tbf"]
    return 8 * rates[0] if rates else None


@pytest.mark.alone
@pytest.mark.both_datapaths
def test_a_connection_follows_the_rate_through_every_change(stack, tmp_path):
    document = fabric([{"ends": ["a", "b"]}], "ab")
    apply(stack, document, tmp_path)
    with connected("at-a", "at-b", FAR) as (client, server):
        for megabits, ends in ((2, (client, server)), (6, (server, client))):
            document["links"] = [emulated("a", "b", rate=f"{megabits}mbit")]
            apply(stack, document, tmp_path)
            rate = megabits * 10**6
            assert stack.json("trace", "at-a", "at-b")["round_trip"]["min_rate"] == rate
            assert transfer_rate(*ends, size=3 * rate // 8) == pytest.approx(rate, rel=0.1)
        document["links"] = [link("a", "b")]
        apply(stack, document, tmp_path)
        assert [rate_of(device) for device in devices("a", "b")] == [None, None]
        assert transfer_rate(client, server, size=10**6) > 0
    assert "narrowest" not in stack.cli("trace", "at-a", "at-b")


def test_the_daemon_repairs_both_ends_and_leaves_other_links_alone(stack, tmp_path):
    document = fabric([emulated("a", "b", rate="5mbit")], "ab")
    emulate_endpoint(document, "at-a", rate="3mbit")
    apply(stack, document, tmp_path)
    inside("tc", "qdisc", "add", "dev", "eth0", "root", "htb", namespace="at-b")
    port = devices("a", "b")[0]
    edits = (
        "qdisc del dev {} root",
        "qdisc replace dev {} root pfifo",
        "qdisc change dev {} parent 7600:1 handle 7601: tbf rate 1gbit burst 1m limit 5",
        "qdisc del dev {} parent 7601:1",
        "filter del dev {} parent 7600:",
        "class change dev {} classid 7600:1 htb rate 50kbit",
    )
    for edit in edits:
        for device, namespace in ((port, ()), ("eth0", ("-n", "at-a"))):

            def read(device=device, namespace=namespace):
                filters = run("tc", *namespace, "filter", "show", "dev", device, "parent", "7600:")
                return (
                    sorted(qdisc["kind"] for qdisc in qdiscs(device, *namespace)),
                    filters,
                    "50Kbit" in run("tc", *namespace, "class", "show", "dev", device),
                    rate_of(device, *namespace),
                )

            before = read()
            run("tc", *namespace, *edit.format(device).split())
            until(lambda before=before, read=read: read() == before, f"the daemon has undone: {edit}")
    assert (rate_of(port), rate_of("eth0", "-n", "at-a")) == (5 * 10**6, 3 * 10**6)
    assert [qdisc["kind"] for qdisc in qdiscs("eth0", "-n", "at-b")] == ["htb"]
    until(lambda: stack.in_sync(NAME), "the topology is in sync")


@pytest.mark.alone
@pytest.mark.both_datapaths
def test_a_full_queue_neither_fails_its_link_nor_hinders_another(stack, tmp_path):
    links = [emulated("a", "b", rate="1mbit", queue=200), link("a", "c"), link("c", "b")]
    apply(stack, fabric(links, "abc"), tmp_path)
    flaps = bfd_flaps(stack)
    with overloading("at-a", FAR, rate=3 * 10**6):
        until(lambda: any(map(dropped_frames, devices("a", "b"))), "the queue is full")
        assert len(round_trips("at-a", "10.1.0.3", count=20, interval=0.05)) == 20
        time.sleep(scaled(2))  # BFD needs 0.6 seconds to give up.
    assert bfd_flaps(stack) == flaps
    assert link_faults(stack) == {}


def test_only_probes_bypass_the_emulation(stack, tmp_path):
    """The gateway that checks a target has the address of `at-a`, which belongs to another tenant."""
    document = fabric([emulated("a", "b", rate="2mbit")], "ab")
    document["tenants"] = {"red": {}, "blue": {}}
    document["networks"]["web"]["tenant"] = "red"
    for name in ("at-a", "at-b"):
        document["nodes"][name]["tenant"] = "red"
    document["networks"]["blue"] = {"tenant": "blue", "subnets": ["10.1.0.0/24"], "gateway": ["10.1.0.1"]}
    document["networks"]["wan"] = {"tenant": "blue", "subnets": ["192.0.2.0/24"], "gateway": ["192.0.2.2"]}
    for name, network, address in (("isp", "wan", "192.0.2.1/24"), ("target", "blue", "10.1.0.9/24")):
        interfaces = {"eth0": {"network": network, "ip": [address]}}
        document["nodes"][name] = {
            "kind": "namespace",
            "tenant": "blue",
            "bridge": "a",
            "interfaces": interfaces,
        }
    forward = {"port": 80, "to": "target:eth0", "check": "tcp"}
    router = {
        "tenant": "blue",
        "networks": ["blue"],
        "outside": "wan",
        "nat": "192.0.2.9",
        "forwards": [forward],
    }
    document["routers"] = {"edge": {**router, "routes": [{"to": "0.0.0.0/0", "via": "192.0.2.1"}]}}
    emulate_endpoint(document, "at-a", rate="9mbit")
    apply(stack, document, tmp_path)

    with connected("at-a", "at-b", FAR) as (client, server):
        before = spared_frames()
        for _ in range(50):
            client.sendall(b"short")
            assert server.recv(5) == b"short"
        assert spared_frames() - before < 10
    with run_in_namespace("at-a", lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as raw:
        arp = bytes.fromhex("020000000001 020000000002 0806")
        # The reply to an HTTP check can fill a frame.
        reply = reply_to_health_check("blue")
        for header, length, is_spared in ((arp, 128, True), (arp, 129, False), (reply, 1400, True)):
            before = spared_frames()
            for _ in range(50):
                raw.sendto(header.ljust(length, b"\0"), ("eth0", 0))
            assert (spared_frames() - before >= 50) == is_spared


def test_more_health_checks_are_spared_than_one_filter_can_match(stack, tmp_path):
    document = fabric([link("a", "b")], "ab")
    emulate_endpoint(document, "at-a", rate="9mbit")
    names = [f"n{number}" for number in range(210)]
    for number, name in enumerate(names):
        document["networks"][name] = {"subnets": [f"10.2.{number}.0/24"], "gateway": [f"10.2.{number}.1"]}
    document["networks"]["web"]["gateway"] = ["10.1.0.254"]
    document["networks"]["wan"] = {"subnets": ["192.0.2.0/24"], "gateway": ["192.0.2.2"]}
    outside = {"network": "wan", "ip": ["192.0.2.1/24"]}
    document["nodes"]["isp"] = {"kind": "namespace", "bridge": "a", "interfaces": {"eth0": outside}}
    router = {
        "outside": "wan",
        "nat": "192.0.2.9",
        "routes": [{"to": "0.0.0.0/0", "via": "192.0.2.1"}],
        "forwards": [{"port": 80, "to": "at-b:eth0", "check": "tcp"}],
    }
    copies = 10  # The namespace sends a few probes of its own.
    for count in (210, 20):
        document["routers"] = {"edge": {**router, "networks": ["web", *names[:count]]}}
        for name in names[count:]:
            del document["networks"][name]
        apply(stack, document, tmp_path)
        before = spared_frames()
        with run_in_namespace("at-a", lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as raw:
            for name in copies * names:
                raw.sendto(reply_to_health_check(name).ljust(60, b"\0"), ("eth0", 0))
        assert (spared_frames() - before) // copies == count


def test_trace_covers_all_equal_paths_and_linux_bridges(stack, tmp_path):
    links = [
        emulated("a", "x", rate="2mbit"),
        emulated("a", "y", rate="9mbit"),
        link("x", "b", "patch"),
        link("y", "b", "patch"),
    ]
    document = fabric(links, "ab")
    document["nodes"]["lan"] = {"kind": "linux-bridge", "network": "web"}
    document["links"].append(emulated("lan", "b", rate="7mbit"))
    for number, name in enumerate(("near", "slow"), 3):
        interface = {"network": "web", "ip": [f"10.1.0.{number}/24"]}
        document["nodes"][name] = {"kind": "namespace", "bridge": "lan", "interfaces": {"eth0": interface}}
    emulate_endpoint(document, "slow", rate="1mbit")
    apply(stack, document, tmp_path)
    expected = {
        ("at-a", "at-b"): "2mbit to 9mbit",
        ("at-a", "near"): "2mbit",  # Traffic reaches a Linux bridge only over the spanning tree.
        ("near", "at-b"): "7mbit",
        ("at-b", "slow"): "1mbit",
        ("slow", "at-a"): "1mbit",
        ("near", "slow"): "1mbit",
    }
    for pair, rate in expected.items():
        printed = stack.cli("trace", *pair)
        assert f"rate           {rate} at the narrowest link\n" in printed, pair
        assert "round trip" not in printed
