"""`show` finds a VM on another host, and tells whether the VM has taken its lease."""

import json
from typing import Any

from tests.support.migration.guests import GuestLab
from tests.support.waiting import until


def test_another_host_shows_a_joined_vm_and_its_lease(hosts: GuestLab) -> None:
    def shown(*arguments: str) -> Any:
        return json.loads(hosts.run("hv3", "vswitchctl", "show", *arguments, "--json"))

    def leases() -> dict[str, Any]:
        return {row["holder"].partition(":")[0]: row for row in shown("addresses", "named")}

    def counts() -> tuple[int, int]:
        (subnet,) = (row for row in shown("addresses") if row["network"] == "named")
        return subnet["free"], subnet["leased"]

    free, leased = counts()
    vms = {"asks": ("52:54:00:aa:07:01", "dhcp"), "insists": ("52:54:00:aa:07:02", "10.77.0.1/24")}
    try:
        for name, (mac, address) in vms.items():
            hosts.define("hv1", name, mac, address, network="named")
        until(lambda: {leases().get(name, {}).get("lease") for name in vms} == {"inactive"}, "both joined")
        assert counts() == (free - 2, leased)
        for name in vms:
            hosts.boot("hv1", name)
        until(lambda: [leases()[name]["lease"] for name in vms] == ["taken", "not taken"], "both are probed")
        assert counts() == (free - 2, leased + 1)

        address = leases()["asks"]["address"]
        assert hosts.succeeds("hv3", "ip", "netns", "exec", "client", "ping", "-c1", "-W5", address)
        for arguments in (("vm", "named/asks"), ("asks",)):
            vm = shown(*arguments)
            assert (vm["host"], vm["state"], vm["health"]) == ("hv1", "running", "ok")
            assert vm["related"]["interfaces"][0]["addresses"] == [f"{address}/24"]
        assert "asks" in {node["name"] for node in shown("nodes", "--host", "hv1")}
        assert "asks" not in {node["name"] for node in shown("nodes", "--host", "hv2")}
    finally:
        for name in vms:
            hosts.succeeds("hv1", "virsh", "destroy", name)
            hosts.succeeds("hv1", "virsh", "undefine", name)
        until(lambda: vms.keys().isdisjoint(leases()), "the addresses are free again")
