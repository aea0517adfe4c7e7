"""A guest that does not run goes by its definition: what it would lose there is named, and kept."""

import json
import re
from collections.abc import Iterator

import pytest

from tests.support.migration.guests import GuestLab
from tests.support.vms.domain import Nic, domain

TPM = "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>"
IMAGE = "/var/lib/libvirt/images/cold.img"
DISK = (
    f"<disk type='file'><driver name='qemu' type='raw'/><source file='{IMAGE}'/>"
    "<target dev='vda' bus='virtio'/></disk>"
)


@pytest.fixture
def cold(hosts: GuestLab) -> Iterator[str]:
    """A guest of hv1 that is shut off, starts with its host, and has a TPM and a disk there. Its UUID."""
    hosts.run("hv1", "sh", "-c", f"mkdir -p {IMAGE.rpartition('/')[0]}; echo precious >{IMAGE}")
    file = hosts.file.parent / f"{hosts.name}-cold.xml"
    file.write_text(domain("cold", [Nic("52:54:00:aa:00:77")], "/run/cold.console", TPM + DISK))
    hosts.virsh("hv1", "define", str(file))
    file.unlink()
    hosts.virsh("hv1", "autostart", "cold")
    uuid = hosts.virsh("hv1", "domuuid", "cold").strip()
    hosts.run("hv1", "sh", "-c", f"mkdir -p {state(uuid)}; echo sealed >{state(uuid)}/tpm2-00.permall")
    yield uuid
    for host in ("hv1", "hv2"):
        hosts.succeeds(host, "virsh", "-q", "undefine", "cold")
    hosts.run("hv1", "rm", "-rf", IMAGE, state(uuid))


def state(uuid: str) -> str:
    """Where libvirt keeps the state of a guest's TPM: qemuTPMEmulatorStorageBuildPath."""
    return f"/var/lib/libvirt/swtpm/{uuid}/tpm2"


def inactive(hosts: GuestLab, host: str) -> list[str]:
    return hosts.virsh(host, "list", "--name", "--inactive").split()


def test_it_stays_until_its_losses_are_accepted_by_name(hosts: GuestLab, cold: str) -> None:
    refused = hosts.process("hv1", "vswitchctl", "migrate", "cold", "--to", "hv2")
    told, _ = refused.communicate(timeout=60)
    assert refused.returncode == 1, told
    for word in (IMAGE, "the TPM state", "--leave tpm --leave disks"):
        assert word in told
    assert inactive(hosts, "hv1") == ["cold"]
    half = hosts.process("hv1", "vswitchctl", "migrate", "cold", "--to", "hv2", "--leave", "tpm")
    assert IMAGE in half.communicate(timeout=60)[0]
    assert half.returncode == 1

    accepted = ("--leave", "tpm", "--leave", "disks")
    told = hosts.run("hv1", "vswitchctl", "migrate", "cold", "--to", "hv2", *accepted)
    assert IMAGE in told, "what stayed is named"
    assert inactive(hosts, "hv1") == []
    assert inactive(hosts, "hv2") == ["cold"]
    assert hosts.run("hv1", "cat", IMAGE, f"{state(cold)}/tpm2-00.permall") == "precious\nsealed\n"
    assert "enable" in hosts.virsh("hv2", "dominfo", "cold").partition("Autostart:")[2].split("\n")[0]


def test_an_evacuation_leaves_it_out_and_says_why(hosts: GuestLab, cold: str) -> None:
    hosts.virsh("hv1", "autostart", "db")
    leaving = hosts.process("hv1", "vswitchctl", "evacuate", "hv1", "--to", "hv2", "--json")
    told, _ = leaving.communicate(timeout=120)
    results = {one["guest"]: one for one in json.loads(told)}
    assert leaving.returncode == 1
    assert results["cold"]["phase"] == "failed"
    assert "--leave tpm --leave disks" in results["cold"]["error"]
    assert inactive(hosts, "hv1") == ["cold"]
    assert hosts.run("hv1", "cat", f"{state(cold)}/tpm2-00.permall") == "sealed\n"
    assert results["db"]["phase"] == "done"
    assert "Autostart:      enable" in hosts.virsh("hv2", "dominfo", "db")
    hosts.virsh("hv2", "autostart", "--disable", "db")
    for guest in ("db", "gate"):
        hosts.run("hv2", "vswitchctl", "migrate", guest, "--to", "hv1")


def test_an_old_copy_at_the_destination_is_named_with_the_way_to_remove_it(hosts: GuestLab) -> None:
    file = hosts.file.parent / f"{hosts.name}-old.xml"
    file.write_text(domain("db", [Nic("52:54:00:aa:00:78")], "/run/old.console"))
    hosts.virsh("hv2", "define", str(file))
    file.unlink()
    refused = hosts.process("hv1", "vswitchctl", "migrate", "db", "--to", "hv2")
    told = " ".join(refused.communicate(timeout=60)[0].split())
    assert refused.returncode == 1
    assert "already has a different domain named 'db' (state: shut off)" in told
    (remove,) = re.findall(r"virsh -c \S+ undefine --keep-nvram db", told)
    hosts.run("hv1", *remove.split())
    for source, target in (("hv1", "hv2"), ("hv2", "hv1")):
        hosts.run(source, "vswitchctl", "migrate", "db", "--to", target)
