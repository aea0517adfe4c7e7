"""Other ways for a guest to get to another host than a live migration that both daemons see."""

import json
import re

from tests.support.migration.guests import INTENT, GuestLab
from tests.support.migration.records import recorded
from tests.support.waiting import PATIENCE, until
from vswitchctl.model.views.migrations import Outcome
from vswitchctl.vms.recovery.restarted_vms import PRUNE_INTERVAL


def test_the_daemon_of_the_host_it_goes_to_was_away_meanwhile(hosts: GuestLab) -> None:
    hosts.ok("fail", "daemon", "hv2")
    hosts.migrate("db", "hv1", "hv2")
    assert not hosts.pinged("db")
    hosts.ok("heal")
    until(lambda: hosts.pinged("db"), "it answers from hv2")
    assert hosts.moves("db")
    hosts.migrate("db", "hv2", "hv1")
    until(lambda: hosts.pinged("db"), "it answers from hv1 again")
    until(lambda: not hosts.moves("db"), "nothing is left of it", PRUNE_INTERVAL + PATIENCE)


def test_a_migration_completes_while_the_daemon_of_the_source_is_stopped(hosts: GuestLab) -> None:
    hosts.ok("fail", "daemon", "hv1")
    try:
        hosts.migrate("db", "hv1", "hv2")
        until(lambda: hosts.pinged("db"), "it answers from hv2")
    finally:
        hosts.ok("heal")
    until(lambda: hosts.left("hv1", "db") == "", "hv1 has removed its port")
    assert hosts.pinged("db", patience=5)
    hosts.migrate("db", "hv2", "hv1")
    until(lambda: hosts.pinged("db"), "it answers from hv1 again")


def test_a_false_claim_takes_no_running_vm_from_a_host_whose_daemon_is_stopped(hosts: GuestLab) -> None:
    claim = {"host": "hv2", "topology": "moving", "node": "db", "ported": True, "running": True}
    insertion = json.dumps(["vswitchctl", {"op": "insert", "table": "Arrival", "row": claim}])
    refusal = "host hv1 keeps its VMs: its libvirt still runs db"
    log = hosts.machine("hv3").path("/var/lib/vswitchctl/daemon.log")
    for host in ("hv1", "hv2"):  # The daemon of hv2 would withdraw the claim.
        hosts.ok("fail", "daemon", host)
    try:
        hosts.run("hv3", "ovsdb-client", "transact", f"unix:{INTENT}", insertion)
        until(lambda: refusal in log.read_text(), "a member has asked libvirt")
        assert hosts.pinged("db", patience=5)
    finally:
        hosts.ok("heal")
    until(lambda: hosts.left("hv2", "db") == "", "hv2 has withdrawn the claim")


def test_it_is_reached_where_it_runs_while_its_memory_is_still_fetched(hosts: GuestLab) -> None:
    """By post-copy there is no way back once it runs there, so nothing waits for the end."""
    address = hosts.management("hv2")
    way = "--postcopy", "--bandwidth", "8", "--postcopy-bandwidth", "4"
    uris = f"qemu+tcp://{address}/system", f"tcp://{address}"
    with hosts.process("hv1", "virsh", "migrate", "--live", *way, "db", *uris) as migrating:
        until(lambda: hosts.succeeds("hv1", "virsh", "migrate-postcopy", "db"), "it runs there")
        until(lambda: hosts.pinged("db"), "it answers from there")
        assert migrating.poll() is None, "memory is still fetched"
        told, _ = migrating.communicate(timeout=120)
    assert migrating.returncode == 0, told
    hosts.run("hv2", "vswitchctl", "migrate", "db", "--to", "hv1", "--post-copy")
    assert hosts.pinged("db", patience=30)


def test_a_namespace_goes_with_its_connections_and_back(hosts: GuestLab) -> None:
    """Twice, for where it was before must not matter."""

    def reaches() -> bool:
        return hosts.at_peer("ping", "-c1", "-W1", "10.1.0.4")

    def finished() -> tuple[str, str] | None:
        last = recorded(hosts)[0]
        return (last.domain, last.to_host) if last.outcome is Outcome.FINISHED else None

    for _ in range(2):
        hosts.run("hv1", "ip", "netns", "exec", "gate", "ping", "-c1", "-W5", "-e", "4242", "10.1.0.3")
        for source, target in (("hv1", "hv2"), ("hv2", "hv1")):
            hosts.run(source, "vswitchctl", "migrate", "gate", "--to", target)
            until(lambda: "gate" not in hosts.run(source, "ip", "netns"), "nothing is left of it")  # noqa: B023
            until(reaches, "it answers from there")
            until(lambda: finished() == ("gate", target), "it is recorded")  # noqa: B023
            listed = json.loads(hosts.run(target, "vswitchctl", "conns", "gate", "--host", target, "--json"))
            assert 4242 in {one["original"]["icmp_id"] for one in listed}, listed
        until(lambda: not hosts.moves("gate"), "nothing is left of it", PRUNE_INTERVAL + PATIENCE)


def test_a_host_is_evacuated_of_what_can_go(hosts: GuestLab) -> None:
    """Broken off first: what is on its way stays. `stray` is in no topology, so a host has to be named."""
    hosts.define("hv1", "stray", "52:54:00:aa:00:99", "10.1.0.99/24")
    slow = hosts.process("hv1", "vswitchctl", "evacuate", "hv1", "--bandwidth", "1", "--json")
    with slow:
        until(lambda: hosts.ported("hv2", "db"), "a guest is on its way")
        hosts.run("hv1", "pkill", "-INT", "-f", "vswitchctl evacuate")
        told, _ = slow.communicate(timeout=60)
    results = {one["guest"]: one for one in json.loads(told)}
    assert slow.returncode == 1
    assert re.search("abort|cancel", results["db"]["error"]), told
    assert "--to HOST" in results["stray"]["error"]
    until(lambda: hosts.pinged("db"), "it answers from where it was")
    told = hosts.run("hv1", "vswitchctl", "evacuate", "hv1", "--to", "hv2", "--to", "hv3", "--json")
    went = {one["guest"]: one["to"] for one in json.loads(told)}
    # A namespace goes at once, so it may have gone before the rest was broken off.
    hosts.run(went.get("gate") or results["gate"]["to"], "vswitchctl", "migrate", "gate", "--to", "hv1")
    assert set(went.values()) == {"hv2", "hv3"}, "they are spread"
    assert hosts.virsh("hv1", "list", "--all", "--name").split() == []
    assert hosts.virsh(went["stray"], "list", "--name", "--inactive").split() == ["stray"]
    assert hosts.pinged("db", patience=30)
    hosts.virsh(went["stray"], "undefine", "stray")
    # Shut off, it goes by its definition, and has its network where it starts.
    hosts.virsh(went["db"], "destroy", "db")
    hosts.run(went["db"], "vswitchctl", "migrate", "db", "--to", "hv1")
    hosts.boot("hv1", "db")
    until(lambda: hosts.pinged("db"), "it answers from hv1 again")
