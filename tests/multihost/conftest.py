"""The hosts that these tests share."""

from collections.abc import Iterator

import pytest

from tests.support.daemon.stack import destroy_all
from tests.support.lab.labs import Lab
from tests.support.lab.segment import Host, three_hosts
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until


@pytest.fixture(scope="session")
def lab() -> Iterator[Lab]:
    """Three hosts, for all tests: each test leaves them as it found them, or heals them."""
    with Lab(TOPOLOGIES / "three-hosts.yaml").running() as it:
        yield it


@pytest.fixture
def healed(lab: Lab) -> Iterator[Lab]:
    """`lab`, made good again afterwards."""
    yield lab
    lab.ok("heal")
    assert lab.status()["faults"] == []
    for host in lab.status()["hosts"]:
        until(lambda host=host: lab.in_sync(host), f"{host} is in sync again")  # type: ignore[misc]


@pytest.fixture(scope="session")
def segment() -> Iterator[dict[str, Host]]:
    """Three hosts by name, without a lab, for all tests of tunnels."""
    with three_hosts() as found:
        yield found


@pytest.fixture(scope="module")
def hosts(segment: dict[str, Host]) -> Iterator[dict[str, Host]]:
    """They have no topology, as the tests of each file find and leave them."""
    yield segment
    destroy_all(segment["hv1"])
