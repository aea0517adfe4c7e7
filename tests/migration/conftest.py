"""Three hosts with a libvirtd each, and a guest that moves between them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.migration.guests import GuestLab

TOPOLOGY = Path(__file__).with_name("hosts.yaml")


HOMES = {"db": "hv1", "web": "hv2"}


@pytest.fixture(scope="package")
def hosts(datapath: str) -> Iterator[GuestLab]:
    """`db` runs on hv1 and `web` on hv2: see `at_home`."""
    lab = GuestLab(TOPOLOGY)
    try:
        lab.up("--libvirt")
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {datapath}
        lab.define("hv1", "db", "52:54:00:aa:00:01", "10.1.0.10/24")
        lab.define("hv2", "web", "52:54:00:aa:00:02", "10.1.0.20/24")
        lab.boot("hv1", "db")
        lab.boot("hv2", "web")
        yield lab
    finally:
        lab.end_guests()
        lab.down()


@pytest.fixture(scope="module")
def at_home(hosts: GuestLab) -> Iterator[None]:
    """Wherever a file's tests take the guests, the next one's find them where they began."""
    yield
    for name, home in HOMES.items():
        if hosts.where(name) != home:
            hosts.migrate(name, hosts.where(name), home)
