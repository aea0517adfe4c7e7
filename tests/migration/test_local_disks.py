"""Migrate a VM with local disks. Every command is typed on hv3, which is neither source nor destination."""

import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.vms.domain import domain
from tests.support.waiting import until

IMAGES = "/var/lib/libvirt/local-images"
DISK, SEED = f"{IMAGES}/store.raw", f"{IMAGES}/seed.raw"
MIB = 2**20


def define(hosts: GuestLab, host: str, name: str) -> None:
    disks = "".join(
        f"<disk type='file'><driver type='raw'/><source file='{path}'/><target dev='{target}'/>{more}</disk>"
        for path, target, more in ((DISK, "vda", ""), (SEED, "vdb", "<readonly/>"))
    )
    hosts.machine(host).path("/run/disk-vm.xml").write_text(domain(name, [], f"/run/{name}.console", disks))
    hosts.virsh(host, "define", "/run/disk-vm.xml")


def disk(hosts: GuestLab, host: str) -> Path:
    return hosts.machine(host).path(DISK)


@pytest.fixture
def content(hosts: GuestLab) -> Iterator[bytes]:
    """Start the VM `store` on hv1, and yield the content of its disk. The VM is in no topology."""
    data = os.urandom(48 * MIB)
    for host in HYPERVISORS:
        hosts.virsh(host, "pool-create-as", "local", "dir", "--target", IMAGES, "--build")
        hosts.machine(host).path(SEED).write_bytes(bytes(MIB))
    disk(hosts, "hv1").write_bytes(data)
    define(hosts, "hv1", "store")
    hosts.boot("hv1", "store")
    yield data
    for host in HYPERVISORS:
        hosts.on(host, "virsh", "destroy store; undefine store; undefine other; pool-destroy local")
        hosts.run(host, "rm", "-r", IMAGES)


def migrate(hosts: GuestLab, to: str, *options: str) -> str:
    return hosts.output("hv3", "vswitchctl", "migrate", "store", "--to", to, *options)


def test_a_disk_is_copied_and_overwrites_nothing_by_accident(hosts: GuestLab, content: bytes) -> None:
    assert "add --copy-disks" in migrate(hosts, "hv2")
    assert "has no storage pool" in migrate(hosts, "hv3", "--copy-disks")
    assert f"remains on the source host: {DISK}" in migrate(hosts, "hv2", "--copy-disks")
    assert hosts.where("store") == "hv2"
    assert disk(hosts, "hv2").read_bytes() == content

    outdated = os.urandom(len(content))
    disk(hosts, "hv1").write_bytes(outdated)
    assert "add --overwrite-disks" in migrate(hosts, "hv1", "--copy-disks")
    define(hosts, "hv1", "other")
    assert "VM 'other' on the destination" in migrate(hosts, "hv1", "--copy-disks", "--overwrite-disks")
    assert disk(hosts, "hv1").read_bytes() == outdated
    hosts.virsh("hv1", "undefine", "other")
    assert "now runs on host hv1" in migrate(hosts, "hv1", "--copy-disks", "--overwrite-disks")
    assert disk(hosts, "hv1").read_bytes() == content


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_copy_leaves_only_the_original(hosts: GuestLab, content: bytes, ending: int) -> None:
    command = "vswitchctl", "migrate", "store", "--to", "hv2", "--copy-disks", "--bandwidth", "1"
    with hosts.process("hv3", *command) as migrating:
        until(
            lambda: "File processed" in hosts.output("hv1", "virsh", "domjobinfo", "store"), "the copy runs"
        )
        assert disk(hosts, "hv2").exists()
        # The parent process ignores SIGINT, because a terminal sends that signal to the command itself.
        os.kill(int(run("pgrep", "--parent", str(migrating.pid))), ending)
        output, _ = migrating.communicate(timeout=60)
    assert ending != signal.SIGINT or (migrating.returncode == 130 and "aborted" in output), output
    until(lambda: not disk(hosts, "hv2").exists(), "the incomplete copy is deleted")
    assert hosts.where("store") == "hv1"
    assert disk(hosts, "hv1").read_bytes() == content


def test_a_host_is_evacuated_with_its_disks(hosts: GuestLab, content: bytes) -> None:
    hosts.virsh("hv1", "migrate-setmaxdowntime", "db", "5000")
    output = hosts.run("hv3", "vswitchctl", "evacuate", "hv1", "--to", "hv2", "--copy-disks", "--json")
    assert {result["guest"] for result in json.loads(output)} == {"db", "gate", "store"}
    assert hosts.virsh("hv1", "list", "--all", "--name").split() == []
    assert disk(hosts, "hv2").read_bytes() == content
    hosts.virsh("hv2", "migrate-setmaxdowntime", "db", "5000")
    for name in ("db", "gate"):
        hosts.run("hv3", "vswitchctl", "migrate", name, "--to", "hv1")
    assert hosts.where("db") == "hv1"
    until(lambda: hosts.pinged("db"), "the VM replies from hv1")
