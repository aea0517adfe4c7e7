"""Real packets of every kind of traffic, on networks that `ip` made: who answers is known by name."""

import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.commands import run
from tests.support.traffic.linux_lan import Lan
from vswitchctl.diagnostics.verification.probe_traffic import (
    ProbeReplies,
    ProbeRequest,
    build_probe_requests,
    probe_traffic,
)
from vswitchctl.drivers.netns import enter
from vswitchctl.errors import UserError
from vswitchctl.model.ip_protocols import TCP, UDP
from vswitchctl.topology.queries.traffic_classes import Traffic, list_traffic_classes

KINDS = (
    *(Traffic("tcp 80", version, TCP, 80, ((80, 80),)) for version in (4, 6)),
    *(Traffic("udp 53", version, UDP, 53, ((53, 53),)) for version in (4, 6)),
)


def probed(
    lan: Lan, *pairs: tuple[str, str], timeout: float = 8.0
) -> tuple[dict[ProbeRequest, list[str]], ProbeReplies]:
    kinds = (*(one for one in list_traffic_classes(lan.topology) if one.name == "icmp"), *KINDS)
    packets = build_probe_requests(
        lan.topology, [(lan.end(a), lan.end(b), kind) for a, b in pairs for kind in kinds]
    )
    assert len({ask.traffic for ask in packets}) == 6
    return packets, probe_traffic(lan.topology, packets, packets, quiet=0.5, timeout=timeout)


def test_everybody_answers_every_kind_by_name(make_lan: Callable[..., Lan]) -> None:
    lan = make_lan(r1="red", r2="red", b1="blue", b2="blue")
    packets, heard = probed(lan, ("r1", "r2"), ("b2", "b1"))
    assert heard.answered == {ask: set(ends) for ask, ends in packets.items()}
    assert heard.unasked == {}


def test_an_answer_of_the_wrong_tenant_has_its_name(make_lan: Callable[..., Lan]) -> None:
    """b2 stands where r2 belongs and has its address."""
    lan = make_lan(r1="red", r2="blue", b1="blue", b2="red")
    packets, heard = probed(lan, ("r1", "r2"), ("r1", "b2"), timeout=4.0)
    assert {tuple(ends) for ends in packets.values()} == {(lan.end("r2"), lan.end("b2"))}
    assert heard.answered == {ask: {lan.end("b2")} for ask in packets}


def test_one_kind_that_is_not_answered_is_seen_as_that(make_lan: Callable[..., Lan]) -> None:
    """A host that takes no ping, and has a port in use by another program, which is then not asked."""
    lan = make_lan(r1="red", r2="red", b1="blue", b2="blue")
    run("ip", "netns", "exec", lan.name["r2"], "sysctl", "-qw", "net.ipv4.icmp_echo_ignore_all=1")
    with ThreadPoolExecutor(1) as thread:
        thread.submit(enter, lan.name["r2"]).result()
        taken = thread.submit(socket.create_server, ("::", 80), family=socket.AF_INET6).result()
    with taken:
        packets, heard = probed(lan, ("r1", "r2"), timeout=3.0)
    versions = {(ask.traffic.name, ask.traffic.version) for ask in heard.answered}
    assert versions == {("icmp", 6), ("udp 53", 4), ("udp 53", 6), ("tcp 80", 4)}
    assert {(ask.traffic.name, ask.traffic.version) for ask in heard.unasked} == {("tcp 80", 6)}
    assert set(heard.unasked.values()) == {
        f"another program already uses port 80 on endpoint {lan.end('r2')}"
    }
    assert packets.keys() >= heard.unasked.keys()


def test_what_is_not_there_is_said_with_a_remedy(make_lan: Callable[..., Lan]) -> None:
    lan = make_lan(r1="red", r2="red", b1="blue", b2="blue")
    run("ip", "-n", lan.name["r2"], "link", "del", "eth0")
    with pytest.raises(UserError, match=f"device of endpoint '{lan.end('r2')}' is not on this host"):
        probed(lan, ("r1", "r2"))
