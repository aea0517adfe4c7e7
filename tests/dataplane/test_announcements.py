"""A machine that came is announced: to a real Linux bridge, and to the Open vSwitch where it was."""

import re

from openflow_apps.switching.learning import announcement
from tests.support.switch.two_switches import Switch, site, topology
from tests.support.waiting import until
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.intent.topologies.allocation import allocate_tags

NESTED = "02:00:00:00:00:cc"
VM, UPLINK = 1, 2
CLOSED = [{"direction": "in", "action": "deny"}, {"direction": "out", "action": "deny"}]


def learned(switch: Switch) -> list[int]:
    """Behind which ports the switch has learned the nested machine."""
    flows = switch.ovs.ofctl("dump-flows", "br0")
    return [int(port, 16) for port in re.findall(rf"dl_dst={NESTED} actions=load:(0x\w+)", flows)]


def test_what_was_learned_behind_its_port_is_found_where_it_is_now() -> None:
    """Its rules let nothing out, and it says nothing."""
    with site() as two:

        def announce(switch: Switch) -> None:
            tag = allocate_tags(topology(CLOSED), {})["n"]
            switch.driver.send_frames("br0", [announcement(mac_number(NESTED), tag, VM)])

        def told(port: str) -> bool:
            return NESTED in two.hub.run("bridge", "fdb", "show", "dev", port)

        for switch in (two.here, two.there):
            switch.program(CLOSED, port_security=False)
        announce(two.here)
        until(lambda: learned(two.there) == [UPLINK] and told("here"), "it is known where it was")
        assert learned(two.here) == [VM]
        two.move(lambda: None)
        announce(two.there)
        until(lambda: learned(two.here) == [UPLINK] and told("there"), "it is known where it is")
        assert learned(two.there) == [VM]
        assert not told("here")
