"""Find local state that a cold migration would leave behind: disks, TPM, UEFI variables, devices, secrets.

libvirt's offline migration transfers the XML and nothing else (virsh(1), `migrate --offline`).
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple, get_args

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.drivers.libvirt.shared_storage import is_shared
from vswitchctl.errors import UserError
from vswitchctl.model.views.vms import Belonging

SHARED_POOLS: Final = frozenset({"netfs", "rbd", "gluster", "sheepdog", "iscsi", "iscsi-direct", "vstorage"})
"""Types of storage pools (libvirt's storage pool format) with volumes that other hosts reach, too."""

TPM_STATE: Final = "/var/lib/libvirt/swtpm"
NVRAM: Final = "/var/lib/libvirt/qemu/nvram"
"""Default paths of both for the system's libvirt, where the XML names no other."""

REMEDIES: Final[Mapping[Belonging, str]] = {
    "tpm": "start the VM first, because libvirt transfers the TPM state only for a running VM",
    "nvram": "start the VM first, because libvirt transfers the UEFI variables only for a running VM",
    "disks": "copy the disks to the same paths on the destination host",
    "devices": "remove the host devices from the VM's XML: virsh detach-device --config",
    "secrets": "define the secrets on the destination host: virsh secret-define, virsh secret-set-value",
    "checkpoints": "delete the checkpoints: virsh checkpoint-delete --metadata",
}


class Left(NamedTuple):
    """Something that stays on the source host: its kind, and its name for messages."""

    kind: Belonging
    what: str


def left_behind(domain: Any, there: Callable[[], Any]) -> tuple[Left, ...]:
    """What the domain would lack on the destination host, to which `there` opens a connection.

    Raises UserError for snapshots and saved memory, which block a migration whatever the caller accepts.
    """
    if domain.snapshotNum():
        raise UserError(
            f"domain '{domain.name()}' has snapshots, and libvirt cannot migrate snapshots to another host",
            (
                f"list the snapshots with 'virsh snapshot-list {domain.name()}', and delete them with "
                "'virsh snapshot-delete --metadata'"
            ),
        )
    items = [Left("checkpoints", f"checkpoint {item.getName()}") for item in _checkpoints(domain)]
    if domain.isActive():
        return tuple(items)
    if domain.hasManagedSaveImage():
        raise UserError(
            (
                f"domain '{domain.name()}' has a saved memory image on this host, and libvirt cannot "
                "migrate that image"
            ),
            f"start the VM, or discard the saved memory image: virsh managedsave-remove {domain.name()}",
        )
    root = xml.read(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))
    pools = _Pools(domain.connect())
    items += [*_tpms(root, domain.UUIDString()), *_nvram(root, domain.name())]
    items += [*_disks(root, pools), *_devices(root)]
    secrets = sorted({item.get("uuid") or item.get("usage") or "?" for item in root.iter("secret")})
    items += [Left("secrets", f"secret {item}") for item in secrets if not _has_secret(there, item)]
    return tuple(dict.fromkeys(items))


def has_emulated_tpm(domain: Any) -> bool:
    """Whether a domain's definition has a TPM with its state in files, wherever they are."""
    root = xml.read(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))
    return root.find("./devices/tpm/backend[@type='emulator']") is not None


def refuse(name: str, belongings: tuple[Left, ...], accepted: tuple[Belonging, ...]) -> None:
    """Raise UserError where something would stay behind and its kind is not in `accepted`."""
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


def _tpms(root: ET.Element, uuid: str) -> Iterator[Left]:
    for backend in root.findall("./devices/tpm/backend"):
        source = backend.find("source")
        path = "" if source is None else source.get("path", "")
        state_path = path or f"{TPM_STATE}/{uuid}"
        if backend.get("type") == "emulator" and not is_shared(state_path):
            yield Left("tpm", f"the TPM state in {state_path}")
        elif backend.get("type") == "passthrough":
            yield Left("devices", "the TPM of the host")


def _nvram(root: ET.Element, name: str) -> Iterator[Left]:
    """The file with a domain's UEFI variables; libvirt chooses the path where the XML names none."""
    system, loader, nvram = root.find("./os"), root.find("./os/loader"), root.find("./os/nvram")
    stateless = loader is not None and loader.get("stateless") == "yes"
    uefi = system is not None and system.get("firmware") == "efi"
    if stateless or (nvram is None and not uefi and (loader is None or loader.get("type") != "pflash")):
        return
    if nvram is not None and nvram.get("type") == "network":
        return
    source = None if nvram is None else nvram.find("source")
    source_path = "" if source is None else source.get("file") or source.get("dev") or ""
    path = source_path or (nvram.text or "" if nvram is not None else "").strip() or f"{NVRAM}/{name}_VARS.fd"
    if not is_shared(path):
        yield Left("nvram", f"the UEFI variables in {path}")


class _Pools:
    """Storage pools of a connection."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def shares(self, pool: str, volume: str) -> bool:
        """Whether other hosts have this volume; False if unknown."""
        try:
            storage_pool = self._connection.storagePoolLookupByName(pool)
            if xml.read(storage_pool.XMLDesc()).get("type") in SHARED_POOLS:
                return True
            return is_shared(storage_pool.storageVolLookupByName(volume).path())
        except libvirt.libvirtError:
            return False


def _disks(root: ET.Element, pools: _Pools) -> Iterator[Left]:
    """Local disks, images of CD-ROMs included: without its image a domain does not start."""
    for disk in root.findall("./devices/disk"):
        target = disk.find("target")
        name = f"{disk.get('device', 'disk')} {target.get('dev', '?') if target is not None else '?'}"
        for source in (*disk.findall("./source"), *disk.findall(".//backingStore/source")):
            if source.get("startupPolicy") != "optional":
                yield from (Left("disks", f"{name} ({disk_path})") for disk_path in _local(source, pools))
    for system in root.findall("./devices/filesystem/source"):
        disk_path = system.get("dir") or system.get("file") or system.get("dev")
        if disk_path and not is_shared(disk_path):
            yield Left("disks", f"file system {disk_path}")
    for path in root.findall("./devices/memory/source/path"):
        if path.text and not is_shared(path.text):
            yield Left("disks", f"persistent memory {path.text}")


def _local(source: ET.Element, pools: _Pools) -> Iterator[str]:
    """The place of a disk's source if it is local. A block device counts as local, since that is unknown."""
    path, device, pool = source.get("file") or source.get("dir"), source.get("dev"), source.get("pool")
    if path and not is_shared(path):
        yield path
    elif device:
        yield device
    elif pool and not pools.shares(pool, source.get("volume", "")):
        yield f"volume {source.get('volume', '')} of pool {pool}"
    elif source.get("type") in ("pci", "unix", "vhostuser") or source.find("address") is not None:
        yield "a device of the host"


def _devices(root: ET.Element) -> Iterator[Left]:
    """Passed-through host devices: at their addresses another host has something else."""
    for device in root.findall("./devices/hostdev"):
        yield Left("devices", f"a host device of type {device.get('type', 'host')}")
    for mac in root.findall("./devices/interface[@type='hostdev']/mac"):
        yield Left("devices", f"the host device that is passed through as NIC {mac.get('address')}")


def _has_secret(there: Callable[[], Any], name: str) -> bool:
    """Whether the destination has a secret. Raises libvirtError where it does not answer."""
    return any(name in (secret.UUIDString(), secret.usageID()) for secret in there().listAllSecrets())
