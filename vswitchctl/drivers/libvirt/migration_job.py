"""Run one libvirt migration job in a thread, report its progress, and explain its failure.

After the time limit, the daemon asks libvirt to abort the job, unless post-copy has begun and an abort would
lose the VM. libvirt cannot do so while it waits for a destination that hangs, so the daemon reports a failure
ten seconds later. The job stays marked as aborted, and cannot move the VM.

An interrupted post-copy migration cannot be resumed once the destination's QEMU hangs on a page that has not
been copied. An incoming packet can cause that, unless the VM uses `vhost-net`.
"""

import re
import threading
import time
from collections.abc import Generator, Mapping, Sequence
from typing import Any, Final

import libvirt

from vswitchctl.drivers.libvirt.migration_ports import firewall_remedy
from vswitchctl.errors import Aborted, Unreachable, UserError
from vswitchctl.model.views.vms import MigrationProgress, MigrationRequest
from vswitchctl.runtime.differences import without_none
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.shell_words import shell_command, shell_word

PROGRESS_SECONDS: Final = 0.25
"""The migration's progress is polled at this interval in seconds, because libvirt has no progress event."""

# A migration counts as stalled after this many passes, if its first pass ended this many seconds ago.
STALLED_PASSES = 5
STALLED_SECONDS = 10.0

MAX_THROTTLE_PERCENT: Final = 99
"""Auto-converge slows a VM down no further: max-cpu-throttle in QEMU's qapi/migration.json."""

ABORT_TIMEOUT: Final = scaled(10.0)
"""libvirt gets these seconds after the time limit to end a migration that has not begun to copy."""

STAYS: Final = "the VM stays on the source host"

_ABOUT_CERTIFICATES: Final = re.compile(r"TLS|x509|[Cc]ertificate|credentials")

_CERTIFICATES_REMEDY: Final = (
    "QEMU encrypts this migration itself, because it has --tls, --copy-disks, --post-copy or --transfer, or "
    "because libvirt's own connection is not encrypted. On both hosts, install ca-cert.pem, server-cert.pem, "
    "server-key.pem, client-cert.pem and client-key.pem in /etc/pki/qemu, as 'Encrypt the migration' in "
    "docs/how-to/migrate-a-vm.md describes. To send the memory and the disks in plain text, add --plain"
)

_FLAGS: Final = libvirt.VIR_MIGRATE_PEER2PEER | libvirt.VIR_MIGRATE_PERSIST_DEST

_POST_COPY_REASONS: Final = (libvirt.VIR_DOMAIN_PAUSED_POSTCOPY, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED)
"""The reason codes that libvirt reports for the paused source domain in a post-copy migration.

The VM then runs on the destination host, while part of its memory is still on the source host.
"""


