"""Find the VM resources, such as local disks, that a cold migration would leave behind.

libvirt's offline migration copies only the domain's XML (see `migrate --offline` in virsh(1)).
"""

import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple, get_args

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.drivers.libvirt.shared_storage import is_shared
from vswitchctl.errors import UserError
from vswitchctl.model.views.vms import Belonging
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.shell_words import shell_command

SHARED_POOLS: Final = frozenset({"netfs", "rbd", "gluster", "sheepdog", "iscsi", "iscsi-direct", "vstorage"})
"""The types of libvirt storage pools whose volumes other hosts can also access."""

# The directories in which the system libvirt stores TPM state and UEFI variables by default.
TPM_STATE: Final = "/var/lib/libvirt/swtpm"
NVRAM: Final = "/var/lib/libvirt/qemu/nvram"
VARSTORE: Final = "/var/lib/libvirt/qemu/varstore"

_KNOWN_IN_OS: Final = frozenset(
    {"nvram", "varstore", "loader", "kernel", "initrd", "cmdline", "dtb", "shim", "acpi", "init", "initarg"}
    | {"initdir", "initenv"}
)
"""These children of <os> may name a path. All but the first two are never written by the guest."""

REMEDIES: Final[Mapping[Belonging, str]] = {
    "tpm": "start the VM first, because libvirt transfers the TPM state only for a running VM",
    "nvram": "start the VM first, because libvirt transfers the UEFI variables only for a running VM",
    "disks": (
        "copy the disks to the same paths on the destination host (--copy-disks works only for a running VM)"
    ),
    "devices": "remove the host devices from the VM's XML: virsh detach-device --config",
    "secrets": "define the secrets on the destination host: virsh secret-define, virsh secret-set-value",
    "checkpoints": "delete the checkpoints: virsh checkpoint-delete --metadata",
}


class LocalItem(NamedTuple):
    """A resource of a VM, such as a local disk, that a migration leaves on the source host.

    The field `what` is the description that the user sees.
    """

    kind: Belonging
    what: str


def find_local_items(domain: Any, destination: Callable[[], Any]) -> tuple[LocalItem, ...]:
    """Return the disks, devices and other VM resources that a migration would leave behind.

    Raises UserError if snapshots or a saved memory image prevent the migration.
    """
    if domain.snapshotNum():
        raise UserError(
            f"domain '{domain.name()}' has snapshots, and libvirt cannot migrate snapshots to another host",
            (
                "delete the snapshots with 'virsh snapshot-delete --metadata'. To list them, run: "
                + shell_command("virsh snapshot-list", domain.name())
            ),
        )
    items = [LocalItem("checkpoints", f"checkpoint {item.getName()}") for item in _checkpoints(domain)]
    if domain.isActive():
        return tuple(items)
    if domain.hasManagedSaveImage():
        raise UserError(
            (
                f"domain '{domain.name()}' has a saved memory image on this host, and libvirt cannot "
                "migrate that image"
            ),
            "start the VM, or discard the saved memory image: "
            + shell_command("virsh managedsave-remove", domain.name()),
        )
    root = xml.read(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))
    pools = Pools(domain.connect())
    items += [*_tpms(root, domain.UUIDString()), *_nvram(root, domain.name()), *_unknown_firmware_files(root)]
    items += [*_disks(root, pools), *_devices(root)]
    secrets = sorted({item.get("uuid") or item.get("usage") or "?" for item in root.iter("secret")})
    items += [
        LocalItem("secrets", f"secret {item}") for item in secrets if not _has_secret(destination, item)
    ]
    return without_duplicates(items)


def has_emulated_tpm(domain: Any) -> bool:
    """Return whether the domain's definition has an emulated TPM, which stores its state in files."""
    root = xml.read(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))
    return root.find("./devices/tpm/backend[@type='emulator']") is not None


def refuse_unaccepted_losses(
    name: str, belongings: tuple[LocalItem, ...], accepted: tuple[Belonging, ...]
) -> None:
    """Raise UserError if a migration would leave VM resources behind without the user's consent.

    `accepted` lists the kinds of resources that the user agreed to leave behind, such as 'disks'.
    """
    lost = [item for item in belongings if item.kind not in accepted]
    if not lost:
        return
    kinds = [kind for kind in get_args(Belonging) if any(item.kind == kind for item in lost)]
    options = " ".join(f"--leave {kind}" for kind in kinds)
    raise UserError(
        (
            f"domain '{name}' would lose these items, because the migration leaves them on this host: "
            f"{', '.join(item.what for item in lost)}"
        ),
        (
            f"{', and '.join(REMEDIES[kind] for kind in kinds)}. To migrate the VM without these items, "
            f"add these options: {options}"
        ),
    )


def _checkpoints(domain: Any) -> list[Any]:
    try:
        return list(domain.listAllCheckpoints())
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_NO_SUPPORT:
            return []
        raise


def _tpms(root: ET.Element, uuid: str) -> Iterator[LocalItem]:
    for backend in root.findall("./devices/tpm/backend"):
        source = backend.find("source")
        path = "" if source is None else source.get("path", "")
        state_path = path or f"{TPM_STATE}/{uuid}"
        if backend.get("type") == "emulator" and not is_shared(state_path):
            yield LocalItem("tpm", f"the TPM state in {state_path}")
        elif backend.get("type") == "passthrough":
            yield LocalItem("devices", "the TPM of the host")


