"""Prepare and complete live and cold VM migrations through libvirt.

A cold migration does not copy the VM's TPM files. To preserve them, this module undefines the source domain
itself. libvirt's "undefine source" flag would delete the files (qemuDomainRemoveInactive in
src/qemu/qemu_domain.c).
"""

from collections.abc import Generator
from contextlib import closing, suppress
from typing import Any

import libvirt

from vswitchctl.drivers.libvirt.connection import KEEPALIVE_COUNT, KEEPALIVE_INTERVAL
from vswitchctl.drivers.libvirt.disk_copy import delete_incomplete_copies, plan_disk_copies
from vswitchctl.drivers.libvirt.local_vm_state import (
    LocalItem,
    find_local_items,
    has_emulated_tpm,
    refuse_unaccepted_losses,
)
from vswitchctl.drivers.libvirt.migration_job import MigrationJob
from vswitchctl.drivers.libvirt.migration_ports import check_memory_ports, find_libvirt_problem
from vswitchctl.errors import Aborted, UserError
from vswitchctl.model.views.vms import MigrationProgress, MigrationRequest
from vswitchctl.shell_words import shell_command, shell_word


class _Destination:
    """A libvirt connection to the destination host of a migration, opened only when it is needed."""

    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._connection: Any = None

    def __call__(self) -> Any:
        """Return the connection to the destination host, and open it if necessary. Raises libvirtError."""
        if self._connection is None:
            self._connection = libvirt.open(self._uri)
            with suppress(libvirt.libvirtError):  # Not every transport has keepalives.
                self._connection.setKeepAlive(KEEPALIVE_INTERVAL, KEEPALIVE_COUNT)
        return self._connection

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


def migrate(domain: Any, uri: str, request: MigrationRequest) -> Generator[MigrationProgress]:
    """Migrate a running or stopped libvirt domain to `uri`, and yield the progress.

    Close the generator to abort. Once post-copy has begun, closing waits for the migration to finish instead.

    Raises Aborted after an abort. Raises UserError if libvirt fails, or if local resources such as disks
    would be left behind without the user's consent. Raises Unreachable if libvirt cannot end the migration
    after its time limit.
    """
    name = domain.name()
    uuid = domain.UUIDString()
    running = bool(domain.isActive())
    warning = "" if request.skip_port_check else _check_ports(uri, request, running=running)
    with closing(_Destination(uri)) as destination:
        belongings = find_local_items(domain, destination)
        refuse_unaccepted_losses(name, belongings, request.leave)
        autostart = bool(domain.autostart())
        copies = []
        if running and request.copy_disks:
            copies = plan_disk_copies(domain, destination, overwrite=request.overwrite_disks)
        disks = [copy.target for copy in copies]
        # The loop below keeps the latest report in `progress`, which tells the cleanup how the job ended.
        progress = MigrationProgress(phase="starting", warning=warning)
        try:
            if warning:
                yield progress
            with closing(MigrationJob(domain, uri, request, running=running).run(disks)) as steps:
                for progress in steps:
                    if progress.phase != "done":  # The last step is yielded below, with the notes.
                        yield progress
        except Aborted:  # An abort needs no search for its cause.
            raise
        except UserError:
            _check_name_conflict(destination, uri, name, uuid)
            raise
        finally:
            if progress.phase != "done":
                delete_incomplete_copies(domain, destination, copies)
        notes = [] if running else undefine(domain, name, belongings)
        for copy in copies:
            notes.append(
                f"disk {copy.target} was copied, and the outdated original remains on the source host: "
                f"{copy.source_path}"
            )
        if autostart:
            notes += _enable_autostart(destination, name, uuid)
        yield progress.model_copy(update={"notes": tuple(notes)})


def _check_ports(uri: str, request: MigrationRequest, *, running: bool) -> str:
    """Raise UserError if a port of the destination host is blocked. Return a warning or ''."""
    problem = find_libvirt_problem(uri)
    if problem:
        raise problem
    if not running or request.tunnelled:  # Everything then goes through the connection to libvirt.
        return ""
    return check_memory_ports(request.transfer)


def _check_name_conflict(destination: _Destination, uri: str, name: str, uuid: str) -> None:
    """Raise UserError if the destination host already has a different domain with the same name."""
    if find_libvirt_problem(uri):  # The migration may have failed because the host has become unreachable.
        return
    try:
        existing_domain = destination().lookupByName(name)
    # Assume that there is no name conflict if the domain cannot be found on the destination host.
    except libvirt.libvirtError:
        return
    if existing_domain.UUIDString() != uuid:
        raise UserError(
            (
                f"the destination {uri} already has a different domain named '{name}' (state: "
                f"{'running' if existing_domain.isActive() else 'shut off'})"
            ),
            (
                "rename one of the two domains. If the domain on the destination is an old copy, delete "
                "the copy: " + shell_command(f"virsh -c {shell_word(uri)} undefine --keep-nvram", name)
            ),
        )


def undefine(domain: Any, name: str, belongings: tuple[LocalItem, ...]) -> list[str]:
    """Undefine the domain on this host without deleting its files, and return notes for the user."""
    flags = libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM
    # Keep the TPM files, which libvirt would delete even on shared storage (qemuTPMEmulatorCleanupHost).
    if has_emulated_tpm(domain):
        flags |= libvirt.VIR_DOMAIN_UNDEFINE_KEEP_TPM
    if any(item.kind == "checkpoints" for item in belongings):
        flags |= libvirt.VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA
    notes = []
    if belongings:
        notes.append(f"these items were left on this host: {', '.join(item.what for item in belongings)}")
    try:
        domain.undefineFlags(flags)
    except libvirt.libvirtError as error:
        notes.append(
            "the VM is still defined on the source host, because libvirt could not delete the old "
            f"definition ({error}). Never start the VM on both hosts. To delete the old definition, run "
            "this command on the source host: "
            + shell_command("virsh undefine", name, keep_nvram=True, keep_tpm=True)
        )
    return notes


def _enable_autostart(destination: _Destination, name: str, uuid: str) -> list[str]:
    """Enable autostart for the domain on the destination host, and return notes for the user.

    A migration does not transfer the autostart setting, because the setting is not part of the XML.
    """
    try:
        destination().lookupByUUIDString(uuid).setAutostart(1)
    except libvirt.libvirtError as error:
        return [
            (
                f"cannot enable autostart for the VM on the destination host: {error}; on the destination "
                f"host, run: {shell_command('virsh autostart', name)}"
            )
        ]
    return []