class MigrationJob:
    """One migration of a domain to `uri`. Call `run` only once."""

    def __init__(self, domain: Any, uri: str, request: MigrationRequest, *, running: bool) -> None:
        self._domain = domain
        self._uri = uri
        self._request = request
        self._running = running
        self._progress = MigrationProgress(phase="starting")
        self._failure: libvirt.libvirtError | None = None
        self._started_at = time.monotonic()
        self._first_pass_seconds = 0.0
        self._timed_out_at: float | None = None

    def run(self, disks: Sequence[str]) -> Generator[MigrationProgress]:
        """Yield the progress, with the phase 'done' at the end. `disks` names the disks to copy, like 'vda'.

        Raises Aborted or UserError if the migration has failed, and Unreachable if libvirt cannot end it.
        """
        memory = self._domain.maxMemory() * 1024 if self._running else 0
        thread = threading.Thread(target=self._move, args=(disks,), name="migration", daemon=True)
        thread.start()
        try:
            while thread.is_alive() and not self._is_stuck():
                self._poll()
                self._enforce_time_limit()
                yield self._progress
                thread.join(PROGRESS_SECONDS)
        finally:
            # Abort the migration if the caller has closed the generator or an error has ended the loop.
            if thread.is_alive() and not self._is_stuck():
                abort(self._domain)
                thread.join()
        if thread.is_alive():  # Only a stuck migration gets here with its thread still running.
            raise Unreachable(
                f"the migration did not begin within its time limit, because libvirt at {self._uri} does not "
                "reply",
                f"{STAYS}. Check libvirt on the destination host, because the VM accepts no other migration "
                "until this attempt has ended",
            )
        if self._failure is not None:
            raise self._explain(self._failure)
        # Omit the VM's downtime from the last progress report, because it is only an estimate.
        # If the migration was too fast to collect statistics, report the VM's memory size as copied.
        self._update(phase="done", remaining=0, disk_remaining=0, downtime_ms=None, warning="")
        yield self._progress.model_copy(update={"total": self._progress.total or memory})

    def _move(self, disks: Sequence[str]) -> None:
        parameters = _parameters(self._request)
        flags = _flags(self._request, running=self._running)
        # Without a list of disks, the flag would also copy each disk on shared storage onto itself.
        if disks:
            parameters[libvirt.VIR_MIGRATE_PARAM_MIGRATE_DISKS] = list(disks)
            flags |= libvirt.VIR_MIGRATE_NON_SHARED_DISK
        try:
            self._domain.migrateToURI3(self._uri, parameters, flags)
        except libvirt.libvirtError as error:
            self._failure = error

    def _update(self, **values: object) -> None:
        seconds = time.monotonic() - self._started_at
        self._progress = self._progress.model_copy(update=values | {"seconds": seconds})

    def _poll(self) -> None:
        self._update()  # This advances the elapsed time even if libvirt has no statistics.
        try:
            stats = self._domain.jobStats()
            # Switch to post-copy after the VM's memory has been copied once, so that few pages are missing.
            is_due = self._progress.phase == "copying" and stats.get("memory_iteration", 0) > 1
            if self._request.post_copy and is_due and self._timed_out_at is None:
                self._domain.migrateStartPostCopy()
                self._update(phase="post-copy")
        except libvirt.libvirtError:  # Keep the last known progress if the migration has just ended.
            return
        # The statistics are empty if copying has not started yet or has already ended.
        if not stats.get("memory_total") and not stats.get("disk_total"):
            return
        last = self._progress
        self._update(
            phase="copying" if last.phase == "starting" else last.phase,
            total=int(stats.get("memory_total", 0)),
            remaining=int(stats.get("memory_remaining", 0)),
            disk_total=int(stats.get("disk_total", last.disk_total)),
            disk_remaining=int(stats.get("disk_remaining", 0)),
            downtime_ms=stats.get(libvirt.VIR_DOMAIN_JOB_DOWNTIME),
            passes=int(stats.get("memory_iteration", 0)),
            throttle_percent=int(stats.get("auto_converge_throttle", last.throttle_percent)),
        )
        if self._progress.passes <= 1:
            self._first_pass_seconds = self._progress.seconds
        if not last.warning and self._is_stalled():
            self._update(warning=self._describe_stall(stats))

    def _is_stalled(self) -> bool:
        progress = self._progress
        can_throttle = self._request.auto_converge and progress.throttle_percent < MAX_THROTTLE_PERCENT
        return (
            progress.phase == "copying"
            and not can_throttle
            and progress.passes >= STALLED_PASSES
            and progress.seconds - self._first_pass_seconds >= STALLED_SECONDS
        )

    def _describe_stall(self, stats: Mapping[str, int]) -> str:
        changed = stats.get("memory_dirty_rate", 0) * stats.get("memory_page_size", 0) / 2**20
        sent = stats.get("memory_bps", 0) / 2**20
        return (
            f"the migration has not converged after {self._progress.passes} passes: the VM changes "
            f"{changed:.0f} MiB of its memory per second, and {sent:.0f} MiB per second are sent. If this "
            f"continues, abort the migration and repeat it with {self._suggest_options()}"
        )

    def _suggest_options(self) -> str:
        request = self._request
        options = {
            "--auto-converge": not request.auto_converge,
            "--post-copy": not request.post_copy,
            "a higher --bandwidth": request.bandwidth is not None,
        }
        return " or ".join(option for option, helps in options.items() if helps) or "a faster link"

    def _enforce_time_limit(self) -> None:
        """Abort the migration after its time limit. In post-copy, an abort would lose the VM."""
        limit = self._request.time_limit
        progress = self._progress
        is_late = limit is not None and progress.seconds >= limit
        if is_late and progress.phase != "post-copy" and self._timed_out_at is None and abort(self._domain):
            self._timed_out_at = time.monotonic()

    def _is_stuck(self) -> bool:
        """Return whether libvirt has accepted the abort, but still waits for the destination host.

        A late reply cannot resume the migration, because qemuMigrationSrcRun first checks for an abort.
        """
        if self._timed_out_at is None or self._progress.phase != "starting":
            return False
        return time.monotonic() - self._timed_out_at > ABORT_TIMEOUT

    def _explain(self, failure: libvirt.libvirtError) -> UserError:
        request = self._request
        if self._running and _is_memory_split(self._domain):
            return UserError(
                f"the post-copy migration was interrupted: {failure}. The VM runs on the destination host, "
                "but part of its memory is still on the source host",
                "do not stop the VM on either host. To resume the migration, run: "
                f"{resume_command(self._domain.name(), self._uri, request)}",
            )
        if failure.get_error_code() != libvirt.VIR_ERR_OPERATION_ABORTED:
            remedy = ". ".join(filter(None, (STAYS, _find_remedy(failure, request))))
            return UserError(f"libvirt could not migrate the VM: {failure}", remedy)
        if self._timed_out_at is None:
            return Aborted("the migration was aborted", STAYS)
        return UserError(
            f"the migration was aborted, because it did not finish within {request.time_limit} s",
            f"{STAYS}. Repeat the migration with a longer --time-limit, or with {self._suggest_options()}",
        )


