"""Address translation with real packets: the example, with a site's router and a network behind it."""

import contextlib
import random
import re
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.api.metrics import Scrape
from tests.support.commands import inside
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import (
    BLUE1,
    BLUE2,
    FAR,
    FILE,
    RED1,
    RED2,
    asks,
    check_inside_sources_are_dropped,
    server,
    translated,
)
from tests.support.simulation.reference import Translations
from tests.support.traffic.pings import ping, pings
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

__all__ = ["translated"]


@pytest.mark.ci
def test_tenants_with_the_same_addresses_share_the_way_out_and_in(translated: Stack) -> None:
    with server("far"), server(RED1), server(BLUE1):
        clients = {
            RED1: "198.51.100.11",
            RED2: "198.51.100.10",
            BLUE1: "198.51.100.20",
            BLUE2: "198.51.100.20",
        }
        for client, address in clients.items():
            assert asks(client, f"{FAR}:80", f"{FAR}:53") == [f"far saw {address}"] * 2
            assert pings(client, FAR)
        assert pings(RED1, "198.51.100.10") and pings(RED2, "198.51.100.10") and pings(BLUE1, "198.51.100.2")
        assert asks("far", "198.51.100.11:80", "198.51.100.11:53", "198.51.100.20:8080") == [
            f"{RED1} saw {FAR}",
            f"{RED1} saw {FAR}",
            f"{BLUE1} saw {FAR}",
        ]
        assert asks("far", "198.51.100.20:80", "198.51.100.10:80", patience=1) == ["TimeoutError"] * 2
        assert (
            pings("far", "198.51.100.11") and pings("far", "198.51.100.10") and pings("far", "198.51.100.2")
        )
        # By outer addresses from inside: a neighbour, the machine itself, and another tenant's.
        floating, forwarded = "198.51.100.11:80", "198.51.100.20:8080"
        assert asks(RED2, floating, forwarded) == [f"{RED1} saw 198.51.100.10", f"{BLUE1} saw 198.51.100.10"]
        assert asks(RED1, floating) == [f"{RED1} saw 198.51.100.11"]
        assert asks(BLUE1, forwarded) == [f"{BLUE1} saw 198.51.100.20"]
    inside("ip", "route", "add", "10.0.0.0/8", "via", "198.51.100.2", namespace="isp")
    assert not pings("isp", "10.1.0.11"), "no inner address is reached from outside"
    view = translated.json("verify", "nat")
    assert view["differences"] == []
    statuses = {one["status"] for one in view["isolation"] if "site" not in (one["tenant"], one["other"])}
    assert statuses == {"declared"}, "the port forward of blue has admitted red above"
    assert [one["endpoint"] for one in view["outside"] if one["incoming"]] == [
        f"{RED1}:eth0",
        f"{BLUE1}:eth0",
    ]
    for option in ("--from", "--to"):
        paths = translated.json("verify", "nat", option, RED1)["outside"]
        assert {(one["endpoint"], one["incoming"]) for one in paths} == {
            (f"{RED1}:eth0", False),
            (f"{RED1}:eth0", True),
        }


def test_errors_about_translated_packets_reach_their_sender(translated: Stack) -> None:
    for client in (RED1, RED2):
        assert "From 10.1.0.1 " in ping(client, FAR, "-t", "1"), "traceroute: our gateway"
        assert "From 198.51.100.1 icmp_seq=1 Time to live exceeded" in ping(client, FAR, "-t", "2")
        assert "Frag needed and DF set (mtu = 1200)" in ping(client, FAR, "-M", "do", "-s", "1300")
        assert pings(client, FAR, "-M", "do", "-s", "1172")
    assert "From 203.0.113.1 " in ping("far", "198.51.100.11", "-t", "1")
    assert "From 198.51.100.2 icmp_seq=1 Time to live exceeded" in ping("far", "198.51.100.11", "-t", "2")
    assert pings("far", "198.51.100.11", "-t", "3")


@pytest.mark.ci
def test_packets_from_outside_with_an_inside_source_are_dropped(translated: Stack) -> None:
    check_inside_sources_are_dropped()
    forged = ("wan-out", "198.51.100.11", "--tcp", "80", "--packet", "ip_src=10.1.0.12")
    assert (
        "its source address belongs to an inside network of router red"
        in translated.json("trace", *forged, code=2)["sentence"]
    )


def test_a_trace_shows_the_translation_and_its_line(translated: Stack) -> None:
    def said(*arguments: str, code: int = 0) -> str:
        sentence: str = translated.json("trace", *arguments, code=code)["sentence"]
        return sentence.replace(f"{FILE}:", "line ")

    lines = FILE.read_text().splitlines()
    floating, forward = (
        next(number for number, line in enumerate(lines, 1) if word in line)
        for word in ("floating:", "forwards:")
    )
    out = f"source 10.1.0.11 becomes 198.51.100.11 (line {floating})"
    assert said(RED1, FAR) == (
        f"the network delivers the packet from {RED1}:eth0 to uplink wan-out, {out}, "
        f"and would carry a reply if {FAR} answers"
    )
    translating = translated.json("flows", "--table", "nat_out", "--entity", "routers/red", "--rule", "1")
    # The floating IP has one flow for FTP, one flow for TFTP, and one flow for all other packets.
    assert [(flow["rule"], flow["source"]) for flow in translating] == [(1, f"{FILE}:{floating}")] * 3
    into = f"destination 198.51.100.20:8080 becomes 10.1.0.11:80 (line {forward}), and would carry a reply"
    coming = ("--packet", f"ip_src={FAR}")
    assert (
        said("wan-out", "198.51.100.20", "--tcp", "8080", *coming)
        == f"the network delivers the packet from wan-out to the port of {BLUE1}:eth0, {into}"
    )
    assert (
        said(RED1, "198.51.100.20", "--tcp", "8080")
        == f"the network delivers the packet from {RED1}:eth0 to the port of {BLUE1}:eth0, {out}, {into}"
    )
    assert said(RED2, "198.51.100.11").endswith("would carry a reply")
    unmatched = "has no NAT connection and no port forward that matches the packet"
    assert unmatched in said("wan-out", "198.51.100.20", "--tcp", "80", *coming, code=2)


