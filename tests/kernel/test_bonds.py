"""Bonded uplinks on the kernel's datapath."""

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.bonds import DEVICES, LAG, bonded, members, pull
from tests.support.switch.rack_switch import OUTSIDE, rack_switch
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until


@pytest.mark.parametrize(("mode", "there"), [("balance-tcp", LAG), ("active-backup", ())])
def test_the_outside_is_reached_by_the_member_that_is_left(
    stack: Stack, tmp_path: Path, mode: str, there: tuple[str, ...]
) -> None:
    with rack_switch(DEVICES, *there) as switch:
        stack.apply(bonded(tmp_path, mode=mode))
        assert {one["datapath"] for one in stack.get("/bridges")} == {"system"}
        until_pinged("desk", OUTSIDE, "the outside answers")
        until(lambda: "without" not in members(stack), "LACP is negotiated, if the bond has it")
        pull(switch, next(one for one in DEVICES if f"{one} active" in members(stack)))
        until(lambda: "down" in members(stack), "the failed member is seen")
        until_pinged("desk", OUTSIDE, "the other one carries the frames")
