"""A VM on a host that it should not rely on: one of an unconfirmed change, or one in maintenance.

The second host is not a member of the database, so it cannot store anything about its maintenance itself.
"""

import json
from collections.abc import Iterator

import pytest

from tests.support.lab.labs import Lab
from tests.support.vms.domain import Nic
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

SITE = """
name: site
hosts: [hv1, hv2]
networks:
  web: {subnets: 10.1.0.0/24, range: 10.1.0.2-10.1.0.254, libvirt: true}
nodes:
  rack: {kind: lan, interface: eno2, trunk: {web: 101}, hosts: all}
"""
NIC = Nic("52:54:00:aa:00:01", "dhcp", "network", "web")
DOMAIN = f"""
<domain type='qemu'>
  <name>shop</name><memory unit='MiB'>16</memory><os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices><controller type='usb' model='none'/><memballoon model='none'/>{NIC.xml()}</devices>
</domain>
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    file = tmp_path_factory.mktemp("unconfirmed") / "site.yaml"
    file.write_text(SITE)
    with Lab(file).running("--libvirt") as lab:
        lab.machine("hv1").path("/run/shop.xml").write_text(DOMAIN)
        wait_for_network(lab, "hv1")
        lab.run("hv1", "sh", "-c", "virsh define /run/shop.xml && virsh start shop")
        until(lambda: is_plugged(lab, "hv1"), "the VM has joined")
        yield lab


def wait_for_network(site: Lab, host: str) -> None:
    until(lambda: site.succeeds(host, "virsh", "net-info", "web"), f"{host} offers the network")


def is_plugged(site: Lab, host: str) -> bool:
    return any(port["host"] == host and "shop" in port["entity"] for port in site.api(host, "/ports"))


def apply(site: Lab, hosts: str, *options: str) -> None:
    site.file.write_text(SITE.replace("hv1, hv2", hosts))
    site.run("hv1", "vswitchctl", "apply", str(site.file), "--yes", *options)


def migrate(site: Lab, host: str, *options: str) -> str:
    said = site.output("hv1", "vswitchctl", "migrate", "shop", "--to", host, *options)
    assert f"shop now runs on host {host}" in said
    until(lambda: is_plugged(site, host), f"the VM is plugged in on {host}")
    return said


def test_only_a_member_is_listed_as_one_and_can_sign_a_certificate(site: Lab) -> None:
    assert {host["name"]: host["member"] for host in site.api("hv2", "/hosts")} == {"hv1": True, "hv2": False}
    refused = site.output("hv2", "vswitchctl", "pki", "rotate")
    assert "renews the certificate by itself" in refused and "archive" not in refused


def test_a_renamed_network_keeps_its_vms_under_its_old_name_in_libvirt(site: Lab) -> None:
    renamed = SITE.replace("web:", "front:").replace("libvirt: true", "libvirt: web")
    for network, text in (("front", renamed), ("web", SITE)):
        site.file.write_text(text)
        site.run("hv1", "vswitchctl", "apply", str(site.file), "--yes")
        until(lambda network=network: networks_of_vm(site) == [network], f"the VM is in network {network}")
        until(lambda: is_plugged(site, "hv1"), "the VM is plugged in")


def networks_of_vm(site: Lab) -> list[str]:
    (vm,) = site.api("hv1", "/vms")
    return [nic["network"] for nic in vm["nics"]]


def test_a_vm_that_arrives_during_a_maintenance_makes_the_absence_a_failure_again(site: Lab) -> None:
    site.run("hv1", "vswitchctl", "cluster", "maintenance", "hv2")
    site.ok("fail", "mgmt", "hv2")
    assert "host hv2 is off for maintenance" in site.run("hv1", "sh", "-c", "vswitchctl vm list 2>&1")
    site.ok("heal")
    until(lambda: site.succeeds("hv1", "vswitchctl", "cluster", "status", "--wait"), "hv2 is back")
    migrate(site, "hv2", "--force")
    records = "ovsdb-client", "dump", "unix:/run/vswitchctl/intent.sock", "vswitchctl", "Cluster_Record"
    until(lambda: "safe" not in site.run("hv1", *records), "the verdict is withdrawn")
    site.ok("fail", "mgmt", "hv2")
    listed = site.on("hv1", "vswitchctl", "vm", "list")
    assert listed.returncode == 1 and "no data from host hv2" in listed.stderr
    site.ok("heal")
    until(lambda: site.succeeds("hv1", "vswitchctl", "cluster", "status", "--wait"), "hv2 is back")
    site.run("hv1", "vswitchctl", "cluster", "maintenance", "hv2", "--end")
    migrate(site, "hv1")


def test_every_step_towards_an_expiring_host_says_what_the_rollback_cuts(site: Lab) -> None:
    apply(site, "hv1")
    apply(site, "hv1, hv2", "--confirm", "3600")
    wait_for_network(site, "hv2")
    for command in ("migrate shop --to hv2", "evacuate hv1"):
        refused = site.on("hv1", "vswitchctl", *command.split())
        assert refused.returncode == 1 and "vswitchctl confirm site" in refused.stdout + refused.stderr
    assert "unplugs" not in site.output("hv1", "vswitchctl", "status")

    assert "only an unconfirmed change connects it on host hv2" in migrate(site, "hv2", "--force")
    for host in ("hv1", "hv2"):
        status = site.output(host, "vswitchctl", "status")
        assert "The rollback unplugs shop" in status and "All is well" not in status
    assert "unconfirmed" not in migrate(site, "hv1")
    migrate(site, "hv2", "--force")

    # This only shortens the timer, which may expire before the command ends.
    site.on("hv1", "vswitchctl", "apply", str(site.file), "--yes", "--confirm", "1")
    (event,) = until(
        lambda: site.api("hv1", "/events:latest?kind=confirmation.expired"), "expiry", scaled(30)
    )
    assert "The rollback unplugs shop" in event["message"]
    until(
        lambda: "shop:52:54:00:aa:00:01 is down: " in site.output("hv1", "vswitchctl", "vm", "list"),
        "a fault",
    )
    vms = json.loads(site.run("hv1", "vswitchctl", "vm", "list", "--json"))
    assert [(vm["host"], vm["domain"]) for vm in vms] == [("hv2", "shop")]
