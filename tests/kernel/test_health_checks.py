"""Check the targets of a port forward on the kernel datapath."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.health_checks import balanced, check_failure_and_return


def test_failed_targets_get_no_connections_and_return(stack: Stack, tmp_path: Path) -> None:
    with balanced(stack, tmp_path / "balanced.yaml") as servers:
        check_failure_and_return(servers)
