"""Connections that are translated (NAT) go on when the guest moves between hosts on one physical LAN."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.lab.site import Site
from tests.support.migration.guests import OTHER, GuestLab
from tests.support.migration.physical_lan import over_the_lan
from tests.support.migration.traffic import console
from tests.support.paths import ROOT
from tests.support.scenarios.health_checks import wait_for_targets
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("at_home")

OUTSIDE = "203.0.113.1"
CHECKED_PORTS = (8081, 8082)
OPEN = (
    f"""
killall tail nc; ip route replace default via 10.1.0.1; until ping -c1 -W1 {OUTSIDE}; do usleep 100000; done
tail -f /dev/null | nc {OUTSIDE} 5000 >/tmp/out &
tail -f /dev/null | nc -l -p 8080 >/tmp/into &
usleep 100000
""".strip()
    .replace("&\n", "& ")
    .replace("\n", "; ")
)


def translated(hosts: GuestLab, **keys: Any) -> str:
    """The topology on the LAN, which has an outer network, too. keys: of the router."""
    document = yaml.safe_load(over_the_lan(hosts))
    document["networks"]["web"]["gateway"] = "10.1.0.1"
    document["networks"]["wan"] = {"tenant": "red", "subnets": ["198.51.100.0/24"], "gateway": "198.51.100.2"}
    document["nodes"]["rack"]["trunk"]["wan"] = 104
    document["acls"]["opens"].append(
        {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [8080, *CHECKED_PORTS]}
    )
    way = {"to": "default", "via": "198.51.100.1"}
    document["routers"] = {
        "r": {"tenant": "red", "networks": ["web"], "outside": "wan", "routes": [way], **keys}
    }
    return yaml.safe_dump(document)


@contextmanager
def outside(site: Site, address: str) -> Iterator[None]:
    """A machine that sends to the guest, by what the guest opened and by a connection to this address."""
    program = ("env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "scripts.bench.helpers.outside")
    with site.process("ip", "netns", "exec", "world", *program, address, "8080") as running:
        assert running.stdout is not None and running.stdout.readline() == "ready\n"
        try:
            yield
        finally:
            running.terminate()


@pytest.mark.both_datapaths
def test_they_go_on_from_both_sides(hosts: GuestLab, tmp_path: Path) -> None:
    """By a floating address, which the guest's host translates; then by one that a single host does."""
    site = Site(hosts)
    site.start()
    site.machine("world", 104, "198.51.100.1/24", f"{OUTSIDE}/32")
    checked = {"port": 80, "to": [f"db:{port}" for port in CHECKED_PORTS], "check": "/"}
    shared = {"nat": "198.51.100.10", "forwards": [{"port": 8080, "to": "db"}, checked]}
    ways: dict[str, dict[str, Any]] = {
        "198.51.100.11": {"floating": {"198.51.100.11": "db"}},
        "198.51.100.10": shared,
    }
    file = tmp_path / "nat.yaml"
    try:
        for address, keys in ways.items():
            file.write_text(translated(hosts, **keys))
            hosts.run("hv3", "vswitchctl", "apply", str(file), "--yes")
            with outside(site, address):
                with console(hosts, "db") as guest:
                    guest.run(OPEN)
                heard(hosts)
                for port in CHECKED_PORTS:
                    source = hosts.where("db")
                    hosts.migrate("db", source, OTHER[source])
                    heard(hosts)
                    if keys is shared:
                        check_that_probes_follow_the_vm(hosts, port)
    finally:
        hosts.run("hv3", "vswitchctl", "apply", str(hosts.file), "--yes", "--accept", "vm-mtu-changes")


def check_that_probes_follow_the_vm(hosts: GuestLab, port: int) -> None:
    """Open one of the VM's checked ports. Only a probe that passes can move all connections to that port."""
    with console(hosts, "db") as guest:
        guest.run(f"mkdir -p /tmp/{port}; echo {port} >/tmp/{port}/index.html")
        guest.run(f"httpd -f -p {port} -h /tmp/{port} & echo $! >/tmp/httpd.pid")
        try:
            wait_for_targets(Site(hosts).namespace("world"), 80, {str(port)}, timeout=10)
        finally:
            guest.run("kill $(cat /tmp/httpd.pid); wait $(cat /tmp/httpd.pid)")


def heard(hosts: GuestLab) -> None:
    """Wait until more comes by both connections."""
    with console(hosts, "db") as guest:
        for name in ("out", "into"):
            before = int(guest.run(f"wc -c </tmp/{name}")[1])
            until(
                lambda at=before, name=name: int(guest.run(f"wc -c </tmp/{name}")[1]) > at,
                f"'{name}' goes on",
            )  # type: ignore[misc]
