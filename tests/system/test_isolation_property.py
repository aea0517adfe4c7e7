"""On one host, no packet arrives that a randomly generated topology forbids, whatever a station sends."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.isolation import seeds
from tests.support.isolation.check import check_isolation
from tests.support.isolation.world import single_host

pytestmark = pytest.mark.both_datapaths

DEFAULT_SEEDS = (2, 14)
"""Both examples have a Linux bridge, NAT, and ACLs in a network with DHCP, IPv6 and no router.

If you change the generator, choose seeds that have these features again.
"""

SEEDS = [pytest.param(seed, marks=pytest.mark.default if seed in DEFAULT_SEEDS else ()) for seed in range(16)]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_forbidden_packet_arrives(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path)


@pytest.mark.parametrize("seed", range(207, 211))
def test_no_forbidden_packet_arrives_without_acls_or_nat(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_zones=False)


@pytest.mark.parametrize("seed", seeds.ONE_HOST)
def test_monitoring_keeps_the_isolation(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, is_monitored=True)


@pytest.mark.parametrize("seed", (200, 206, 207, 224))
def test_an_exit_host_keeps_the_isolation(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_exits=True)


@pytest.mark.parametrize("seed", (200, 207))
def test_dns_replies_open_no_way_around_the_isolation(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_exits=True, has_names=True)
