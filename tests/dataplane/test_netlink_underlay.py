"""The device towards other hosts has the address that the file says, for as long as tunnels need it."""

from collections.abc import Iterator

import pytest

from tests.support.switch.netlink_host import NO_OVS, Host, netlink_host
from tests.support.waiting import until
from vswitchctl.model.document.device_names import underlay_bridge
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import NetlinkState, OvsState, RouteSpec, UnderlaySpec
from vswitchctl.reconcile.device_diff import plan_wiring
from vswitchctl.reconcile.host_state import with_underlays

KEY = underlay_bridge("eth1")
WAY = RouteSpec("198.51.100.2/32", "192.0.2.254")


@pytest.fixture
def host() -> Iterator[Host]:
    """With a device eth1 that has an address of its own."""
    with netlink_host() as made:
        made.ip("link", "add", "eth1", "type", "veth", "peer", "name", "far")
        made.ip("link", "set", "far", "up")
        made.ip("address", "add", "203.0.113.7/24", "dev", "eth1")
        yield made


def spec(host: Host, *addresses: str, routes: frozenset[RouteSpec] = frozenset({WAY})) -> UnderlaySpec:
    owner = host.owner("hosts/hv1")
    return UnderlaySpec(owner, "eth1", frozenset(), frozenset(addresses), kernel_routes=routes)


def changes(host: Host, *specs: UnderlaySpec) -> list[Change]:
    declared = NetlinkState(underlays=dict.fromkeys([KEY], specs[0]) if specs else {})
    return list(plan_wiring(declared, OvsState(), with_underlays(host.driver.read(), NO_OVS, {}, {}), NO_OVS))


def make(host: Host, *specs: UnderlaySpec) -> None:
    """One pass must do, and nothing is left to do."""
    (change,) = changes(host, *specs)
    assert host.driver.apply([change]) == []
    assert changes(host, *specs) == []


def has(host: Host) -> tuple[set[str], set[tuple[str, str]]]:
    return host.addresses(host.host.name, "eth1"), host.routes(host.host.name)


def test_an_address_and_routes_come_and_go_and_the_devices_own_stay(host: Host) -> None:
    host.ip("link", "set", "eth1", "up")
    host.ip("route", "add", "default", "via", "203.0.113.1")
    before = has(host)
    make(host, spec(host, "192.0.2.1/24", "2001:db8::1/64"))
    assert has(host) == (
        before[0] | {"192.0.2.1/24", "2001:db8::1/64"},
        before[1] | {("198.51.100.2", "192.0.2.254")},
    )
    make(host, spec(host, "192.0.2.9/24", routes=frozenset()))
    assert has(host) == (before[0] | {"192.0.2.9/24"}, before[1])
    make(host)
    assert has(host) == before


def test_what_is_altered_by_hand_is_noticed_and_made_right(host: Host) -> None:
    wanted = spec(host, "192.0.2.1/24")
    make(host, wanted)
    for damage in (("address", "del", "192.0.2.1/24", "dev", "eth1"), ("link", "set", "eth1", "down")):
        host.changed.clear()
        host.ip(*damage)
        until(host.changed.is_set, f"the driver tells of {damage}")
        make(host, wanted)
        assert has(host) == ({"203.0.113.7/24", "192.0.2.1/24"}, {("198.51.100.2", "192.0.2.254")})


def test_another_daemon_takes_away_what_the_last_one_gave(host: Host) -> None:
    make(host, spec(host, "192.0.2.1/24"))
    host.restart()
    make(host)
    assert has(host) == ({"203.0.113.7/24"}, set())
