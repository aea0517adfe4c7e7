"""A machine's TAP that the kernel's datapath holds: it ends up in the Linux bridge that it was taken from."""

import contextlib

from tests.support.switch.instances import open_vswitch
from tests.support.switch.netlink_host import netlink_host
from vswitchctl.model.state.resources import TapSpec


def test_a_tap_is_given_back_once_the_datapath_lets_go_of_it() -> None:
    with contextlib.ExitStack() as stack:
        host = stack.enter_context(netlink_host())
        ovs = stack.enter_context(open_vswitch(host.host))
        host.ip("link", "add", "virbr9", "type", "bridge")
        host.ip("tuntap", "add", "vnet9", "mode", "tap")
        host.ip("link", "set", "vnet9", "master", "virbr9")  # as libvirt leaves it
        host.wanted.taps["vnet9"] = TapSpec(host.owner("links/vm--br0"), "virbr9")
        host.reconcile()
        ovs.vsctl("add-br", "br0", "--", "add-port", "br0", "vnet9")
        assert host.links()["vnet9"]["master"] == "ovs-system"
        host.wanted.taps.clear()
        (why,) = host.refusals().values()
        assert "not supported" in why
        ovs.vsctl("del-port", "br0", "vnet9")
        host.reconcile()
        assert host.links()["vnet9"]["master"] == "virbr9"
        assert "ifalias" not in host.links()["vnet9"]
