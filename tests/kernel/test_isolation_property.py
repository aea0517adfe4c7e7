"""On the kernel datapath, no packet arrives that a randomly generated topology forbids."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.isolation import seeds
from tests.support.isolation.check import check_isolation
from tests.support.isolation.world import World, single_host, two_hosts


@pytest.fixture(scope="module")
def lab_world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with two_hosts(tmp_path_factory.mktemp("lab")) as world:
        yield world


@pytest.mark.parametrize("seed", range(207, 211))
def test_no_forbidden_packet_arrives(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_zones=False)


def test_no_forbidden_packet_passes_acls_or_nat(stack: Stack, tmp_path: Path) -> None:
    """Each sender sends only a sample of its probes, so that this test also suits the emulated VM."""
    check_isolation(single_host(stack), 2, tmp_path, max_probes=300)


def test_monitoring_keeps_the_isolation(stack: Stack, tmp_path: Path) -> None:
    check_isolation(single_host(stack), seeds.KERNEL_WITH_ZONES, tmp_path, max_probes=200, is_monitored=True)


def test_no_forbidden_packet_arrives_across_hosts(lab_world: World, tmp_path: Path) -> None:
    check_isolation(lab_world, 107, tmp_path, has_zones=False)


def test_monitoring_keeps_the_isolation_across_hosts(lab_world: World, tmp_path: Path) -> None:
    check_isolation(lab_world, seeds.KERNEL_TWO_HOSTS, tmp_path, has_zones=False, is_monitored=True)


@pytest.mark.parametrize(("seed", "is_monitored"), [(105, False), (seeds.TWO_HOSTS[0], True)])
def test_no_forbidden_packet_passes_acls_or_nat_across_hosts(
    lab_world: World, tmp_path: Path, seed: int, is_monitored: bool
) -> None:
    check_isolation(lab_world, seed, tmp_path, is_monitored=is_monitored)
