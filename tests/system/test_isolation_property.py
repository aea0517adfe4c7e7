"""On one host, no packet arrives that a randomly generated topology forbids, whatever a station sends."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.isolation.check import check_isolation
from tests.support.isolation.world import single_host

DEFAULT_SEEDS = ()
SEEDS = [pytest.param(seed, marks=[pytest.mark.default] * (seed in DEFAULT_SEEDS)) for seed in range(12)]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_forbidden_packet_arrives(reused: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(reused), seed, tmp_path)
