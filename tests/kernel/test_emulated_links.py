"""Real packets have the delay, the rate and the loss that `trace` predicts. These tests need netem."""

import copy
import json
import math
import random
import socket
import time

import networkx as nx
import pytest

from tests.support.commands import run
from tests.support.scenarios.emulation import (
    bfd_flaps,
    connected,
    count_arrivals,
    dropped_frames,
    emulate_endpoint,
    emulated,
    overloading,
    round_trip,
    round_trips,
    transfer_rate,
)
from tests.support.scenarios.fabrics import NAME, apply, devices, fabric, link, link_faults
from tests.support.traffic.pings import until_pinged
from tests.support.traffic.tcp_path import PORT
from tests.support.waiting import until
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.runtime.time_scale import scaled

FAR = "10.1.0.2"
DATAPATHS = ("system", "netdev")


def on_datapath(document, datapath):
    for node in document["nodes"].values():
        if node["kind"] == "bridge":
            node["datapath"] = datapath
    return document


def random_fabric(seed, datapath):
    """Return a connected graph of six bridges, of which three have a namespace.

    The delays must be long beside the control's round trip, which is up to 8 ms on the userspace datapath in
    User Mode Linux. More than half of that time passes during the emulated delays, instead of adding to them.
    """
    choose = random.Random(seed)
    graph = nx.connected_watts_strogatz_graph(6, choose.choice((2, 4)), 0.5, seed=seed)
    links = [
        emulated(
            f"s{a}",
            f"s{b}",
            cost=choose.randint(1, 3),
            rate=f"{choose.randint(2, 10)}mbit",
            delay=f"{2 * choose.randint(5, 15)}ms",
        )
        for a, b in graph.edges
    ]
    bridges = [f"s{number}" for number in choose.sample(range(6), 3)]
    document = fabric(links, bridges)
    emulate_endpoint(document, f"at-{bridges[0]}", rate=f"{choose.randint(2, 10)}mbit", delay="3ms")
    return on_datapath(document, datapath), [f"at-{bridge}" for bridge in bridges]


def without_emulation(document):
    control = copy.deepcopy(document)
    control["links"] = [link(*entry["ends"], cost=entry["cost"]) for entry in document["links"]]
    return control


