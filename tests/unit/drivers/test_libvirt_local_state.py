"""What a domain that is shut off would be without on another host."""

from pathlib import Path
from typing import Any

import libvirt
import pytest

from tests.support.samples.libvirt_objects import HERE, Answers, domain
from vswitchctl.drivers.libvirt.local_vm_state import find_local_items, refuse_unaccepted_losses
from vswitchctl.drivers.libvirt.migrate import undefine
from vswitchctl.drivers.libvirt.shared_storage import is_shared
from vswitchctl.errors import UserError


def there(*secrets: str) -> Any:
    return lambda: Answers(listAllSecrets=[Answers(UUIDString=one, usageID="") for one in secrets])


@pytest.mark.parametrize(
    ("devices", "system", "kind", "said"),
    [
        ("<tpm><backend type='emulator'/></tpm>", "", "tpm", "/var/lib/libvirt/swtpm/u-1"),
        ("<tpm><backend type='passthrough'/></tpm>", "", "devices", "TPM"),
        ("", "<os firmware='efi'/>", "nvram", "db_VARS.fd"),
        ("", "<os><loader type='pflash'/><nvram>/n/db.fd</nvram></os>", "nvram", "/n/db.fd"),
        ("", "<os><nvram type='file'><source file='/n/db.fd'/></nvram></os>", "nvram", "/n/db.fd"),
        ("", "<os firmware='efi'><varstore path='/v/db.json'/></os>", "nvram", "variables in /v/db.json"),
        ("", "<os><loader type='rom' stateless='yes'/><varstore/></os>", "nvram", "varstore/db.json"),
        ("", "<os><later><source file='/l/db'/></later></os>", "nvram", "/l/db of the element <later>"),
        ("<pstore backend='acpi-erst'><path>/erst</path></pstore>", "", "disks", "/erst"),
        ("<disk><source><dataStore><source dev='/raw'/></dataStore></source></disk>", "", "disks", "/raw"),
        (f"<disk><source file='{HERE}/a'/><target dev='vda'/></disk>", "", "disks", f"disk vda ({HERE}/a)"),
        ("<disk device='cdrom'><source file='/a.iso'/><target dev='sda'/></disk>", "", "disks", "cdrom sda"),
        ("<disk type='block'><source dev='/dev/vg/a'/></disk>", "", "disks", "/dev/vg/a"),
        ("<disk type='dir'><source dir='/srv'/></disk>", "", "disks", "/srv"),
        ("<disk type='volume'><source pool='p' volume='a'/></disk>", "", "disks", "volume a of pool p"),
        ("<disk type='nvme'><source type='pci'><address/></source></disk>", "", "disks", "a device of the"),
        (
            "<disk type='network'><source protocol='rbd' name='a'/>"
            "<backingStore type='file'><source file='/base'/></backingStore></disk>",
            "", "disks", "/base",
        ),
        ("<filesystem type='mount'><source dir='/srv'/></filesystem>", "", "disks", "file system /srv"),
        ("<memory model='nvdimm'><source><path>/pmem</path></source></memory>", "", "disks", "/pmem"),
        ("<hostdev type='pci'/>", "", "devices", "a host device of type pci"),
        ((
"<interface type='hostdev'><mac address='m'/></interface>"
), "", "devices", "passed through as NIC m"),
        ("<disk><encryption><secret uuid='s-1'/></encryption></disk>", "", "secrets", "secret s-1"),
    ],
)  # fmt: skip
def test_each_is_refused_until_it_is_accepted(devices: str, system: str, kind: Any, said: str) -> None:
    left = find_local_items(domain(devices, system or "<os/>"), there())
    with pytest.raises(UserError) as refused:
        refuse_unaccepted_losses("db", left, ())
    assert said in refused.value.message
    assert refused.value.remedy.endswith(f"--leave {kind}")
    refuse_unaccepted_losses("db", left, (kind,))


@pytest.mark.parametrize(
    "devices",
    [
        "<disk device='cdrom'><target dev='sda'/></disk>",
        "<disk type='network'><source protocol='rbd' name='a'/></disk>",
        "<disk device='cdrom'><source file='/a.iso' startupPolicy='optional'/></disk>",
        "<tpm><backend type='external'/></tpm>",
        "<disk type='network'><source protocol='rbd'><auth><secret uuid='s-1'/></auth></source></disk>",
    ],
)
def test_what_its_new_host_has_too_is_no_loss(devices: str) -> None:
    assert find_local_items(domain(devices), there("s-1")) == ()


def test_the_files_that_a_guest_only_boots_from_are_no_loss() -> None:
    system = (
        "<os><loader type='rom'>/bios</loader><kernel>/k</kernel><initrd>/i</initrd><boot dev='hd'/></os>"
    )
    assert find_local_items(domain("", system), there()) == ()


def test_what_has_to_end_first_is_refused_whatever_is_accepted() -> None:
    for answers, remedy in (
        ({"snapshotNum": 2}, "virsh snapshot-delete"),
        ({"hasManagedSaveImage": True}, "virsh managedsave-remove db"),
    ):
        with pytest.raises(UserError) as refused:
            find_local_items(domain(**answers), there())
        assert remedy in refused.value.remedy


def test_a_running_domain_loses_its_checkpoints_alone() -> None:
    running = domain("<hostdev/>", isActive=True, listAllCheckpoints=[Answers(getName="monday")])
    assert [one.what for one in find_local_items(running, there())] == ["checkpoint monday"]


def test_the_mount_that_a_path_is_on_says_whether_it_is_shared(tmp_path: Path) -> None:
    mounts = tmp_path / "mounts"
    mounts.write_text(
        "/dev/vda / ext4 rw 0 0\nnas:/vm /srv/vm nfs4 rw 0 0\n/dev/vdb /srv/vm/local xfs rw 0 0\n"
        "nas:/b /srv/with\\040space nfs4 rw 0 0\nnas:/c /mnt nfs4 rw 0 0\n/dev/vdc /mnt ext4 rw 0 0\n"
    )
    found = {
        path: is_shared(path, mounts)
        for path in (
            "/srv/vm/a",
            "/srv/vm",
            "/srv/vm2/a",
            "/srv/vm/local/a",
            "/srv/with space/a",
            "/mnt/a",
            "/a",
        )
    }
    assert [path for path, shared in found.items() if shared] == ["/srv/vm/a", "/srv/vm", "/srv/with space/a"]


@pytest.mark.parametrize(
    ("devices", "kept"),
    [
        ("<tpm><backend type='emulator'/></tpm>", True),
        ("<tpm><backend type='emulator'><source type='dir' path='/nfs/tpm'/></backend></tpm>", True),
        ("<tpm><backend type='passthrough'/></tpm>", False),
        ("", False),
    ],
)
def test_the_state_of_a_tpm_is_kept_also_where_the_other_host_shares_it(devices: str, kept: bool) -> None:
    """libvirt would delete it on shared storage, where the migrated domain needs it."""
    flags: list[int] = []
    migrated = domain(devices)
    migrated.undefineFlags = flags.append
    assert undefine(migrated, "db", ()) == []
    assert bool(flags[0] & libvirt.VIR_DOMAIN_UNDEFINE_KEEP_TPM) is kept


def test_a_mount_point_may_have_spaces_and_non_ascii_characters(tmp_path: Path) -> None:
    mounts = tmp_path / "mounts"
    mounts.write_text("server:/vms /mnt/büro\\040vms nfs4 rw 0 0\n", encoding="utf-8")
    assert is_shared("/mnt/büro vms/disk.qcow2", mounts)
