"""The step of the site test that destroys all hosts, and restores the site from a backup."""

import json
from itertools import count

from tests.support.documents import block
from tests.support.installed.cluster_steps import form_the_cluster
from tests.support.installed.host import Host
from tests.support.installed.site import (
    DATABASE_ADDRESS,
    FLOATING_IP,
    INTERNET_SERVER,
    NAT_ADDRESS,
    Site,
    assert_only_echo_is_allowed,
    fetch_vm_name,
    source_address,
)
from tests.support.paths import ROOT
from tests.support.waiting import until
from vswitchctl.topology.addresses.automatic import NetworkAddresses
from vswitchctl.topology.load import load

BACKUP = "/root/topologies.db"
DAILY_BACKUPS = "/var/lib/vswitchctl/backups"
SHORT_DELAY = "/run/systemd/system/vswitchctl-backup.timer.d/soon.conf"


def restore_the_site_after_a_total_loss(site: Site) -> None:
    """Follow docs/how-to/back-up-the-database.md. The VMs come back in the other order, on other hosts."""
    site.hv2.run("vswitchctl token create --name monitoring --role viewer")
    tokens = site.hv2.run("vswitchctl token list --json")
    site.hv2.run(block("sh", "vswitchctl db backup"))
    backup = let_the_timer_back_up(site.hv2)
    definitions = {vm: vm.host.run(f"virsh dumpxml --inactive {vm.name}") for vm in site.leases}

    site.on_each_hypervisor(lambda host: host.power_off())
    site.reinstall_all_hosts()
    site.on_each_hypervisor(lambda host: host.install_package(site.package))
    form_the_cluster(site)
    site.hv1.path(BACKUP).write_bytes(backup)
    restore = block("sh", "vswitchctl db restore --yes")
    assert "tokens that were left out: " in site.hv1.run(restore)
    site.hv1.run(restore.replace("--yes", "--yes --with-tokens"))

    assert site.hv3.run("vswitchctl token list --json") == tokens
    site.on_each_hypervisor(
        lambda host: until(lambda: "web" in host.run("virsh net-list --name").split(), "the network is back")
    )
    rivals = [_define_rival(site.hv1, address) for address in site.leases.values()]
    for vm, host in ((site.web2, site.hv2), (site.web1, site.hv3)):
        host.write(f"/root/{vm.name}.xml", definitions[vm])
        host.run(block("sh", "virsh define /root/web1.xml").replace("web1", vm.name))
        vm.attach_console(host)
        assert vm.request_lease() == site.leases[vm]
    for vm, address in site.leases.items():
        assert fetch_vm_name(site.database, address) == vm.name
        assert source_address(vm, site.database, DATABASE_ADDRESS, 5432) == address
    assert source_address(site.web2, site.outside, INTERNET_SERVER, 8000) == NAT_ADDRESS
    assert_only_echo_is_allowed(site.outside, FLOATING_IP)
    for name in rivals:
        site.hv1.run(f"virsh undefine {name}")
    site.wait_for_problems()


def let_the_timer_back_up(host: Host) -> bytes:
    """Shorten the timer's first delay until it has written a new backup, and return that backup."""
    latest = f"ls {DAILY_BACKUPS}/*.db 2>/dev/null | tail -n 1 || true"
    before = host.run(latest)
    host.run("systemctl is-active vswitchctl-backup.timer")
    host.write(SHORT_DELAY, "[Timer]\nOnActiveSec=1\nAccuracySec=1\n")
    host.run("systemctl daemon-reload; systemctl restart vswitchctl-backup.timer")
    until(lambda: host.run(latest) != before, "the timer has written a backup")
    host.run(f"rm -r $(dirname {SHORT_DELAY}); systemctl daemon-reload")
    until(lambda: host.run("systemctl show -P ActiveState vswitchctl-backup") == "inactive\n", "it has ended")
    return host.path(host.run(latest).strip()).read_bytes()


def _define_rival(host: Host, address: str) -> str:
    """Define a new VM that would get `address` if the address were free, and return the VM's name."""
    topology = load(ROOT / "tests/acceptance/shop.yaml").require()
    macs = (f"52:54:01:{number.to_bytes(3).hex(':')}" for number in count())
    mac = next(
        one for one in macs if NetworkAddresses(topology, "web").choose(one, one) == (f"{address}/24",)
    )
    name = f"rival-{address.rpartition('.')[2]}"
    host.write(
        "/root/rival.xml",
        f"<domain type='qemu'><name>{name}</name><memory unit='MiB'>16</memory><os><type>hvm</type></os>"
        f"<devices><interface type='network'><mac address='{mac}'/><source network='web'/></interface>"
        "</devices></domain>",
    )
    host.run("virsh define /root/rival.xml")
    until(
        lambda: any(row["mac"] == mac for row in json.loads(host.run("vswitchctl show interfaces --json"))),
        "the new VM has joined",
    )
    return name
