"""The daemon sets the devices of uplinks up once, and reports their state."""

import pytest

from tests.support.commands import run
from tests.support.scenarios.bonds import DEVICES, bonded, pull
from tests.support.switch.rack_switch import OUTSIDE, rack_switch
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until


def wait_for_health(stack, health, words=""):
    def is_reported():
        (view,) = stack.get("/health?kind=uplink&kind=bond")
        return view["health"] == health and words in view["reason"]

    until(is_reported, f"the uplink is {health} {words}")


def restart_daemon(stack):
    stack.kill_daemon()
    stack.cli("up")
    until(lambda: stack.in_sync("bonded"), "the topology is in sync again")


@pytest.mark.ci
def test_an_uplink_is_set_up_and_a_pulled_cable_is_reported(stack, tmp_path):
    with rack_switch(["wan0"]) as switch:
        run("ip", "link", "set", "wan0", "down")
        stack.apply(bonded(tmp_path, "wan0"))
        until_pinged("desk", OUTSIDE, "the daemon has set the device up")
        wait_for_health(stack, "ok")
        pull(switch, "wan0")
        wait_for_health(stack, "down", "has no carrier")
        assert not pings("desk", OUTSIDE)
        run("ip", "link", "del", "wan0")
        wait_for_health(stack, "down", "does not exist")


def test_a_device_that_was_set_down_stays_down_until_the_host_boots(stack, tmp_path):
    with rack_switch(DEVICES):
        stack.apply(bonded(tmp_path))
        wait_for_health(stack, "ok")
        run("ip", "link", "set", "wan0", "down")
        wait_for_health(stack, "degraded", "wan0 is administratively down")
        until_pinged("desk", OUTSIDE, "the other member carries the traffic")
        run("ip", "link", "set", "wan1", "down")
        restart_daemon(stack)
        wait_for_health(stack, "down", "no working member")
        assert not pings("desk", OUTSIDE)

        # A boot clears the run directory, but Open vSwitch's database still has the bond.
        (stack.run_dir / "uplink-devices.json").unlink()
        restart_daemon(stack)
        until_pinged("desk", OUTSIDE, "the daemon has set the members up")
        wait_for_health(stack, "ok")