def _find_remedy(failure: libvirt.libvirtError, request: MigrationRequest) -> str:
    """Return the remedy for a known cause. libvirt has no error codes for most of them."""
    if failure.get_error_code() == libvirt.VIR_ERR_MIGRATE_UNSAFE and not request.copy_disks:
        return "If the disks of the VM are not on shared storage, add --copy-disks"
    # This text is from migrate_caps_check in QEMU's migration/migration.c.
    if "Postcopy is not supported" in str(failure):
        return (
            "For post-copy, QEMU on the destination host needs userfaultfd, which Linux allows only root by "
            "default. Run 'sysctl vm.unprivileged_userfaultfd=1' on that host, or use --auto-converge instead"
        )
    # `check_memory_ports` cannot detect a firewall that rejects with "port unreachable" or a reset.
    if "unable to connect to server at" in str(failure) and not request.tunnelled:
        return f"If libvirt itself is reachable, {firewall_remedy(request.transfer)}"
    if request.tls and _ABOUT_CERTIFICATES.search(str(failure)):
        return _CERTIFICATES_REMEDY
    return ""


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
    options = " --tls" if request.tls else ""
    if request.transfer:
        options += f" --migrateuri {shell_word(request.transfer)}"
    resume = "virsh migrate --live --p2p --persistent --undefinesource --postcopy --postcopy-resume"
    return shell_command(resume + options, name, uri)


def abort(domain: Any) -> bool:
    """Abort the migration of a domain, and return whether libvirt has accepted the request.

    libvirt refuses if the migration has not begun, has finished or is in post-copy.
    """
    try:
        domain.abortJob()
    except libvirt.libvirtError:
        return False
    return True


def _flags(request: MigrationRequest, *, running: bool) -> int:
    if not running:
        return int(_FLAGS | libvirt.VIR_MIGRATE_OFFLINE)
    flags = {
        libvirt.VIR_MIGRATE_POSTCOPY: request.post_copy,
        libvirt.VIR_MIGRATE_COMPRESSED: request.compressed,
        libvirt.VIR_MIGRATE_TUNNELLED: request.tunnelled,
        libvirt.VIR_MIGRATE_TLS: request.tls,
        libvirt.VIR_MIGRATE_AUTO_CONVERGE: request.auto_converge,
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
    return without_none(parameters)
