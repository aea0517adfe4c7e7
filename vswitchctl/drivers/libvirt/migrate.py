"""Live and cold migration of a domain by libvirt, with progress, post-copy and abort.

libvirt's own "undefine source" deletes the state of an emulated TPM, which an offline migration has not
copied (qemuDomainRemoveInactive in its src/qemu/qemu_domain.c). So after a cold migration this module
undefines the domain on the source host, and keeps every file.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Generator
from contextlib import closing
from typing import Any, Final

import libvirt

from vswitchctl.drivers.libvirt.belongings import Left, has_emulated_tpm, left_behind, refuse
from vswitchctl.errors import Aborted, UserError
from vswitchctl.model.views.vms import MigrationProgress, MigrationRequest

PROGRESS_SECONDS: Final = 0.25
"""Interval of progress queries: libvirt has no event for that."""

_FLAGS: Final = libvirt.VIR_MIGRATE_PEER2PEER | libvirt.VIR_MIGRATE_PERSIST_DEST

_HALF: Final = (libvirt.VIR_DOMAIN_PAUSED_POSTCOPY, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED)
"""Reasons of a paused domain that runs on the destination host, with part of its memory here (post-copy)."""


class _Destination:
    """The destination's libvirt, connected at the first call, since most migrations do not need it."""

    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._connection: Any = None

    def __call__(self) -> Any:
        """Raises libvirtError."""
        if self._connection is None:
            self._connection = libvirt.open(self._uri)
        return self._connection

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


def migrate(domain: Any, uri: str, request: MigrationRequest) -> Generator[MigrationProgress]:
    """Migrate a domain, given as libvirt's object; if it does not run, only its definition (cold migration).

    Closing the generator before the end aborts the migration, unless post-copy has switched over: then it
    waits for the end. Raises UserError with libvirt's own reason, or for local state that the domain would
    lose and the request does not accept; Aborted after `abort`.
    """
    name, uuid, running = domain.name(), domain.UUIDString(), bool(domain.isActive())
    with closing(_Destination(uri)) as destination:
        belongings = left_behind(domain, destination)
        refuse(name, belongings, request.leave)
        autostart = bool(domain.autostart())
        last = MigrationProgress(phase="starting")
        try:
            for last in _move(domain, uri, request, running=running):
                if last.phase != "done":
                    yield last
        except Aborted:
            raise
        except UserError:
            _refuse_namesake(destination, uri, name, uuid)
            raise
        notes = [] if running else undefine(domain, name, belongings)
        if autostart:
            notes += _start_at_boot(destination, name, uuid)
        yield last.model_copy(update={"notes": tuple(notes)})


def _refuse_namesake(destination: _Destination, uri: str, name: str, uuid: str) -> None:
    """Raise UserError where the migration failed because the destination has another domain of this name."""
    try:
        other = destination().lookupByName(name)
    except libvirt.libvirtError:  # there is none, or the migration's own error has the reason
        return
    if other.UUIDString() != uuid:
        raise UserError(
            (
                f"the destination {uri} already has a different domain named '{name}' (state: "
                f"{'running' if other.isActive() else 'shut off'})"
            ),
            (
                "rename one of the two domains. If the domain on the destination is an old copy, delete "
                f"the copy: virsh -c {uri} undefine --keep-nvram {name}"
            ),
        )


def undefine(domain: Any, name: str, belongings: tuple[Left, ...]) -> list[str]:
    """Undefine the domain on this host, and keep its files. Returns notes for the user."""
    flags = libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM
    # Else libvirt deletes the state, on storage that the destination shares, too: qemuTPMEmulatorCleanupHost.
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


def _start_at_boot(destination: _Destination, name: str, uuid: str) -> list[str]:
    """Set autostart on the destination, since the XML does not have it. Returns notes for the user."""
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


def _move(domain: Any, uri: str, request: MigrationRequest, *, running: bool) -> Generator[MigrationProgress]:
    """Run the migration in a thread and yield its progress, with the phase 'done' at the end."""
    failure: list[libvirt.libvirtError] = []

    def move() -> None:
        try:
            domain.migrateToURI3(uri, _parameters(request), _flags(request, running=running))
        except libvirt.libvirtError as error:
            failure.append(error)

    memory = domain.maxMemory() * 1024 if running else 0
    began = time.monotonic()
    moving = threading.Thread(target=move, name="migration", daemon=True)
    moving.start()
    last = MigrationProgress(phase="starting")
    try:
        while moving.is_alive():
            last = _look(domain, last, began, request)
            yield last
            moving.join(PROGRESS_SECONDS)
    finally:
        if moving.is_alive():
            abort(domain)
            moving.join()
    if failure and running and _is_half(domain):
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
        raise UserError(f"libvirt could not migrate the VM: {failure[0]}", "the VM stays on the source host")
    # The last downtime was an estimate, not the result. A short migration may end between two queries.
    end = {"phase": "done", "remaining": 0, "downtime_ms": None, "seconds": time.monotonic() - began}
    yield last.model_copy(update=end | {"total": last.total or memory})


def _is_half(domain: Any) -> bool:
    """Whether a failed post-copy left the domain's memory split between both hosts."""
    try:
        state, reason = domain.state()
    except libvirt.libvirtError:
        return False
    return state == libvirt.VIR_DOMAIN_PAUSED and reason in _HALF


def resume_command(name: str, uri: str, request: MigrationRequest) -> str:
    """The command that resumes a broken post-copy migration, with libvirt 8.5 and later.

    It fails while the destination's QEMU itself waits for a missing page, as its monitor hangs then
    (https://gitlab.com/qemu-project/qemu/-/issues/1052).
    """
    options = (" --tls" if request.tls else "") + (
        f" --migrateuri {request.transfer}" if request.transfer else ""
    )
    return (
        "virsh migrate --live --p2p --persistent --undefinesource --postcopy --postcopy-resume"
        f"{options} {name} {uri}"
    )


def _look(domain: Any, last: MigrationProgress, began: float, request: MigrationRequest) -> MigrationProgress:
    try:
        stats = domain.jobStats()
        # Post-copy starts after the first pass over memory, when little is left to fetch.
        if request.post_copy and last.phase == "copying" and stats.get("memory_iteration", 0) > 1:
            domain.migrateStartPostCopy()
            last = last.model_copy(update={"phase": "post-copy"})
    except libvirt.libvirtError:  # it is over, or gone
        return last
    seconds = time.monotonic() - began
    if not stats.get("memory_total"):  # it has not begun, or libvirt's job is over and its call is not
        return last.model_copy(update={"seconds": seconds})
    return MigrationProgress(
        phase="copying" if last.phase == "starting" else last.phase,
        total=int(stats["memory_total"]),
        remaining=int(stats.get("memory_remaining", 0)),
        downtime_ms=stats.get(libvirt.VIR_DOMAIN_JOB_DOWNTIME),
        seconds=seconds,
    )


def abort(domain: Any) -> None:
    """Abort the migration of a domain, which then fails for its caller."""
    try:
        domain.abortJob()
    except libvirt.libvirtError:  # it has just ended, or post-copy has switched over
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
        # The rate limit of post-copy, which is unlimited by default.
        libvirt.VIR_MIGRATE_PARAM_BANDWIDTH_POSTCOPY: request.bandwidth if request.post_copy else None,
    }
    return {name: value for name, value in parameters.items() if value is not None}
