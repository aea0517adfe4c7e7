"""The kernel datapath samples packets for an sFlow collector."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.sflow import BRIDGE, check_samples


def test_the_collector_counts_the_packets(stack: Stack, tmp_path: Path) -> None:
    check_samples(stack, tmp_path)
    assert stack.vsctl("get", "Bridge", BRIDGE, "datapath_type") == "system"
