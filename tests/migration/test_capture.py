"""A capture follows a VM through live migrations."""

import re
from pathlib import Path

import pytest

from tests.support.migration.guests import GuestLab
from tests.support.traffic.captures import (
    FastPing,
    assert_has_each_answered_ping_once,
    find_tcpdumps,
    started,
)
from tests.support.waiting import until


@pytest.mark.usefixtures("at_home")
def test_two_migrations_cause_no_gap_and_no_duplicate(hosts: GuestLab, tmp_path: Path) -> None:
    """The command runs on a third host. No daemon knows in advance that virsh will migrate the VM."""
    file, ping = tmp_path / "db.pcap", FastPing(tmp_path / "ping.log")
    until(lambda: hosts.pinged("db"), "the VM replies")
    with started(hosts.process("hv3", "vswitchctl", "capture", "db", "-w", str(file))) as capture:
        with ping.running(hosts, "hv3", "peer", "10.1.0.10"):
            for source, destination in (("hv1", "hv2"), ("hv2", "hv1")):
                hosts.migrate("db", source, destination)
                ping.await_replies()
        until(lambda: not hosts.left("hv2", "db"), "hv2 has deleted the port of the VM")
        output = capture.stop()
    assert re.findall(r"capturing .* host '(\w+)'", output) == ["hv1", "hv2", "hv1"], output
    assert_has_each_answered_ping_once(file, ping.output, 150)
    assert not find_tcpdumps()
