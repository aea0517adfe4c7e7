"""After a power cut of the whole site, nothing that was revoked, denied or expired comes back."""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.database.log_damage import DAMAGES, LOG, tear_a_write
from tests.support.lab.labs import Lab
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

HOSTS = "hv1", "hv2", "hv3"

SITE = """\
name: outage
hosts: [hv1, hv2, hv3]
networks: {office: {subnets: 10.7.0.0/24}}
acls: {guard: [{direction: in, action: ACTION}]}
nodes:
  rack: {kind: lan, hosts: all, interface: eno2, network: office}
  desk: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: office, ip: 10.7.0.5/24}}}
  printer: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: office, ip: 10.7.0.6/24}}}
  safe: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: office, ip: 10.7.0.7/24, acls: guard}}}
"""
PRINTER, SAFE = "10.7.0.6", "10.7.0.7"


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    lab = Lab(tmp_path / "outage.yaml")
    lab.file.write_text(SITE.replace("ACTION", "allow"))
    with lab.running():
        until(lambda: reaches(lab, SAFE), "the network works")
        yield lab


def reaches(lab: Lab, address: str) -> bool:
    return lab.succeeds("hv2", "ip", "netns", "exec", "desk", "ping", "-c1", "-W1", address)


def close_the_safe(lab: Lab, host: str, *options: str) -> None:
    command = 'text=$1; shift; printf %s "$text" | vswitchctl apply - --yes "$@"'
    lab.run(host, "sh", "-ec", command, "sh", SITE.replace("ACTION", "deny"), *options)
    until(lambda: not reaches(lab, SAFE), "the ACL denies")


def log_of(lab: Lab, host: str) -> Path:
    return lab.machine(host).directory / LOG


def database(lab: Lab, host: str) -> dict:
    return json.loads(lab.on(host, "vswitchctl", "db", "status", "--json").stdout)


def await_whole_cluster(lab: Lab) -> None:
    def is_whole(host: str) -> bool:
        view = database(lab, host)
        reachable = [member["reachable"] for member in view["members"]]
        return view["writable"] and not view["is_rejoining"] and reachable == [True] * len(HOSTS)

    until(lambda: all(map(is_whole, HOSTS)), "the cluster has its three members again")


@pytest.mark.parametrize("damage", ["lost records", "an empty file"])
def test_a_damaged_member_and_an_outdated_one_wait_for_the_intact_one(lab: Lab, damage: str) -> None:
    """The changes are made on hv3, so hv2 acknowledges them only as a part of the majority."""
    lab.run("hv3", "vswitchctl", "token", "create", "--role", "admin", "--name", "leaver")
    lab.ok("fail", "host", "hv1")
    until(
        lambda: lab.succeeds("hv3", "vswitchctl", "token", "create", "--role", "viewer", "--name", "x"),
        "a quorum",
    )
    close_the_safe(lab, "hv3", "--no-wait")
    position = log_of(lab, "hv2").stat().st_size
    lab.run("hv3", "vswitchctl", "token", "revoke", "leaver")
    for host in ("hv2", "hv3"):
        lab.ok("fail", "host", host)
    DAMAGES[damage](log_of(lab, "hv2"), position)
    damaged = log_of(lab, "hv2").read_bytes()

    for host in ("hv1", "hv2"):
        lab.ok("heal", host)
    until(lambda: reaches(lab, PRINTER), "hv2 has built its saved networks")
    assert not reaches(lab, SAFE)
    assert not database(lab, "hv1")["writable"]
    assert database(lab, "hv2")["is_rejoining"]
    for command in (("status",), ("doctor",), ("db", "status")):
        assert "does not vote" in " ".join(lab.output("hv2", "vswitchctl", *command).split()), command
    copies = log_of(lab, "hv2").parent.glob("backups/intent.db.damaged-*")
    assert [copy.read_bytes() for copy in copies] == ([damaged] if damaged else [])
    lab.ok("fail", "host", "hv2")  # A second power cut must not give the vote back.
    lab.ok("heal", "hv2")

    lab.ok("heal", "hv3")
    await_whole_cluster(lab)
    for host in HOSTS:
        assert "leaver" not in lab.run(host, "vswitchctl", "token", "list")
    until(lambda: lab.succeeds("hv2", "vswitchctl", "status"), "all is well")
    assert reaches(lab, PRINTER) and not reaches(lab, SAFE)


def test_an_expired_change_is_rolled_back_by_two_members_with_torn_writes(lab: Lab) -> None:
    """The host that took the change stays off."""
    seconds = int(scaled(20))
    close_the_safe(lab, "hv1", "--confirm", str(seconds), "--json")
    expiry = time.monotonic() + seconds
    for host in HOSTS:
        lab.ok("fail", "host", host)
        tear_a_write(log_of(lab, host))
    time.sleep(max(0, expiry - time.monotonic()))
    for host in ("hv2", "hv3"):
        lab.ok("heal", host)
    until(lambda: database(lab, "hv2")["writable"], "the two members have a quorum")

    def is_rolled_back() -> bool:
        return "not confirmed in time" in lab.output("hv2", "vswitchctl", "history", "outage")

    until(is_rolled_back, "the change is rolled back", seconds / 2)
    until(lambda: reaches(lab, SAFE), "the ACL allows again")