def use_each_kind_of_translation() -> None:
    assert asks(RED2, f"{FAR}:80") == ["far saw 198.51.100.10"]
    assert asks("far", "198.51.100.11:80", "198.51.100.20:8080") == [
        f"{RED1} saw {FAR}",
        f"{BLUE1} saw {FAR}",
    ]


def test_translations_are_counted(translated: Stack) -> None:
    with server("far"), server(RED1), server(BLUE1):
        use_each_kind_of_translation()
        kinds = [("red", "source"), ("red", "floating"), ("blue", "forward")]

        def counted() -> bool:
            scrape = Scrape(translated)
            assert scrape("vswitchctl_nat_drops_total", tenant="red", router="red") == 0
            return all(scrape("vswitchctl_nat_bytes_total", router=one, kind=kind) > 0 for one, kind in kinds)

        until(counted, "each kind has counted")


@pytest.mark.userspace_only  # The kernel drops such a packet before a flow can count it.
def test_exhausted_ports_are_an_event(translated: Stack) -> None:
    """A limit of one connection stands for ports that are all in use: a flow drops both alike."""
    with server("far"), server(RED1), server(BLUE1):
        use_each_kind_of_translation()
        connections = appctl(translated, "dpctl/dump-conntrack")
        zones = set(re.findall(r"198\.51\.100\.10,.*(zone=\d+)", connections))
        assert len(zones) == 1, "only the router red is limited"

        def exhausted() -> list[dict[str, Any]]:
            appctl(
                translated, "dpctl/ct-set-limits", *(f"{zone},limit=1" for zone in zones)
            )  # till the next look
            asks(RED2, f"{FAR}:53", patience=0.1)
            found: list[dict[str, Any]] = translated.json("events", "--kind", "nat")
            return found

        until(exhausted, "the daemon has seen packets without a port")
    (event,) = exhausted()
    line = next(number for number, text in enumerate(FILE.read_text().splitlines(), 1) if text == "  red:")
    assert (event["kind"], event["entity"]) == ("nat.exhausted", "routers/red")
    assert f"nat.yaml:{line})" in event["message"] and "nat: 198.51.100.10-" in event["message"]
    until(lambda: Scrape(translated)("vswitchctl_nat_drops_total", router="red") > 0, "the drops are counted")

    def named_routers() -> list[str]:
        exhausted()  # A drop counts only for a few seconds, and the health monitor sees it in its next round.
        return [one["entity"] for one in translated.get("/doctor") if one["check"] == "ports of NAT"]

    until(lambda: named_routers() == ["routers/red"], "doctor names the router")


AT_ONCE = """
import concurrent.futures, socket, sys
def ask(text):
    address, port = text.split(":")
    try:
        with socket.create_connection((address, int(port)), 2) as asking:
            return asking.recv(100).decode()
    except OSError:
        return "nothing"
with concurrent.futures.ThreadPoolExecutor(64) as threads:
    print("\\n".join(threads.map(ask, sys.argv[1:])))
"""


def variant(chance: random.Random) -> dict[str, Any]:
    """The example with other floating addresses and port forwards."""
    document: dict[str, Any] = yaml.safe_load(FILE.read_text())
    for name, nodes in (("red", [RED1, RED2]), ("blue", [BLUE1, BLUE2])):
        router, base = document["routers"][name], {"red": 10, "blue": 20}[name]
        router["floating"] = {
            f"198.51.100.{base + number}": node
            for number, node in enumerate(nodes, 1)
            if chance.random() < 0.4
        }
        router["forwards"] = [
            {"port": port, "to": f"{chance.choice(nodes)}:80"} for port in chance.sample(range(8080, 8084), 2)
        ]
        if chance.random() < 0.3:
            router["forwards"][0]["address"] = f"198.51.100.{base + 5}"
    return document


def test_connections_are_translated_as_the_reference_says(translated: Stack, tmp_path: Path) -> None:
    chance, file = random.Random(7), tmp_path / "nat.yaml"  # a seeded test
    outer = [f"198.51.100.{number}" for number in (10, 11, 12, 15, 20, 21, 22, 25)]
    asked = [(address, port) for address in outer for port in (80, 8080, 8081, 8082, 8083)]
    texts = [f"{address}:{port}" for address, port in asked]
    with contextlib.ExitStack() as servers:
        for node in (RED1, RED2, BLUE1, BLUE2, "far"):
            servers.enter_context(server(node))
        for _ in range(2):
            document = variant(chance)
            file.write_text(yaml.safe_dump(document, sort_keys=False))
            translated.apply(file)
            reference = Translations(document)
            receivers = [reference.receiver(*one) for one in asked]
            for client in (RED2, BLUE1, "far"):
                source = FAR if client == "far" else reference.seen_as(client)
                said = inside(sys.executable, "-c", AT_ONCE, *texts, namespace=client).splitlines()
                expected = [f"{node} saw {source}" if node else "nothing" for node in receivers]
                assert dict(zip(texts, said, strict=True)) == dict(zip(texts, expected, strict=True)), client
