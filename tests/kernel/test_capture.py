"""Packet captures on the kernel datapath."""

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.capture import apply_topology, check_file_has_only_the_pings_of_the_endpoint


def test_the_file_has_only_the_pings_of_the_endpoint(stack: Stack, tmp_path: Path) -> None:
    apply_topology(stack, tmp_path)
    assert stack.vsctl("get", "bridge", "br-seen", "datapath_type") == "system"
    check_file_has_only_the_pings_of_the_endpoint(stack, tmp_path)
