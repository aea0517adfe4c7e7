"""The host's own addresses and routes move to its port in place of an uplink's device, and back, whole."""

import re
from collections.abc import Iterator

import pytest

from tests.support.switch.netlink_host import Host, netlink_host
from vswitchctl.model.state.host_device import host_port, host_port_peer
from vswitchctl.model.state.resources import ROOT, HostPortSpec, NetlinkState, VethEnd, VethSpec

OWNED = (
    "address add 192.0.2.10/24 dev eth0",
    "address add 192.0.2.20/24 dev eth0 label eth0:1 valid_lft 7200 preferred_lft 3600",
    "address add 198.18.0.1 peer 198.18.0.2 dev eth0",
    "address add 2001:db8::10/64 dev eth0 nodad",
    "address add 2001:db8:1::10/64 dev eth0 nodad noprefixroute",
    "route add default via 192.0.2.1 metric 50 proto dhcp",
    "route add 198.51.100.0/24 via 192.0.2.1 src 192.0.2.20 mtu 1400",
    "route add 203.0.113.0/24 table 100 via 192.0.2.1",
    "route add 203.0.114.0/24 nexthop via 192.0.2.1 weight 2 nexthop via 192.0.2.2",
    "-6 route add default via fe80::1 dev eth0 metric 77",
    "-6 route add 2001:db8:2::/48 via 2001:db8::1 dev eth0",
)


@pytest.fixture
def host() -> Iterator[Host]:
    with netlink_host() as made:
        made.ip("link", "add", "eth0", "type", "veth", "peer", "name", "far")
        made.ip("link", "set", "eth0", "up")
        made.ip("link", "set", "far", "up")
        for command in OWNED:
            made.ip(*command.split())
        yield made


def belongings(host: Host, device: str) -> list[str]:
    """What `ip` shows of a device, without its name, and without what counts down."""
    shown = host.ip("-o", "address", "show", "dev", device, "scope", "global")
    for family in ("-4", "-6"):
        routes = host.ip("-o", family, "route", "show", "table", "all").splitlines()
        mine = [line for line in routes if f"dev {device} " in f"{line} " and "table local" not in line]
        shown += "\n".join(line for line in mine if not re.match(r"(multicast )?(fe80|ff00)::", line)) + "\n"
    plain = re.sub(r"^\d+: \S+ |\d+sec", " ", shown, flags=re.MULTILINE).replace(device, "DEVICE")
    return sorted(" ".join(line.replace("\\", " ").split()) for line in plain.splitlines() if line.strip())


def share(host: Host, entity: str = "nodes/wan") -> None:
    owner, names = host.owner(entity), sorted((host_port("eth0"), host_port_peer("eth0")))
    first, second = (VethEnd(ROOT, name, 1500) for name in names)
    host.wanted = NetlinkState(
        veths={owner.text: VethSpec(owner, first, second)},
        host_ports={"eth0": HostPortSpec(owner, host_port("eth0"))},
    )


def reconcile(host: Host) -> None:
    """A pass: the ports of the switch would be made between the two."""
    for name in ("netlink_up", "host_up", "netlink_down"):
        changes = getattr(host.plan(), name)
        refused = host.driver.apply(changes) if changes else []
        assert not refused, [failure.message for failure in refused]
    assert not list(host.plan()), list(host.plan())


def test_everything_moves_there_and_back(host: Host) -> None:
    before = belongings(host, "eth0")
    assert len(before) >= 14
    share(host)
    reconcile(host)
    assert belongings(host, "eth0-host") == before and belongings(host, "eth0") == []
    assert host.links()["eth0-host"]["address"] == host.links()["eth0"]["address"]
    host.restart()
    host.clear()
    reconcile(host)
    assert belongings(host, "eth0") == before and "eth0-host" not in host.links()


def test_the_nic_keeps_its_link_local_address(host: Host) -> None:
    """NetworkManager would answer its deletion by restoring all addresses."""
    host.ip("address", "add", "fe80::10/64", "dev", "eth0", "nodad")
    share(host)
    reconcile(host)
    for device in ("eth0", "eth0-host"):
        assert "fe80::10/64" in host.ip("address", "show", "dev", device)


def test_what_appears_later_moves_too(host: Host) -> None:
    share(host)
    reconcile(host)
    host.ip("address", "add", "192.0.2.30/24", "dev", "eth0")
    reconcile(host)
    assert "192.0.2.30/24" in " ".join(belongings(host, "eth0-host")) and belongings(host, "eth0") == []


def test_a_port_that_is_made_anew_loses_nothing(host: Host) -> None:
    """The uplink has another name in the file: its port is another one, by the same name."""
    before = belongings(host, "eth0")
    share(host)
    reconcile(host)
    share(host, "nodes/rack")
    reconcile(host)
    assert belongings(host, "eth0-host") == before


def test_a_half_done_move_is_finished(host: Host) -> None:
    """As a crash leaves it: the addresses are on both devices."""
    before = belongings(host, "eth0")
    share(host)
    host.driver.apply(host.plan().netlink_up)
    host.ip("address", "add", "192.0.2.10/24", "dev", "eth0-host")
    host.restart()
    reconcile(host)
    assert belongings(host, "eth0-host") == before and belongings(host, "eth0") == []


def test_a_half_done_return_keeps_the_ipv6_routes(host: Host) -> None:
    """After a crash, a route is on both devices. The kernel merges the two into one route with two hops."""
    before = belongings(host, "eth0")
    share(host)
    reconcile(host)
    host.ip("address", "add", "2001:db8::10/64", "dev", "eth0", "nodad")
    host.ip("-6", "route", "append", "2001:db8:2::/48", "via", "2001:db8::1", "dev", "eth0")
    host.restart()
    host.clear()
    reconcile(host)
    assert belongings(host, "eth0") == before


def test_an_ipv6_route_keeps_its_hop_on_another_device(host: Host) -> None:
    host.ip("link", "add", "eth1", "up", "type", "veth", "peer", "name", "far1")
    host.ip("link", "set", "far1", "up")
    hops = ("nexthop", "via", "fe80::1", "dev", "eth0", "nexthop", "via", "fe80::2", "dev", "eth1")
    host.ip("-6", "route", "add", "2001:db8:3::/48", *hops)

    def devices() -> set[str]:
        return set(re.findall(r"dev (\S+)", host.ip("-6", "route", "show", "2001:db8:3::/48")))

    share(host)
    reconcile(host)
    assert devices() == {"eth0-host", "eth1"}
    host.clear()
    reconcile(host)
    assert devices() == {"eth0", "eth1"}


def test_another_name_of_a_device_is_told(host: Host) -> None:
    host.ip("link", "property", "add", "dev", "eth0", "altname", "enp9s0", "altname", "wan")
    for name in ("enp9s0", "wan"):
        assert host.driver.uses([name])[name].name == "eth0"
    assert host.driver.uses(["eth0"])["eth0"].name == ""
