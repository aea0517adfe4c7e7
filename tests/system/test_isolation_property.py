"""On one host, no packet arrives that a randomly generated topology forbids, whatever a station sends."""

from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.isolation import seeds
from tests.support.isolation.check import check_isolation
from tests.support.isolation.world import single_host
from tests.support.soak.markers import once_on_kernel

DEFAULT_SEEDS = (2, 14)
"""Both examples have a Linux bridge, NAT, and ACLs in a network with DHCP, IPv6 and no router.

If you change the generator, choose seeds that have these features again.
"""

KERNEL_SEEDS = (*DEFAULT_SEEDS, 200, 207)
"""User Mode Linux is slow, so even with --soak it repeats only these examples and those with monitoring."""


def examples(numbers: Iterable[int], always_on_kernel: int | None = None) -> list[object]:
    parameters = []
    for seed in numbers:
        marks = []
        if seed in DEFAULT_SEEDS:
            marks.append(pytest.mark.ci)
        if seed in KERNEL_SEEDS:
            marks.append(pytest.mark.both_datapaths)
        if seed != always_on_kernel:
            marks.append(pytest.mark.soak_on_kernel)
        parameters.append(pytest.param(seed, marks=marks))
    return parameters


@pytest.mark.parametrize("seed", examples(range(16), always_on_kernel=2))
def test_no_forbidden_packet_arrives(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path)


@pytest.mark.parametrize("seed", examples(range(207, 211)))
def test_no_forbidden_packet_arrives_without_acls_or_nat(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_zones=False)


@pytest.mark.both_datapaths
@pytest.mark.parametrize("seed", once_on_kernel(seeds.ONE_HOST))
def test_monitoring_keeps_the_isolation(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, is_monitored=True)


@pytest.mark.parametrize("seed", examples((200, 206, 207, 224)))
def test_an_exit_host_keeps_the_isolation(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_exits=True)


@pytest.mark.parametrize("seed", examples((200, 207), always_on_kernel=200))
def test_dns_replies_open_no_way_around_the_isolation(stack: Stack, tmp_path: Path, seed: int) -> None:
    check_isolation(single_host(stack), seed, tmp_path, has_exits=True, has_names=True)
