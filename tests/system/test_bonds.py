"""Uplinks of several interfaces, towards a second Open vSwitch that plays the physical switch."""

import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.bonds import DEVICES, LAG, bonded, members, pull
from tests.support.switch.instances import Ovs
from tests.support.switch.rack_switch import OUTSIDE, rack_switch
from tests.support.traffic.pings import unanswered, until_pinged
from tests.support.waiting import PATIENCE, until

stack = fresh_stack

MOST_LOST = 150
"""Packets of 10 ms when a member fails: ovs-vswitchd sees the carrier at once, but shares its cores."""


@contextmanager
def pinging() -> Iterator[list[int]]:
    """Ping the outside every 10 ms; gives how many packets were lost, once it has ended."""
    lost: list[int] = []
    argv = ("ip", "netns", "exec", "desk", "ping", "-i", "0.01", "-w", "60", OUTSIDE)
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as ping:
        try:
            yield lost
        finally:
            ping.send_signal(2)
            said, _ = ping.communicate(timeout=PATIENCE)
            lost.append(len(unanswered(said)))


def moves(switch: Ovs) -> int:
    """How often a MAC came to another port of the physical switch."""
    found = re.search(r"moved MAC entries *: (\d+)", switch.appctl("fdb/stats-show", "rack"))
    assert found is not None
    return int(found[1])


def findings(stack: Stack) -> list[dict[str, str]]:
    """What `doctor` says of bonds that are not in order."""
    return [one for one in stack.get("/doctor") if one["check"] == "bonds" and one["level"] != "ok"]


@pytest.mark.alone
def test_lacp_is_negotiated_and_a_member_that_fails_is_named(stack: Stack, tmp_path: Path) -> None:
    file = bonded(tmp_path, mode="balance-tcp")
    with rack_switch(DEVICES, *LAG) as switch:
        stack.apply(file)
        until(lambda: "down" not in (said := members(stack)) and "without" not in said, "LACP is negotiated")
        until_pinged("desk", OUTSIDE, "the outside answers")
        assert "negotiated" in switch.appctl("lacp/show", "lag")
        traced = stack.json("trace", "desk", "--packet", f"icmp,ip_dst={OUTSIDE},eth_dst=02:00:00:00:00:99")
        assert traced["forth"]["reached"] == ["wan"]
        assert findings(stack) == []

        with pinging() as lost:
            time.sleep(0.5)
            pull(switch, "wan0")
            until(lambda: "wan0 down" in members(stack), "the failed member is seen")
            time.sleep(0.5)
            until_pinged("desk", OUTSIDE, "the other member carries all")
        assert lost[0] < MOST_LOST
        until(lambda: findings(stack), "doctor names it")
        (finding,) = findings(stack)
        assert re.fullmatch(r"bond wan of host \S+ has lost a member: wan0 has no carrier", finding["found"])
        assert (finding["level"], finding["source"]) == ("warning", f"{file}:7")
        assert "'wan0' is down" in stack.cli("show", "topology", "bonded")
        until(lambda: stack.json("events", "--kind", "port.down"), "an event tells of it")
        (event,) = stack.json("events", "--kind", "port.down")
        assert (event["entity"], event["fields"]["port"]) == ("nodes/wan", "wan0")


def test_a_switch_without_lacp_gets_frames_by_one_member_and_doctor_says_so(
    stack: Stack, tmp_path: Path
) -> None:
    with rack_switch(DEVICES):
        stack.apply(bonded(tmp_path, mode="balance-tcp"))
        until_pinged("desk", OUTSIDE, "the outside answers")
        until(lambda: findings(stack), "doctor has a finding")
        (finding,) = findings(stack)
        assert "receives no LACP packets from the physical switch on wan0, wan1" in finding["found"]
        stack.kill_daemon()
        try:
            without_daemon = [one for one in stack.json("doctor", code=1) if one["check"] == "bonds"]
            assert without_daemon == [{**finding, "host": ""}]
        finally:
            stack.cli("up")


@pytest.mark.alone
@pytest.mark.parametrize("mode", ["active-backup", "balance-slb"])
def test_a_switch_that_learns_sees_each_mac_on_one_port(stack: Stack, tmp_path: Path, mode: str) -> None:
    with rack_switch(DEVICES) as switch:
        stack.apply(bonded(tmp_path, mode=mode))
        until_pinged("desk", OUTSIDE, "the outside answers")
        before = moves(switch)
        with pinging() as lost:
            for _ in range(20):  # broadcasts, which the switch sends back by its other port
                run(
                    "ip",
                    "netns",
                    "exec",
                    "desk",
                    "ping",
                    "-q",
                    "-b",
                    "-c",
                    "1",
                    "-W",
                    "0.05",
                    "10.9.0.255",
                    check=False,
                )
        assert lost == [0]
        assert moves(switch) == before, "a MAC moved"
        with pinging() as lost:
            time.sleep(0.5)
            pull(switch, next(one for one in DEVICES if f"{one} active" in members(stack)))
            until(lambda: "down" in members(stack), "the failed member is seen")
            time.sleep(0.5)
            until_pinged("desk", OUTSIDE, "the other member carries all")
        assert lost[0] < MOST_LOST


def test_an_interface_joins_a_bond_and_leaves_it(stack: Stack, tmp_path: Path) -> None:
    with rack_switch(DEVICES):
        stack.apply(bonded(tmp_path, "wan0"))
        until_pinged("desk", OUTSIDE, "the outside answers by one interface")
        stack.apply(bonded(tmp_path))
        until_pinged("desk", OUTSIDE, "the outside answers by the bond")
        port = next(one["name"] for one in stack.get("/ports") if one["type"] == "bond")
        stack.vsctl("set", "port", port, "bond_mode=balance-slb")
        until(lambda: stack.vsctl("get", "port", port, "bond_mode") == "active-backup", "drift is corrected")
        stack.apply(bonded(tmp_path, ["wan1"]))
        until_pinged("desk", OUTSIDE, "the outside answers by the other interface")
        assert stack.vsctl("list-br") == "bo-a"


def test_a_probe_watches_the_members_of_a_bond(stack: Stack, tmp_path: Path) -> None:
    with rack_switch(DEVICES):
        stack.apply(bonded(tmp_path, mode="active-backup"))
        until_pinged("desk", OUTSIDE, "the outside answers")
        assert "left through wan" in stack.cli("trace", "desk", OUTSIDE, "--send")
