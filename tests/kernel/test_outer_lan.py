"""A NAT router announces its addresses and reaches its outside LAN directly on the kernel datapath."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.outer_lan import check_announcements_and_direct_delivery, outer_lan

__all__ = ["outer_lan"]


def test_neighbours_hear_announcements_and_are_reached_directly(outer_lan: Stack, tmp_path: Path) -> None:
    check_announcements_and_direct_delivery(outer_lan, tmp_path)
