"""Whole tables of connections, of every kind, from one zone of a real conntrack to another."""

from collections.abc import Callable, Iterator

import pytest

from tests.support.switch.instances import Ovs
from tests.support.waiting import until
from vswitchctl.drivers.conntrack.bulk_packing import UNSUPPORTED_PROTOCOL
from vswitchctl.drivers.conntrack.packets import BOTH_NAT
from vswitchctl.drivers.conntrack.select import (
    REFRESH_INTERVAL,
    count_unrenewed,
    find_missing_connections,
    select_transferable,
)
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import UserError
from vswitchctl.model.state.conntrack import ENDED, FROM_PORT, Connection, Ends

HERE, THERE = 1, 40000
OWN, PEERS = {4: "10.1.0.2", 6: "fd00:1::2"}, {4: "10.{}.{}.9", 6: "fd00:2:{}:{}::9"}


def connection(number: int) -> Connection:
    """Of eight shapes in turn: TCP and UDP, both ways, and echo requests; some denied, some with labels."""
    version = 6 if number % 2 else 4
    own, peer = OWN[version], PEERS[version].format(number >> 8, number & 255)
    mark = FROM_PORT if number % 4 < 2 else 0
    if number % 8 == 7:
        there, back = Ends(own, peer, icmp=(number, 128, 0)), Ends(peer, own, icmp=(number, 129, 0))
        return Connection("icmpv6", there, back, mark=FROM_PORT)
    if number % 8 == 6:
        there, back = Ends(own, peer, icmp=(number, 8, 0)), Ends(peer, own, icmp=(number, 0, 0))
        return Connection("icmp", there, back, mark=FROM_PORT)
    there, back = Ends(own, peer, 1024 + number, 443), Ends(peer, own, 443, 1024 + number)
    if not mark:
        there, back = back, there
    labels = (1 << 127) + number if number % 5 == 0 else 0
    return Connection(
        "tcp" if number % 8 < 4 else "udp",
        there,
        back,
        mark=mark | ENDED * (number % 3 == 0),
        labels=labels,
    )


TRANSLATED = (
    Connection("tcp", Ends("10.1.0.2", "10.9.0.1", 5000, 53), Ends("10.9.0.1", "192.0.2.7", 53, 6000)),
    Connection("tcp", Ends("fd00:9::1", "2001:db8::7", 53, 80), Ends("fd00:1::2", "fd00:9::1", 8080, 53)),
    Connection("udp", Ends("10.1.0.2", "10.9.0.1", 5000, 53), Ends("10.9.0.1", "192.0.2.7", 53, 6000)),
    Connection("udp", Ends("10.1.0.2", "192.0.2.8", 53, 53), Ends("10.9.0.1", "10.1.0.2", 5353, 53)),
    Connection("udp", Ends("fd00:1::2", "fd00:9::1", 5000, 53), Ends("fd00:9::1", "2001:db8::7", 53, 6000)),
    Connection(
        "icmp", Ends("10.1.0.2", "10.9.0.1", icmp=(5, 8, 0)), Ends("10.9.0.1", "192.0.2.7", icmp=(5, 0, 0))
    ),
)
"""With another source, and with another destination, behind NAT."""


@pytest.fixture
def conntrack(make_ovs: Callable[..., Ovs]) -> Iterator[Conntrack]:
    ovs = make_ovs(dummy=True)
    ovs.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "fail_mode=secure", "datapath_type=netdev")
    driver = OpenFlowDriver(ovs.rundir)
    driver.connect(["br0"])
    try:
        yield Conntrack("netdev", "br0", driver, Unixctl(ovs.rundir))
    finally:
        driver.close()


