"""Run, monitor and abort live and cold VM migrations through libvirt.

A cold migration does not copy the VM's TPM files. To preserve them, this module undefines the source domain
itself. libvirt's "undefine source" flag would delete the files (qemuDomainRemoveInactive in
src/qemu/qemu_domain.c).
"""

from __future__ import annotations

import threading
import time
from collections.abc import Generator, Sequence
from contextlib import closing
from typing import Any, Final

import libvirt

from vswitchctl.drivers.libvirt.disk_copy import delete_incomplete_copies, plan_disk_copies
from vswitchctl.drivers.libvirt.local_vm_state import (
    LocalItem,
    find_local_items,
    has_emulated_tpm,
    refuse_unaccepted_losses,
)
from vswitchctl.errors import Aborted, UserError
from vswitchctl.model.views.vms import MigrationProgress, MigrationRequest

PROGRESS_SECONDS: Final = 0.25
"""The migration's progress is polled at this interval in seconds, because libvirt has no progress event."""

_FLAGS: Final = libvirt.VIR_MIGRATE_PEER2PEER | libvirt.VIR_MIGRATE_PERSIST_DEST

_POST_COPY_REASONS: Final = (libvirt.VIR_DOMAIN_PAUSED_POSTCOPY, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED)
"""The reason codes that libvirt reports for the paused source domain in a post-copy migration.

The VM then runs on the destination host, while part of its memory is still on the source host.
"""


class _Destination:
    """A libvirt connection to the destination host of a migration, opened only when it is needed."""

    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._connection: Any = None

    def __call__(self) -> Any:
        """Return the connection to the destination host, and open it if necessary. Raises libvirtError."""
        if self._connection is None:
            self._connection = libvirt.open(self._uri)
        return self._connection

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


def migrate(domain: Any, uri: str, request: MigrationRequest) -> Generator[MigrationProgress]:
    """Migrate a running or stopped libvirt domain to `uri`, and yield the progress.

    Close the generator to abort. Once post-copy has begun, closing waits for the migration to finish instead.

    Raises Aborted after an abort. Raises UserError if libvirt fails, or if local resources such as disks
    would be left behind without the user's consent.
    """
    name, uuid, running = domain.name(), domain.UUIDString(), bool(domain.isActive())
    with closing(_Destination(uri)) as destination:
        belongings = find_local_items(domain, destination)
        refuse_unaccepted_losses(name, belongings, request.leave)
        autostart = bool(domain.autostart())
        copies = []
        if running and request.copy_disks:
            copies = plan_disk_copies(domain, destination, overwrite=request.overwrite_disks)
        disks = [copy.target for copy in copies]
        progress = MigrationProgress(phase="starting")
        try:
            with closing(_run_migration(domain, uri, request, disks, running=running)) as steps:
                for progress in steps:
                    if progress.phase != "done":
                        yield progress
        except Aborted:
            raise
        except UserError:
            _check_name_conflict(destination, uri, name, uuid)
            raise
        finally:
            if progress.phase != "done":
                delete_incomplete_copies(domain, destination, copies)
        notes = [] if running else undefine(domain, name, belongings)
        notes += [
            f"disk {copy.target} was copied, and the outdated original remains on the source host: "
            f"{copy.source_path}"
            for copy in copies
        ]
        if autostart:
            notes += _enable_autostart(destination, name, uuid)
        yield progress.model_copy(update={"notes": tuple(notes)})


def _check_name_conflict(destination: _Destination, uri: str, name: str, uuid: str) -> None:
    """Raise UserError if the destination host already has a different domain with the same name."""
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
                f"the copy: virsh -c {uri} undefine --keep-nvram {name}"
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
    notes = (
        [f"these items were left on this host: {', '.join(item.what for item in belongings)}"]
        if belongings
        else []
    )
    try:
        domain.undefineFlags(flags)
    except libvirt.libvirtError as error:
        notes.append(
            "the VM is still defined on the source host, because libvirt could not delete the old "
            f"definition ({error}). Never start the VM on both hosts. To delete the old definition, run "
            f"this command on the source host: virsh undefine {name} --keep-nvram --keep-tpm"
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
                f"host, run: virsh autostart {name}"
            )
        ]
    return []


