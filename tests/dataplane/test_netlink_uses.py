"""What the host does with a device is read from the kernel as it is now."""

from collections.abc import Iterator

import pytest

from tests.support.switch.netlink_host import Host, netlink_host
from vswitchctl.model.state.host_device import DeviceUse


@pytest.fixture
def host() -> Iterator[Host]:
    with netlink_host() as made:
        for name in ("eth1", "eth2", "eth3"):
            made.ip("link", "add", name, "type", "veth", "peer", "name", f"{name}-far")
            made.ip("link", "set", name, "up")
            made.ip("link", "set", f"{name}-far", "up")
        yield made


def use(host: Host, name: str) -> DeviceUse:
    return host.driver.uses([name])[name]


def test_addresses_and_the_default_route(host: Host) -> None:
    assert use(host, "eth1") == DeviceUse(), "link-local addresses are nobody's choice"
    host.ip("address", "add", "192.0.2.1/24", "dev", "eth1")
    host.ip("address", "add", "192.0.3.1/24", "dev", "eth2")
    host.ip("address", "add", "2001:db8::1/64", "dev", "eth1", "nodad")
    assert set(use(host, "eth1").addresses) == {"192.0.2.1/24", "2001:db8::1/64"}
    assert not use(host, "eth1").default_route
    host.ip("route", "add", "default", "via", "192.0.2.9")
    assert use(host, "eth1").default_route and not use(host, "eth2").default_route
    host.ip("route", "del", "default")
    host.ip("-6", "route", "add", "default", "via", "fe80::9", "dev", "eth3")
    assert use(host, "eth3") == DeviceUse(default_route=True)
    assert host.driver.uses(["eth1", "eth9"]).keys() == {"eth1"}


def test_what_it_is_a_member_of_and_what_is_made_on_it(host: Host) -> None:
    host.ip("link", "add", "br0", "type", "bridge")
    host.ip("link", "set", "eth1", "master", "br0")
    assert use(host, "eth1") == DeviceUse(master="br0", master_kind="bridge")
    host.ip("link", "add", "link", "eth2", "name", "guest", "type", "macvtap")
    assert use(host, "eth2") == DeviceUse(above={"guest": "macvtap"})
    assert use(host, "eth3") == DeviceUse(), "the other end of a veth pair is not on top of it"


def test_veth_pairs_that_lead_to_a_device_or_into_a_linux_bridge(host: Host) -> None:
    host.ip("link", "add", "br0", "type", "bridge")
    for name in ("eth2", "eth3"):
        host.ip("link", "set", name, "master", "br0")
    devices = host.driver.read().addressed
    assert devices["eth1"].peers == {"eth1-far"}
    assert devices["br0"].peers == {"eth2-far", "eth3-far"}
    host.ip("link", "set", "eth3", "nomaster")
    assert host.driver.read().addressed["br0"].peers == {"eth2-far"}
