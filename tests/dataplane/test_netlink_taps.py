"""A TAP that was taken from its Linux bridge ends up there again, however long another device holds it."""

from collections.abc import Iterator

import pytest

from tests.support.switch.netlink_host import Host, netlink_host
from vswitchctl.model.state.resources import TapSpec


@pytest.fixture
def host() -> Iterator[Host]:
    """With a TAP in a Linux bridge, as libvirt leaves it."""
    with netlink_host() as made:
        made.ip("link", "add", "virbr9", "type", "bridge")
        made.ip("tuntap", "add", "vnet9", "mode", "tap")
        made.ip("link", "set", "vnet9", "master", "virbr9")
        yield made


def test_a_tap_that_its_bridge_cannot_have_yet_keeps_its_mark_and_is_tried_again(host: Host) -> None:
    host.wanted.taps["vnet9"] = TapSpec(host.owner("links/vm--br0"), "virbr9")
    host.reconcile()
    assert "master" not in host.links()["vnet9"]
    # As a port of the kernel's datapath, a device with a macvlan can be in no Linux bridge.
    host.ip("link", "add", "above", "link", "vnet9", "type", "macvlan")
    host.wanted.taps.clear()
    (why,) = host.refusals().values()
    assert "busy" in why
    assert [change.key for change in host.plan()] == ["vnet9"], "it is not forgotten"
    host.ip("link", "del", "above")
    host.reconcile()
    assert host.links()["vnet9"]["master"] == "virbr9"
    assert "ifalias" not in host.links()["vnet9"]