def _run_migration(
    domain: Any, uri: str, request: MigrationRequest, disks: Sequence[str], *, running: bool
) -> Generator[MigrationProgress]:
    """Run the migration in a thread and yield its progress, with the phase 'done' at the end.

    `disks` names the disks to copy, such as 'vda'.
    """
    failure: list[libvirt.libvirtError] = []
    parameters, flags = _parameters(request), _flags(request, running=running)
    # Without a list of disks, the flag would also copy each disk on shared storage onto itself.
    if disks:
        parameters[libvirt.VIR_MIGRATE_PARAM_MIGRATE_DISKS] = list(disks)
        flags |= libvirt.VIR_MIGRATE_NON_SHARED_DISK

    def move() -> None:
        try:
            domain.migrateToURI3(uri, parameters, flags)
        except libvirt.libvirtError as error:
            failure.append(error)

    memory = domain.maxMemory() * 1024 if running else 0
    started_at = time.monotonic()
    thread = threading.Thread(target=move, name="migration", daemon=True)
    thread.start()
    progress = MigrationProgress(phase="starting")
    try:
        while thread.is_alive():
            progress = _poll_progress(domain, progress, started_at, request)
            yield progress
            thread.join(PROGRESS_SECONDS)
    finally:
        if thread.is_alive():
            abort(domain)
            thread.join()
    if failure and running and _is_memory_split(domain):
        raise UserError(
            (
                f"the post-copy migration was interrupted: {failure[0]}. The VM runs on the destination "
                "host, but part of its memory is still on the source host"
            ),
            (
                "do not stop the VM on either host. To resume the migration, run: "
                f"{resume_command(domain.name(), uri, request)}"
            ),
        )
    if failure and failure[0].get_error_code() == libvirt.VIR_ERR_OPERATION_ABORTED:
        raise Aborted("the migration was aborted", "the VM stays on the source host")
    if failure:
        remedy = "the VM stays on the source host"
        if failure[0].get_error_code() == libvirt.VIR_ERR_MIGRATE_UNSAFE and not request.copy_disks:
            remedy += ". If the disks of the VM are not on shared storage, add --copy-disks"
        raise UserError(f"libvirt could not migrate the VM: {failure[0]}", remedy)
    # Omit the VM's downtime from the last progress report, because it is only an estimate.
    # If the migration was too fast to collect statistics, report the VM's memory size as copied.
    final_values = {
        "phase": "done",
        "remaining": 0,
        "disk_remaining": 0,
        "downtime_ms": None,
        "seconds": time.monotonic() - started_at,
    }
    yield progress.model_copy(update=final_values | {"total": progress.total or memory})


def _is_memory_split(domain: Any) -> bool:
    """Return whether a failed post-copy migration left the domain's memory split between two hosts."""
    try:
        state, reason = domain.state()
    except libvirt.libvirtError:
        return False
    return state == libvirt.VIR_DOMAIN_PAUSED and reason in _POST_COPY_REASONS


def resume_command(name: str, uri: str, request: MigrationRequest) -> str:
    """Return the virsh command that resumes an interrupted post-copy migration.

    The command needs libvirt 8.5 or later. It fails if the destination QEMU is blocked on a missing memory
    page (https://gitlab.com/qemu-project/qemu/-/issues/1052).
    """
    options = (" --tls" if request.tls else "") + (
        f" --migrateuri {request.transfer}" if request.transfer else ""
    )
    return (
        "virsh migrate --live --p2p --persistent --undefinesource --postcopy --postcopy-resume"
        f"{options} {name} {uri}"
    )


def _poll_progress(
    domain: Any, last: MigrationProgress, began: float, request: MigrationRequest
) -> MigrationProgress:
    try:
        stats = domain.jobStats()
        # Switch to post-copy after the VM's memory has been copied once, so that few pages are missing.
        if request.post_copy and last.phase == "copying" and stats.get("memory_iteration", 0) > 1:
            domain.migrateStartPostCopy()
            last = last.model_copy(update={"phase": "post-copy"})
    except libvirt.libvirtError:  # Keep the last known progress if the migration has just ended.
        return last
    seconds = time.monotonic() - began
    # Update only the elapsed time if copying has not started yet or has already ended.
    if not stats.get("memory_total") and not stats.get("disk_total"):
        return last.model_copy(update={"seconds": seconds})
    return MigrationProgress(
        phase="copying" if last.phase == "starting" else last.phase,
        total=int(stats.get("memory_total", 0)),
        remaining=int(stats.get("memory_remaining", 0)),
        disk_total=int(stats.get("disk_total", last.disk_total)),
        disk_remaining=int(stats.get("disk_remaining", 0)),
        downtime_ms=stats.get(libvirt.VIR_DOMAIN_JOB_DOWNTIME),
        seconds=seconds,
    )


def abort(domain: Any) -> None:
    """Abort the migration of a domain, which causes the running `migrate` call to fail."""
    try:
        domain.abortJob()
    # Do nothing if it is too late to abort: the migration has finished or is in post-copy.
    except libvirt.libvirtError:
        return


def _flags(request: MigrationRequest, *, running: bool) -> int:
    if not running:
        return int(_FLAGS | libvirt.VIR_MIGRATE_OFFLINE)
    flags = {
        libvirt.VIR_MIGRATE_POSTCOPY: request.post_copy,
        libvirt.VIR_MIGRATE_COMPRESSED: request.compressed,
        libvirt.VIR_MIGRATE_TUNNELLED: request.tunnelled,
        libvirt.VIR_MIGRATE_TLS: request.tls,
    }
    live = libvirt.VIR_MIGRATE_LIVE | libvirt.VIR_MIGRATE_UNDEFINE_SOURCE
    return int(_FLAGS | live | sum(flag for flag, wanted in flags.items() if wanted))


def _parameters(request: MigrationRequest) -> dict[str, Any]:
    parameters = {
        libvirt.VIR_MIGRATE_PARAM_URI: request.transfer,
        libvirt.VIR_MIGRATE_PARAM_BANDWIDTH: request.bandwidth,
        # Set the bandwidth limit for post-copy too, because libvirt limits that phase separately.
        libvirt.VIR_MIGRATE_PARAM_BANDWIDTH_POSTCOPY: request.bandwidth if request.post_copy else None,
    }
    return {name: value for name, value in parameters.items() if value is not None}
