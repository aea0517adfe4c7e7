"""A VM keeps the address that was chosen for its name, and its port group, wherever it runs or is made."""

import json
from collections.abc import Iterator
from contextlib import closing
from itertools import product
from pathlib import Path

import pytest

from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.vms.virt_install import virt_install_in_lab
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

ADDRESS = "10.5.0.11"
HTTP, ECHO = 80, 7

PORT_GROUPS = "    portgroups: {default: {acls: answers}}\n"
WITH_WEB_GROUP = "    portgroups: {default: {acls: answers}, web: {acls: only-http}}\n"
ONLY_HTTP = "  only-http: [{direction: in, action: allow, protocol: tcp, ports: 80}]\n"


@pytest.fixture
def site(hosts: GuestLab, tmp_path: Path) -> Iterator[GuestLab]:
    text = hosts.file.read_text().replace(PORT_GROUPS, WITH_WEB_GROUP) + ONLY_HTTP
    file = tmp_path / "hosts.yaml"
    file.write_text(text.replace("dhcp: true", 'dhcp: {records: {"*.apps": named/shop}}'))
    hosts.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    yield hosts
    for host, verb in product(HYPERVISORS, ("destroy", "undefine")):
        hosts.succeeds(host, "virsh", verb, "shop")
    hosts.run("hv1", "vswitchctl", "apply", str(hosts.file), "--yes", "--overwrite")


def install(site: GuestLab, host: str) -> str:
    """Create the VM with a new UUID and a new MAC address, and return the address of its first lease."""
    with closing(
        virt_install_in_lab(site, host, "virt-install --network network=named,portgroup=web", "shop")
    ) as vm:
        vm.wait_for(" is ready")
        _, output = vm.run("ip link set eth0 up; udhcpc -i eth0 -n -q -t 60 -T 1 -s /lease")
    return output.partition("lease of ")[2].partition(" ")[0]


def at_client(site: GuestLab, *argv: str) -> str:
    return site.output("hv3", "ip", "netns", "exec", "client", *argv)


def connects(site: GuestLab, address: str, port: int) -> bool:
    probe = "timeout", str(scaled(2)), "bash", "-c", f"exec 3<>/dev/tcp/{address}/{port}"
    return site.succeeds("hv3", "ip", "netns", "exec", "client", *probe)


def check_address_name_and_acl(site: GuestLab) -> None:
    until(lambda: connects(site, ADDRESS, HTTP), "the VM serves HTTP at its address")
    assert not connects(site, ADDRESS, ECHO), "the ACL of the port group allows only HTTP"
    reply = at_client(site, "busybox", "nslookup", "cart.apps.named.internal", "10.5.0.254")
    assert f"Address: {ADDRESS}" in reply


def nic_on(site: GuestLab, host: str) -> dict:
    interfaces = [one for one in site.api("hv3", "/interfaces") if one["domain"] == "shop"]
    return interfaces[0] if [one["host"] for one in interfaces] == [host] else {}


def test_a_chosen_address_holds_through_a_migration_and_a_new_vm(site: GuestLab) -> None:
    site.run("hv2", "vswitchctl", "vm", "address", "moving", "named/shop", ADDRESS)
    assert install(site, "hv1") == ADDRESS
    check_address_name_and_acl(site)
    first = until(lambda: nic_on(site, "hv1"), "hv3 knows the VM")
    assert (first["portgroup"], first["acls"]) == ("web", ["only-http"])

    site.migrate("shop", "hv1", "hv2", "--persistent", "--undefinesource")
    assert until(lambda: nic_on(site, "hv2"), "hv3 knows the new host")["addresses"] == [f"{ADDRESS}/24"]
    check_address_name_and_acl(site)

    # If hv1 kept its record of the old VM, the new VM would be only a namesake.
    site.virsh("hv2", "destroy", "shop")
    site.virsh("hv2", "undefine", "shop")
    assert install(site, "hv2") == ADDRESS
    check_address_name_and_acl(site)
    assert until(lambda: nic_on(site, "hv2"), "hv3 knows only the new VM")["mac"] != first["mac"]


def test_a_vm_with_its_own_address_is_told_the_command_that_keeps_it(site: GuestLab) -> None:
    site.run("hv1", "vswitchctl", "vm", "address", "moving", "named/shop", ADDRESS)
    with closing(virt_install_in_lab(site, "hv1", "virt-install --network network=named", "shop")) as vm:
        vm.wait_for(" is ready")
        assert vm.succeeds("ip link set eth0 up; ip address add 10.5.0.77/24 dev eth0")

    def find_remedy() -> str:
        problems = site.api("hv1", "/status")["problems"]
        return next((one["remedy"] for one in problems if "wrong address 10.5.0.77" in one["reason"]), "")

    remedy = until(find_remedy, "the health check finds the address")
    assert "write 'shop: 10.5.0.77' under 'addresses' in network named" in remedy
    assert not connects(site, "10.5.0.77", ECHO)
    command = remedy.partition("or run: ")[2].split()
    plan = json.loads(site.on("hv3", *command, "--dry-run", "--json").stdout)
    (renumbered,) = [one for one in plan["interruptions"] if one["kind"] == "renumbered"]
    assert renumbered["message"].startswith(f"renumbers shop from {ADDRESS} to 10.5.0.77.")
    site.run("hv3", *command)
    until(lambda: connects(site, "10.5.0.77", ECHO), "the VM works with its own address")
    assert "shop: 10.5.0.77" in site.run("hv1", "vswitchctl", "export", "moving")

    taking = "vswitchctl", "vm", "address", "moving", "named/other", "10.5.0.77"
    assert "already used by VM 'shop'" in site.on("hv1", *taking).stderr
    site.run("hv1", "vswitchctl", "vm", "address", "moving", "named/shop", "auto")
    present = nic_on(site, "hv1")["addresses"]
    assert present == ["10.5.0.77/24"], "a VM without an entry keeps its address"
    planned = site.on("hv1", *taking, "--dry-run")
    assert (planned.returncode, "renumbers shop from 10.5.0.77" in planned.stdout) == (2, True)
    refused = site.on("hv1", *taking)
    assert "renumbers shop from 10.5.0.77" in refused.stdout
    assert "add --accept vm-renumbered" in refused.stderr
    assert "add --yes" in site.on("hv1", *taking, "--accept", "vm-renumbered").stderr
    assert nic_on(site, "hv1")["addresses"] == present
