"""The probe itself, on networks that `ip` made: plain Linux bridges, one for each network, or one too few."""

from collections.abc import Callable

import pytest

from tests.support.commands import run
from tests.support.switch.instances import HostNamespace
from tests.support.traffic.linux_lan import Lan
from tests.support.traffic.probe import probe
from tests.support.traffic.reachability import difference, expected_pairs
from vswitchctl.errors import UserError


def test_two_networks_with_the_same_addresses_are_told_apart(make_lan: Callable[..., Lan]) -> None:
    lan = make_lan(r1="red", r2="red", b1="blue", b2="blue")
    expected = expected_pairs(lan.topology)
    matrix = probe(lan.topology)
    assert len(expected) == 4
    assert not difference(matrix, expected), difference(matrix, expected)


def test_the_wrong_tenant_s_answer_is_a_leak_and_not_an_answer(make_lan: Callable[..., Lan]) -> None:
    """b2 stands where r2 belongs and has its address: r1 gets an answer, from the wrong one."""
    lan = make_lan(r1="red", r2="blue", b1="blue", b2="red")
    matrix = probe(lan.topology, timeout=3)
    found = difference(matrix, expected_pairs(lan.topology))
    assert (lan.end("r1"), lan.end("r2")) in found.missing
    assert (lan.end("r1"), lan.end("b2")) in found.leaked


def test_a_leak_below_ip_is_found_where_every_expected_pair_answers(make_lan: Callable[..., Lan]) -> None:
    """r1 and b1 have the same address and MAC, so no IP packet shows that they share a wire; a frame does."""
    lan = make_lan(r1="red", r2="blue", b1="red", b2="blue")
    matrix = probe(lan.topology, frozenset(), quiet=1)
    assert (lan.end("r1"), lan.end("b1")) in matrix.crossed


def test_a_cut_cable_is_missing(make_lan: Callable[..., Lan], host_ns: HostNamespace) -> None:
    lan = make_lan(r1="red", r2="red", b1="blue", b2="blue")
    host_ns.run("ip", "link", "set", "v-r2", "nomaster")
    found = difference(probe(lan.topology, timeout=3), expected_pairs(lan.topology))
    r1, r2 = lan.end("r1"), lan.end("r2")
    assert found.missing == {(r1, r2), (r2, r1)}
    assert not found.leaked


def test_what_is_not_there_is_said_with_a_remedy(make_lan: Callable[..., Lan]) -> None:
    lan = make_lan(r1="red", r2="red", b1="blue", b2="blue")
    run("ip", "-n", lan.name["r2"], "link", "del", "eth0")
    with pytest.raises(UserError, match=f"device of endpoint '{lan.end('r2')}' is not on this host"):
        probe(lan.topology)
    run("ip", "netns", "del", lan.name["b2"])
    nodes = {name: node for name, node in lan.topology.nodes.items() if name != lan.name["r2"]}
    with pytest.raises(UserError, match=f"namespace '{lan.name['b2']}' is not on this host"):
        probe(lan.topology.model_copy(update={"nodes": nodes}))
