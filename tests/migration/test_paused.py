"""A VM that joined by name migrates while it is paused, several times in a row."""

import json
import time
from itertools import pairwise

from tests.support.migration.guests import INTENT, GuestLab
from tests.support.waiting import until
from vswitchctl.features.libvirt_networks.joined_nic_reports import SETTLED
from vswitchctl.vms.migration.result import RECORD_TIMEOUT

HOSTS = ("hv1", "hv2", "hv3")


def place(hosts: GuestLab) -> tuple[str, list[str]] | None:
    """Return the host and the addresses of the VM, or None if it has not joined."""
    node = hosts.api("hv3", "/topologies/moving")["document"]["nodes"].get("asleep")
    return node and (node["host"], [ip for nic in node["interfaces"].values() for ip in nic["ip"]])


def test_migrate_returns_promptly_and_the_vm_keeps_its_address(hosts: GuestLab) -> None:
    """`migrate` waits for the source host's part of the record, and returns without it after a timeout."""
    hosts.define("hv1", "asleep", "52:54:00:aa:00:09", "dhcp", network="named")
    try:
        hosts.virsh("hv1", "start", "--paused", "asleep")
        _, addresses = until(lambda: place(hosts), "the VM has joined")
        for source, to in pairwise(("hv1", "hv2", "hv1", "hv2", "hv3", "hv2", "hv3")):
            began = time.monotonic()
            result = json.loads(hosts.run(source, "vswitchctl", "migrate", "asleep", "--to", to, "--json"))
            assert time.monotonic() - began < RECORD_TIMEOUT, (source, to)
            steps = [step["step"] for step in result["record"]["steps"]]
            assert ("source-cleared" in steps) == bool(result["record"]["handover"]), (source, to)
        hosts.virsh("hv3", "destroy", "asleep")

        def reporters() -> list[str]:
            query = {"op": "select", "table": "Member", "where": [["mac", "==", "52:54:00:aa:00:09"]]}
            reply = hosts.run(
                "hv3", "ovsdb-client", "query", f"unix:{INTENT}", json.dumps(["vswitchctl", query])
            )
            return [row["host"] for row in json.loads(reply)[0]["rows"]]

        until(lambda: reporters() == ["hv3"], "the other hosts have given the VM up", 3 * SETTLED)
        assert place(hosts) == ("hv3", addresses)
        hosts.run("hv3", "vswitchctl", "migrate", "asleep", "--to", "hv1")
        until(lambda: place(hosts) == ("hv1", addresses), "the cold migration has ended")
    finally:
        for host in HOSTS:
            hosts.succeeds(host, "virsh", "destroy", "asleep")
            hosts.succeeds(host, "virsh", "undefine", "asleep")
