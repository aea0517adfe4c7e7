"""A guest moves between hosts on one physical LAN without tunnels, beside the same by tunnels."""

import re
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.lab.site import Site
from tests.support.migration.guests import OTHER, GuestLab
from tests.support.migration.physical_lan import over_the_lan
from tests.support.migration.records import recorded
from tests.support.waiting import until

pytestmark = [pytest.mark.alone, pytest.mark.usefixtures("at_home")]

MAC, ADDRESS = "52:54:00:aa:00:01", "10.1.0.10"

ADDED = 0.3
"""Seconds that an emulated guest may take for its first answer after the pause, beside other tests."""


class Silence(NamedTuple):
    """Seconds: how long the guest answered no ping of its peer, and how long of that it was paused."""

    whole: float
    pause: float

    @property
    def added(self) -> float:
        return self.whole - self.pause


def silence(hosts: GuestLab) -> Silence:
    """Migrate the guest to the other host."""
    source, before = hosts.where("db"), len(recorded(hosts))
    ping = ("ip", "netns", "exec", "peer", "ping", "-D", "-i", "0.01", ADDRESS)
    with hosts.process("hv3", *ping) as pinging:
        hosts.migrate("db", source, OTHER[source])
        until(lambda: hosts.pinged("db"), "it answers from there")
        hosts.run("hv3", "pkill", "-INT", "-f", " ".join(ping[4:]))
        said, _ = pinging.communicate(timeout=60)
    whole = max(b - a for a, b in pairwise(map(float, re.findall(r"^\[([\d.]+)\] \d+ bytes", said, re.M))))
    until(lambda: len(recorded(hosts)) > before and recorded(hosts)[0].paused_ms, "the pause is recorded")
    return Silence(whole, (recorded(hosts)[0].paused_ms or 0) / 1000)


def test_the_lan_adds_no_more_to_the_pause_than_tunnels_and_one_mac_address_moves(
    hosts: GuestLab, tmp_path: Path
) -> None:
    until(lambda: hosts.pinged("db"), "the guest answers by a tunnel")
    tunnels = silence(hosts)
    file = tmp_path / "lan.yaml"
    file.write_text(over_the_lan(hosts))
    hosts.run("hv3", "vswitchctl", "apply", str(file), "--yes")
    try:
        until(lambda: hosts.pinged("db"), "the guest answers by the LAN")
        with Site(hosts).moves() as moved:
            lan = silence(hosts)
        assert moved == {MAC: 1}
        print(f"added to the pause: {lan.added:.3f} s by the LAN, {tunnels.added:.3f} s by tunnels")
        assert lan.added < max(tunnels.added, 0) + ADDED
    finally:
        hosts.run("hv3", "vswitchctl", "apply", str(hosts.file), "--yes", "--accept", "vm-mtu-changes")
