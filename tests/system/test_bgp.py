"""The BGP guide works with two real BIRD daemons."""

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.bgp import check_guide

pytestmark = pytest.mark.both_datapaths


def test_packets_follow_the_announced_routes(stack: Stack, tmp_path: Path) -> None:
    check_guide(stack, tmp_path)
