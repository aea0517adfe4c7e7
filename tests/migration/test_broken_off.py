"""Guests away from home: plans of what is applied stay empty, and a host that dies is no end."""

import pytest

from tests.support.migration.guests import OTHER, GuestLab
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("at_home")


def test_the_plan_of_what_is_applied_is_empty_wherever_its_guests_are(hosts: GuestLab) -> None:
    def plan() -> str:
        """Exit code 0 is no changes."""
        return hosts.run("hv1", "vswitchctl", "plan", str(hosts.file))

    until(lambda: hosts.in_sync("hv1") and hosts.in_sync("hv2"), "both are in sync")
    source = hosts.where("db")
    plan()
    hosts.run(source, "vswitchctl", "migrate", "db", "--to", OTHER[source])
    until(lambda: hosts.left(source, "db") == "", "nothing of it is left")
    until(lambda: hosts.in_sync("hv1") and hosts.in_sync("hv2"), "both are in sync")
    plan()


def test_a_guest_that_moved_twice_starts_at_home_when_its_host_died(hosts: GuestLab) -> None:
    def reached() -> bool:
        return hosts.succeeds("hv1", "ip", "netns", "exec", "gate", "ping", "-c1", "-W1", "10.1.0.10")

    if hosts.where("db") != "hv1":
        hosts.migrate("db", "hv2", "hv1")
    definition = hosts.virsh("hv1", "dumpxml", "--inactive", "db")
    for source, target in (("hv1", "hv2"), ("hv2", "hv3")):
        hosts.run(source, "vswitchctl", "migrate", "db", "--to", target)
    until(reached, "it answers from hv3")
    hosts.ok("fail", "host", "hv3")
    file = hosts.machine("hv1").path("/run/db.xml")
    file.write_text(definition)
    hosts.virsh("hv1", "define", "/run/db.xml")
    hosts.boot("hv1", "db")
    until(reached, "it has its network at home")
    hosts.ok("heal")
    until(lambda: hosts.in_sync("hv3"), "hv3 is back")
    hosts.virsh("hv3", "undefine", "db")
    until(lambda: hosts.pinged("db"), "its peer on hv3 reaches it")