@pytest.mark.parametrize("count", [10, 1_000, 10_000])
def test_a_table_is_the_same_in_the_other_zone_and_so_is_what_changes(
    conntrack: Conntrack, count: int
) -> None:
    wanted = [connection(number) for number in range(count)]
    assert not conntrack.inject(HERE, wanted)
    before = conntrack.read(HERE)
    carried = select_transferable(before)
    assert set(carried.connections) == set(wanted)
    assert len(carried.connections) == count
    assert not conntrack.inject(THERE, carried.connections)
    assert find_missing_connections(wanted, conntrack.read(THERE)) == ()

    denied = wanted[1]._replace(mark=wanted[1].mark | ENDED)
    fresh = [connection(number) for number in range(count, count + 5)]
    conntrack.end(HERE, [wanted[0], wanted[4]])
    conntrack.inject(HERE, [denied, *fresh])
    now = conntrack.read(HERE)
    change = select_transferable(now - before, before - now)
    assert set(change.connections) == {denied, *fresh}
    assert set(change.ended) == {wanted[0], wanted[4]}
    conntrack.end(THERE, change.ended)
    conntrack.inject(THERE, change.connections)
    assert set(select_transferable(conntrack.read(THERE)).connections) == set(
        select_transferable(conntrack.read(HERE)).connections
    )


def test_long_output_is_split_into_the_same_lines(make_ovs: Callable[..., Ovs]) -> None:
    """Also where the JSON of the answer has other characters escaped, as the tabs of the first one."""
    appctl = Unixctl(make_ovs(dummy=True).rundir)
    for command in (["list-commands"], ["version"], ["vlog/list"]):
        assert appctl.lines(*command) == appctl(*command).splitlines()
    with pytest.raises(UserError, match="refused the command nonsense"):
        appctl.lines("nonsense")


def test_translations_go_along_and_what_cannot_go_is_counted(conntrack: Conntrack) -> None:
    both = TRANSLATED[0]._replace(reply=Ends("10.9.0.2", "192.0.2.7", 53, 6000))
    stranger = TRANSLATED[0]._replace(protocol="sctp")
    left = conntrack.inject(HERE, [*TRANSLATED, both, both, stranger])
    assert left == {BOTH_NAT: 2, UNSUPPORTED_PROTOCOL.format("sctp"): 1}
    assert find_missing_connections(TRANSLATED, conntrack.read(HERE)) == ()
    assert len(conntrack.read(HERE)) == len(TRANSLATED)


def test_a_translation_to_a_port_that_is_taken_is_missing(conntrack: Conntrack) -> None:
    """The same peer's answers to one address and port belong to one connection. No error is reported."""
    first = TRANSLATED[0]
    second = first._replace(original=first.original._replace(source="10.1.0.3"))
    assert not conntrack.inject(HERE, [first, second])
    assert find_missing_connections([first, second], conntrack.read(HERE)) == (second,)


def test_what_open_vswitch_does_not_take_is_missing(conntrack: Conntrack) -> None:
    """A zone with a limit refuses connections without a word."""
    conntrack._appctl("dpctl/ct-set-limits", "netdev@ovs-netdev", f"zone={HERE},limit=6")
    wanted = [connection(number) for number in range(10)]
    assert not conntrack.inject(HERE, wanted)
    there = conntrack.read(HERE)
    assert len(there) == 6
    assert len(find_missing_connections(wanted, there)) == 4


def test_what_fades_stays_as_long_as_it_is_put_in_again(conntrack: Conntrack) -> None:
    """The switch's clock is put forward: the others do without a packet for a day."""
    wanted = [connection(number) for number in range(16)]
    fading = [one for one in wanted if one.protocol != "tcp"]
    conntrack.inject(HERE, wanted)
    for _ in range(5):
        conntrack._appctl("time/warp", str(int(REFRESH_INTERVAL * 1000)))
        conntrack.inject(HERE, fading)
    assert find_missing_connections(wanted, conntrack.read(HERE)) == ()
    conntrack._appctl("time/warp", "40000")
    until(lambda: len(conntrack.read(HERE)) == 8, "UDP and ICMP are kept")
    assert set(find_missing_connections(wanted, conntrack.read(HERE))) == set(fading)


def test_marks_tell_what_packets_have_to_renew(conntrack: Conntrack) -> None:
    wanted = [connection(number) for number in range(16)]
    conntrack.inject(HERE, wanted)
    assert count_unrenewed(conntrack.read(HERE)) == sum(one.protocol == "tcp" for one in wanted) == 8
