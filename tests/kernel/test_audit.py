"""Audit mode on the kernel datapath."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.audit import check_audit_then_enforce


def test_suggested_rules_keep_the_application_working_and_block_a_scan(stack: Stack, tmp_path: Path) -> None:
    check_audit_then_enforce(stack, tmp_path)
