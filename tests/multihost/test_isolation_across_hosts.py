"""On two hosts with tunnels, no packet arrives that a randomly generated topology forbids."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.isolation import seeds
from tests.support.isolation.check import check_isolation
from tests.support.isolation.world import World, two_hosts
from tests.support.soak.markers import for_soak


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with two_hosts(tmp_path_factory.mktemp("lab")) as world:
        yield world


@pytest.mark.parametrize(
    "seed",
    [
        100,
        *for_soak(range(101, 105)),
        pytest.param(105, marks=[pytest.mark.ci, pytest.mark.both_datapaths]),
    ],
)
@pytest.mark.soak_on_kernel
def test_no_forbidden_packet_arrives(world: World, tmp_path: Path, seed: int) -> None:
    check_isolation(world, seed, tmp_path)


@pytest.mark.parametrize(
    "seed", [pytest.param(seeds.TWO_HOSTS[0], marks=pytest.mark.both_datapaths), *seeds.TWO_HOSTS[1:]]
)
def test_monitoring_keeps_the_isolation(world: World, tmp_path: Path, seed: int) -> None:
    check_isolation(world, seed, tmp_path, is_monitored=True)


@pytest.mark.parametrize(
    ("seed", "is_monitored"),
    [(107, False), pytest.param(seeds.KERNEL_TWO_HOSTS, True, marks=pytest.mark.both_datapaths)],
)
@pytest.mark.soak_on_kernel
def test_no_forbidden_packet_arrives_without_acls_or_nat(
    world: World, tmp_path: Path, seed: int, is_monitored: bool
) -> None:
    check_isolation(world, seed, tmp_path, has_zones=False, is_monitored=is_monitored)


@pytest.mark.parametrize("seed", [310, *for_soak([311])])
def test_an_exit_host_keeps_the_isolation(world: World, tmp_path: Path, seed: int) -> None:
    check_isolation(world, seed, tmp_path, has_exits=True)