def _nvram(root: ET.Element, name: str) -> Iterator[LocalItem]:
    """Yield the file with the domain's UEFI variables, unless the file is on shared storage.

    If the XML specifies no file, the function assumes libvirt's default path.
    """
    varstore = root.find("./os/varstore")  # Since libvirt 12.1.
    if varstore is not None:
        yield from _variables_in(varstore.get("path") or f"{VARSTORE}/{name}.json")
        return
    system = root.find("./os")
    loader = root.find("./os/loader")
    nvram = root.find("./os/nvram")
    stateless = loader is not None and loader.get("stateless") == "yes"
    uefi = system is not None and system.get("firmware") == "efi"
    has_flash_loader = loader is not None and loader.get("type") == "pflash"
    has_variables = nvram is not None or uefi or has_flash_loader
    if stateless or not has_variables:
        return
    if nvram is not None and nvram.get("type") == "network":
        return
    yield from _variables_in(_nvram_path(nvram) or f"{NVRAM}/{name}_VARS.fd")


def _variables_in(path: str) -> Iterator[LocalItem]:
    if not is_shared(path):
        yield LocalItem("nvram", f"the UEFI variables in {path}")


def _unknown_firmware_files(root: ET.Element) -> Iterator[LocalItem]:
    """Yield the local files in those children of <os> that a later libvirt adds, as they may hold state."""
    for child in root.findall("./os/*"):
        if child.tag in _KNOWN_IN_OS:
            continue
        for element in child.iter():
            for text in (element.get("path", ""), element.get("file", ""), (element.text or "").strip()):
                if text.startswith("/") and not is_shared(text):
                    yield LocalItem("nvram", f"the file {text} of the element <{child.tag}>")


def _nvram_path(nvram: ET.Element | None) -> str:
    """Return the path that an <nvram> element names in its <source> or in its text, or ''."""
    if nvram is None:
        return ""
    source = nvram.find("source")
    source_path = None if source is None else (source.get("file") or source.get("dev"))
    return source_path or (nvram.text or "").strip()


class Pools:
    """The storage pools of a libvirt connection."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def shares(self, pool: str, volume: str) -> bool:
        """Return whether a volume is on shared storage. Return False if libvirt cannot look up the volume."""
        try:
            storage_pool = self._connection.storagePoolLookupByName(pool)
            if xml.read(storage_pool.XMLDesc()).get("type") in SHARED_POOLS:
                return True
            return is_shared(storage_pool.storageVolLookupByName(volume).path())
        except libvirt.libvirtError:
            return False


def _disks(root: ET.Element, pools: Pools) -> Iterator[LocalItem]:
    """Yield the domain's disks, file systems and persistent memory that are not on shared storage.

    CD-ROM images are included, because a domain does not start if its image is missing.
    """
    for disk in root.findall("./devices/disk"):
        target = disk.find("target")
        target_name = "?" if target is None else target.get("dev", "?")
        name = f"{disk.get('device', 'disk')} {target_name}"
        stores = (*disk.findall(".//backingStore/source"), *disk.findall(".//dataStore/source"))
        for source in (*disk.findall("./source"), *stores):
            if source.get("startupPolicy") != "optional":
                yield from (
                    LocalItem("disks", f"{name} ({disk_path})")
                    for disk_path in _describe_local_source(source, pools)
                )
    for system in root.findall("./devices/filesystem/source"):
        disk_path = system.get("dir") or system.get("file") or system.get("dev")
        if disk_path and not is_shared(disk_path):
            yield LocalItem("disks", f"file system {disk_path}")
    for path in root.findall("./devices/memory/source/path"):
        if path.text and not is_shared(path.text):
            yield LocalItem("disks", f"persistent memory {path.text}")
    for path in root.findall("./devices/pstore/path"):
        if path.text and not is_shared(path.text):
            yield LocalItem("disks", f"the guest's error records in {path.text}")


def _describe_local_source(source: ET.Element, pools: Pools) -> Iterator[str]:
    """Yield the path or description of a disk's storage, unless the storage is shared.

    A block device always counts as local, because the XML does not show whether the device is shared.
    """
    path = source.get("file") or source.get("dir")
    device = source.get("dev")
    pool = source.get("pool")
    if path and not is_shared(path):
        yield path
    elif device:
        yield device
    elif pool and not pools.shares(pool, source.get("volume", "")):
        yield f"volume {source.get('volume', '')} of pool {pool}"
    elif source.get("type") in ("pci", "unix", "vhostuser") or source.find("address") is not None:
        yield "a device of the host"


def _devices(root: ET.Element) -> Iterator[LocalItem]:
    """Yield the host devices that are passed through to the domain.

    These devices cannot migrate, because the same bus address means different hardware on another host.
    """
    for device in root.findall("./devices/hostdev"):
        yield LocalItem("devices", f"a host device of type {device.get('type', 'host')}")
    for mac in root.findall("./devices/interface[@type='hostdev']/mac"):
        yield LocalItem("devices", f"the host device that is passed through as NIC {mac.get('address')}")


def _has_secret(destination: Callable[[], Any], name: str) -> bool:
    """Return whether the destination host has a libvirt secret with the given UUID or usage ID.

    Raises libvirtError if the destination host does not reply.
    """
    return any(name in (secret.UUIDString(), secret.usageID()) for secret in destination().listAllSecrets())
