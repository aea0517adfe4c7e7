"""A VM follows every change directly after its migration, even if its former host is switched off."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.lab.releases import installed
from tests.support.migration.guests import GuestLab
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until

HOSTS = ("hv1", "hv2", "hv3")

TOPOLOGY = """
name: site
hosts: [hv1, hv2, hv3]
networks:
  web:
    subnets: 10.1.0.0/24
    range: 10.1.0.100-10.1.0.199
    dhcp: {address: 10.1.0.254}
    libvirt: true
    addresses: {moved: MOVED, native: NATIVE}
    portgroups: {default: {acls: open}, closed: {acls: only-http}}
acls:
  open: [{direction: in, action: allow}]
  only-http: [{direction: in, action: allow, protocol: tcp, ports: 80}]
nodes:
  rack: {kind: lan, hosts: all, interface: eno2, trunk: {web: 101}}
  peer: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web, ip: 10.1.0.5/24}}}
"""

FIRST, SECOND = "10.1.0.21", "10.1.0.22"


def write_topology(file: Path, moved: str, native: str) -> Path:
    file.write_text(TOPOLOGY.replace("MOVED", moved).replace("NATIVE", native))
    return file


@pytest.fixture
def lab(tmp_path: Path, old_hosts: tuple[str, ...]) -> Iterator[GuestLab]:
    """The VM `moved` runs on hv1, and `native` is defined on hv2. `old_hosts` run the previous release."""
    lab = GuestLab(write_topology(tmp_path / "site.yaml", FIRST, SECOND))
    try:
        with pytest.MonkeyPatch.context() as patch:
            if old_hosts:
                patch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
                patch.setenv("PYTHONSAFEPATH", "1")
            lab.up("--libvirt")
        for host in HOSTS:
            if old_hosts and host not in old_hosts:
                lab.run(host, "vswitchctl", "restart")
            until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are in sync")
        lab.define("hv1", "moved", "52:54:00:aa:00:01", "dhcp", network="web")
        lab.define("hv2", "native", "52:54:00:aa:00:02", "dhcp", network="web")
        lab.boot("hv1", "moved")
        until(lambda: serves_http(lab, FIRST), "the VM has its address")
        yield lab
    finally:
        lab.end_guests()
        lab.down()


def serves_http(lab: GuestLab, address: str) -> bool:
    return lab.at_peer("timeout", "2", "bash", "-c", f"exec 3<>/dev/tcp/{address}/80")


def swap(lab: GuestLab, moved: str, native: str) -> None:
    """Assign the addresses, and check that the VM's next lease follows."""
    lab.run("hv2", "vswitchctl", "apply", str(write_topology(lab.file, moved, native)), "--yes")
    with closing(lab.console("hv2", "moved")) as console:
        _, output = console.run("killall udhcpc; udhcpc -i eth0 -n -q -t 20 -T 1 -s /lease")
    assert f"lease of {moved} " in output
    until(lambda: lab.at_peer("ping", "-c1", "-W1", moved), "the VM answers at its new address")


@pytest.mark.parametrize(
    "old_hosts", [(), ("hv1",), ("hv2", "hv3")], ids=["one_release", "old_source", "old_destination"]
)
def test_an_evacuated_vm_follows_changes_at_once(lab: GuestLab, old_hosts: tuple[str, ...]) -> None:
    lab.virsh("hv1", "migrate-setmaxdowntime", "moved", "5000")  # See `GuestLab.migrate_command`.
    # A lab of the previous release has no certificates, without which only a source of that release migrates.
    options = ["--plain"] if old_hosts and "hv1" not in old_hosts else []
    lab.run("hv1", "vswitchctl", "evacuate", "hv1", "--to", "hv2", *options)
    swap(lab, SECOND, FIRST)
    swap(lab, FIRST, SECOND)

    assert "is safe to switch off" in lab.run("hv2", "vswitchctl", "cluster", "maintenance", "hv1")
    lab.ok("fail", "shutdown", "hv1")
    swap(lab, SECOND, FIRST)

    lab.virsh("hv2", "destroy", "moved")
    edit = "virsh dumpxml moved | sed \"s/network='web'/& portgroup='closed'/\" | virsh define /dev/stdin"
    lab.run("hv2", "sh", "-c", edit)
    lab.boot("hv2", "moved")
    until(lambda: serves_http(lab, SECOND), "the VM serves HTTP in its new port group")
    assert not lab.at_peer("ping", "-c1", "-W2", SECOND), "the new port group allows only HTTP"

    migrations = json.loads(lab.run("hv2", "vswitchctl", "migrations", "--json"))
    assert [migration["outcome"] for migration in migrations] == ["finished"]
    assert "claim is refused" not in lab.output("hv2", "vswitchctl", "doctor")
