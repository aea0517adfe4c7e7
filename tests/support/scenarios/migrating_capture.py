"""Capture the packets of a namespace while it migrates. The scenario runs on both datapaths."""

from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.traffic.captures import FastPing, assert_has_each_answered_ping_once, started

MOVER = "10.1.0.3"


def assert_capture_follows_two_migrations(lab: Lab, directory: Path) -> None:
    """Move the namespace `mover` from hv2 to hv1 and back, while the namespace `one` pings it."""
    file, ping = directory / "mover.pcap", FastPing(directory / "ping.log")
    with started(lab.process("hv1", "vswitchctl", "capture", "mover", "icmp", "-w", str(file))) as capture:
        with ping.running(lab, "hv1", "one", MOVER):
            for host in ("hv1", "hv2"):
                lab.run("hv1", "vswitchctl", "migrate", "mover", "--to", host)
                ping.await_replies()
        capture.stop()
    assert_has_each_answered_ping_once(file, ping.output, 150)
