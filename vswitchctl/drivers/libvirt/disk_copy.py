"""Select the disks that a live migration copies, and protect the files of the destination host.

libvirt creates a missing disk image in the storage pool of its directory, and overwrites an existing image
without a warning (qemuMigrationDstPrecreateStorage in src/qemu/qemu_migration.c).
"""

import logging
import time
import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePath
from typing import Any, Final, NamedTuple

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.drivers.libvirt.local_vm_state import SHARED_POOLS, Pools
from vswitchctl.drivers.libvirt.shared_storage import is_shared
from vswitchctl.errors import Conflict, UserError
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.shell_words import shell_command

LOG = logging.getLogger(__name__)

# libvirt refuses to refresh a pool while a parallel migration creates a volume, so a refresh is retried.
POOL_TIMEOUT: Final = scaled(10.0)
POOL_RETRY_INTERVAL: Final = 0.2


class DiskCopy(NamedTuple):
    """A disk to copy, such as 'vda', with its pool and volume on the destination host.

    `is_new` is true if the volume did not exist before the migration.
    """

    target: str
    source_path: str
    pool: Any
    volume: str
    is_new: bool


def plan_disk_copies(domain: Any, destination: Callable[[], Any], *, overwrite: bool) -> list[DiskCopy]:
    """Return the writable disks of a running VM that are not on shared storage.

    Raise UserError if a disk cannot be copied, or if the copy would destroy data on the destination host.
    """
    copies = []
    for target, path, pool_name in _find_local_disks(domain):
        pool = _open_pool(destination(), target, path, pool_name)
        volume = PurePath(path).name
        is_new = volume not in pool.listVolumes()
        if not is_new:
            _check_volume_is_unused(destination(), pool, volume, domain.UUIDString())
            if not overwrite:
                raise Conflict(
                    f"cannot copy disk {target}, because {path} already exists on the destination host",
                    "if that file is an outdated copy of the disk, add --overwrite-disks",
                )
        copies.append(DiskCopy(target, path, pool, volume, is_new))
    return copies


def delete_incomplete_copies(domain: Any, destination: Callable[[], Any], copies: Iterable[DiskCopy]) -> None:
    """Delete the volumes that a failed migration has created, if the VM is active only on this host."""
    for copy in copies:
        if not copy.is_new:
            continue
        try:
            active_vms = destination().listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
            state, _ = domain.state()
            has_stayed = state == libvirt.VIR_DOMAIN_RUNNING
            if not has_stayed or domain.UUIDString() in (vm.UUIDString() for vm in active_vms):
                return
            if copy.volume in copy.pool.listVolumes():
                _check_volume_is_unused(destination(), copy.pool, copy.volume, domain.UUIDString())
                copy.pool.storageVolLookupByName(copy.volume).delete()
        except (libvirt.libvirtError, Conflict) as error:
            LOG.warning(
                "an incomplete copy of %s may remain on the destination host: %s", copy.source_path, error
            )


class _LocalDisk(NamedTuple):
    """A disk that only this host has. `pool_name` is empty for a plain file."""

    target: str
    path: str
    pool_name: str


def _find_local_disks(domain: Any) -> Iterator[_LocalDisk]:
    connection = domain.connect()
    for disk in xml.read(domain.XMLDesc()).findall("./devices/disk"):
        source = disk.find("source")
        target = disk.findall("target")[0].attrib["dev"]
        is_private = disk.find("readonly") is None and disk.find("shareable") is None
        if source is None or not is_private or disk.get("type") == "network":
            continue
        pool = source.get("pool")
        if pool:
            volume = source.attrib["volume"]
            if not Pools(connection).shares(pool, volume):
                path = connection.storagePoolLookupByName(pool).storageVolLookupByName(volume).path()
                yield _LocalDisk(target, path, pool_name=pool)
        elif disk.get("type") != "file":
            raise UserError(
                f"cannot copy disk {target}, because vswitchctl cannot tell whether the hosts share a disk "
                f"of the type '{disk.get('type')}'",
                "choose the disks yourself: virsh migrate --live --copy-storage-all --migrate-disks DISKS",
            )
        else:
            path = source.get("file")
            if path and not is_shared(path):
                yield _LocalDisk(target, path, pool_name="")


def _open_pool(destination: Any, target: str, path: str, name: str) -> Any:
    """Return the destination host's storage pool for a disk, with an up-to-date list of volumes."""
    directory = str(PurePath(path).parent)
    try:
        if name:
            pool = destination.storagePoolLookupByName(name)
        else:
            pool = destination.storagePoolLookupByTargetPath(directory)
    except libvirt.libvirtError as error:
        raise UserError(
            f"cannot copy disk {target}, because the destination host has no storage pool for "
            f"{directory}: {error}",
            "on the destination host, run: "
            + shell_command("virsh pool-create-as", name or "NAME", "dir", target=directory, build=True),
        ) from error
    if xml.read(pool.XMLDesc()).get("type") in SHARED_POOLS:
        raise UserError(
            f"cannot copy disk {target}, because pool '{pool.name()}' of the destination host is on shared "
            "storage, and may contain the original disk",
            "omit --copy-disks",
        )
    _refresh_pool(pool)
    return pool


def _refresh_pool(pool: Any) -> None:
    deadline = time.monotonic() + POOL_TIMEOUT
    while True:
        try:
            pool.refresh()
        except libvirt.libvirtError:
            if time.monotonic() > deadline or not pool.isActive():
                raise
            time.sleep(POOL_RETRY_INTERVAL)
        else:
            return


def _check_volume_is_unused(destination: Any, pool: Any, volume: str, own_uuid: str) -> None:
    """Raise Conflict if another VM on the destination host has the volume as a disk."""
    path = pool.storageVolLookupByName(volume).path()

    def is_volume(source: ET.Element) -> bool:
        is_named = (source.get("pool"), source.get("volume")) == (pool.name(), volume)
        return is_named or path in (source.get("file"), source.get("dev"))

    for vm in destination.listAllDomains():
        sources = xml.read(vm.XMLDesc()).findall("./devices/disk//source")
        if vm.UUIDString() != own_uuid and any(map(is_volume, sources)):
            raise Conflict(
                f"cannot copy a disk to {path}, because VM '{vm.name()}' on the destination host "
                "uses that file",
                "rename the disk image of one of the two VMs",
            )