@pytest.mark.alone
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("datapath_type", DATAPATHS)
def test_delay_and_rate_are_as_predicted_on_random_graphs(stack, tmp_path, request, datapath_type):
    for seed in range(5 if request.config.getoption("--soak") else 1):
        document, names = random_fabric(10 * seed + DATAPATHS.index(datapath_type), datapath_type)
        pairs = [(names[index - 1], name, f"10.1.0.{index + 1}") for index, name in enumerate(names)]
        apply(stack, without_emulation(document), tmp_path)
        controls = [round_trip(source, address) for source, _, address in pairs]
        apply(stack, document, tmp_path)
        for (source, target, address), control in zip(pairs, controls, strict=True):
            predicted = stack.json("trace", source, target)["round_trip"]
            measured = round_trip(source, address)
            delay = measured - control
            with connected(source, target, address) as ends:
                rate = transfer_rate(*ends, size=3 * predicted["max_rate"] // 8)
            print(f"{datapath_type} {seed} {source} {target}: {delay:.4f} s, {rate:.0f} bit/s, {predicted}")
            assert measured >= predicted["min_delay"]
            assert 0.9 * predicted["min_delay"] <= delay <= 1.1 * predicted["max_delay"]
            assert 0.9 * predicted["min_rate"] <= rate <= 1.1 * predicted["max_rate"]
        stack.cli("destroy", NAME, "--yes")


@pytest.mark.parametrize("datapath_type", DATAPATHS)
def test_loss_and_jitter_are_as_predicted(stack, tmp_path, datapath_type):
    document = fabric([emulated("a", "b", loss="10%", delay="20ms", jitter="10ms")], "ab")
    emulate_endpoint(document, "at-b", loss="5%")
    apply(stack, on_datapath(document, datapath_type), tmp_path)
    printed = stack.cli("trace", "at-a", "at-b")
    assert "round trip     40ms, varying by up to 20ms\n" in printed
    assert "loss           14.5% on the way there, and 26.9% with the reply\n" in printed
    until_pinged("at-a", FAR, "the path works")
    count = 1000
    times = round_trips("at-a", FAR, count, interval=0.004)
    loss = 1 - len(times) / count
    print(f"{datapath_type}: loss {loss:.3f}, shortest round trip {min(times)} s")
    assert loss == pytest.approx(0.269, abs=4 * math.sqrt(0.269 * 0.731 / count))
    assert 0.020 <= min(times) < 0.035


@pytest.mark.alone
@pytest.mark.parametrize("datapath_type", DATAPATHS)
def test_small_packets_on_their_way_take_no_room_in_the_queue(stack, tmp_path, datapath_type):
    """The link has up to 200 of these packets on their way, but could carry only 17 of full size."""
    document = fabric([emulated("a", "b", rate="200kbit", delay="1s", queue=30)], "ab")
    apply(stack, on_datapath(document, datapath_type), tmp_path)
    until(lambda: round_trips("at-a", FAR, count=1, interval=1), "the path works")
    assert count_arrivals("at-a", "at-b", FAR, count=400, size=20, interval=0.005) == 400


@pytest.mark.alone
def test_the_queue_has_its_length_whatever_the_delay(stack, tmp_path):
    document = fabric([link("a", "b")], "ab")
    for delay, queue in (("0s", 10), ("2s", 10), ("2s", 20)):
        document["links"] = [emulated("a", "b", rate="64kbit", delay=delay, queue=queue)]
        apply(stack, document, tmp_path)
        until(lambda: count_arrivals("at-a", "at-b", FAR, count=1, size=1, interval=0), "the path works")
        arrived = count_arrivals("at-a", "at-b", FAR, count=40, size=1472, interval=0)
        # The bucket of an idle link lets two frames pass, and a third does not wait because it is being sent.
        assert queue <= arrived <= queue + 3


def test_the_daemon_takes_over_a_link_whose_netem_is_also_its_queue(stack, tmp_path):
    """Release 0.11.0 has left such links."""
    apply(stack, fabric([emulated("a", "b", rate="200kbit", delay="1s", queue=30)], "ab"), tmp_path)
    stack.kill_daemon()
    for device in devices("a", "b"):
        run("tc", *f"qdisc del dev {device} parent 7602:1".split())
        run("tc", *f"qdisc change dev {device} parent 7601:1 handle 7602: netem limit 47 delay 1s".split())
    arrived_before = count_arrivals("at-a", "at-b", FAR, count=200, size=20, interval=0.005)
    stack.cli("up")
    until(lambda: stack.in_sync(NAME), "the topology is in sync")
    assert 0 < arrived_before < 200
    assert count_arrivals("at-a", "at-b", FAR, count=200, size=20, interval=0.005) == 200


def test_loss_hits_single_frames_of_a_large_segment(stack, tmp_path):
    """netem would lose all segments of a GSO packet together, and count them as one in its queue."""
    document = fabric([link("a", "b")], "ab")
    emulate_endpoint(document, "at-a", loss="50%")
    apply(stack, document, tmp_path)
    until_pinged("at-a", FAR, "the path works")
    sender, receiver = (
        run_in_namespace(name, lambda: socket.socket(type=socket.SOCK_DGRAM)) for name in ("at-a", "at-b")
    )
    with sender, receiver:
        receiver.bind(("", PORT))
        receiver.settimeout(scaled(0.3))
        udp_segment = 103  # linux/udp.h
        sender.setsockopt(socket.IPPROTO_UDP, udp_segment, 1000)
        sender.sendto(bytes(40_000), (FAR, PORT))
        arrived = []
        with pytest.raises(TimeoutError):
            arrived.extend(iter(lambda: receiver.recv(2000), None))
    assert 0 < len(arrived) < 40


@pytest.mark.alone
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("datapath_type", DATAPATHS)
def test_only_undeclared_loss_fails_a_link(stack, tmp_path, request, datapath_type):
    links = [
        emulated("a", "b", loss="10%"),
        emulated("a", "c", rate="1mbit"),
        emulated("b", "c", loss="60%", delay="9s", cost=3),
    ]
    apply(stack, on_datapath(fabric(links, "abc"), datapath_type), tmp_path)
    flaps = bfd_flaps(stack)
    count = 3000 if request.config.getoption("--soak") else 100
    with overloading("at-a", "10.1.0.3", rate=4 * 10**6):
        until(lambda: any(map(dropped_frames, devices("a", "c"))), "the queue is full")
        answered = len(round_trips("at-a", FAR, count, interval=0.1))
    print(f"{datapath_type}: {answered} of {count} pings, flaps {flaps} and then {bfd_flaps(stack)}")
    assert answered / count == pytest.approx(0.81, abs=4 * math.sqrt(0.81 * 0.19 / count))
    assert bfd_flaps(stack) == flaps
    assert link_faults(stack) == {}
    run("tc", "qdisc", "replace", "dev", devices("a", "b")[0], "clsact")
    drop_all = ("egress", "bpf", "da", "bytecode", "1,6 0 0 2")
    run("tc", "filter", "add", "dev", devices("a", "b")[0], *drop_all)
    until(lambda: link_faults(stack) == {"a--b": "degraded"}, "traffic avoids the link")


def test_new_values_lose_no_packet_on_its_way(stack, tmp_path):
    document = fabric([emulated("a", "b", rate="5mbit", delay="300ms")], "ab")
    apply(stack, document, tmp_path)
    until_pinged("at-a", FAR, "the path works")
    with overloading("at-a", FAR, rate=10**6), connected("at-a", "at-b", FAR) as ends:
        for values in ({"rate": "8mbit", "delay": "200ms"}, {"delay": "20ms", "jitter": "1ms"}, {}):
            before = sent_frames()
            document["links"] = [emulated("a", "b", **values)]
            apply(stack, document, tmp_path)
            assert sent_frames() > before  # A new qdisc would count from zero again.
            assert transfer_rate(*ends, size=100_000) > 0
        assert not any(map(dropped_frames, devices("a", "b")))


def test_the_daemon_removes_effects_that_were_added_to_netem(stack, tmp_path):
    apply(stack, fabric([emulated("a", "b", delay="5ms", queue=50)], "ab"), tmp_path)
    netem = ("dev", devices("a", "b")[0], "parent", "7601:1")
    before = run("tc", "qdisc", "show", *netem).partition(" seed ")[0]
    assert "limit 50 delay 5ms" in before
    for effect in ("corrupt 10%", "rate 1mbit", "loss gemodel 10%", "slot 10ms"):
        run("tc", "qdisc", "change", *netem, *f"handle 7602: netem limit 50 delay 5ms {effect}".split())
        until(lambda: run("tc", "qdisc", "show", *netem).partition(" seed ")[0] == before, f"no {effect}")


def sent_frames():
    shown = (run("tc", "-j", "-s", "qdisc", "show", "dev", device) for device in devices("a", "b"))
    return sum(qdisc["packets"] for text in shown for qdisc in json.loads(text) if qdisc["kind"] == "netem")


def test_every_report_knows_a_link_that_loses_everything(stack, tmp_path):
    document = fabric([emulated("a", "b", loss="100%")], "ab")
    apply(stack, document, tmp_path)
    assert round_trips("at-a", FAR, count=3, interval=0.1) == []
    assert link_faults(stack) == {"a--b": "degraded"}
    assert "declared to lose every packet" in stack.cli("trace", "at-a", "at-b", code=2)
    assert "faults block 2 pairs" in stack.cli("verify", NAME, code=1)


def test_probes_wait_for_a_slow_link(stack, tmp_path):
    apply(stack, fabric([emulated("a", "b", loss="1%", delay="500ms")], "ab"), tmp_path)
    assert "Some links emulate loss" in stack.cli("verify", NAME, "--probe")


@pytest.mark.parametrize("datapath_type", DATAPATHS)
def test_health_checks_and_next_hops_ignore_declared_values(stack, tmp_path, datapath_type):
    document = fabric([emulated("a", "b", loss="90%", delay="20s")], "b")
    emulate_endpoint(document, "at-b", loss="90%", delay="20s")
    document["networks"]["web"]["gateway"] = ["10.1.0.254", "fd00:1::fe"]
    document["networks"]["wan"] = {"subnets": ["192.0.2.0/24"], "gateway": ["192.0.2.2"]}
    outside = {"network": "wan", "ip": ["192.0.2.1/24"]}
    document["nodes"]["isp"] = {"kind": "namespace", "bridge": "a", "interfaces": {"eth0": outside}}
    document["routers"] = {
        "edge": {
            "networks": ["web"],
            "outside": "wan",
            "nat": "192.0.2.9",
            "routes": [
                {"to": "0.0.0.0/0", "via": "192.0.2.1"},
                {"to": "10.9.0.0/24", "via": "10.1.0.1"},
                {"to": "fd00:9::/64", "via": "fd00:1::1"},
            ],
            "forwards": [{"port": PORT, "to": "at-b:eth0", "check": "tcp"}],
        }
    }
    apply(stack, on_datapath(document, datapath_type), tmp_path)

    def faults():
        return [fault["reason"] for fault in stack.get("/health?faults=true")]

    until(faults, "the target fails its check, because nothing listens")
    with run_in_namespace("at-b", lambda: socket.create_server(("", PORT))):
        until(lambda: not faults(), "the target and the next hops are healthy")
        time.sleep(scaled(1))
        assert faults() == []
