"""Read the latest lines of this host's logs for a bundle."""

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from vswitchctl.diagnostics.doctor.bundle.log_lines import from_daemon, from_journal, from_open_vswitch
from vswitchctl.diagnostics.doctor.bundle.redaction import redact
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.model.views.host_report import LogView
from vswitchctl.runtime.control_characters import escape_document
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

MAX_LOG_BYTES: Final = 2**20
"""This many bytes are read from the end of each log."""

MAX_JOURNAL_ENTRIES: Final = 10_000
JOURNAL_TIMEOUT: Final = scaled(15.0)
UNITS: Final = ("vswitchctl.service", "vswitchctl-backup.service", "vswitchctl-host-network.service")

BOOTED: Final = Path("/run/systemd/system")
"""This directory exists only if systemd is the init system (sd_booted(3))."""

SYSTEM_OVS_LOGS: Final = Path("/var/log/openvswitch")

LineFilter = Callable[[str], str | None]


def read_logs(settings: Settings) -> dict[str, LogView]:
    """Return the logs of the daemon, of Open vSwitch and of the database servers, by name."""
    logs = {}
    if BOOTED.is_dir():
        logs["journal"] = _read_journal()
    for file, line_filter, is_expected in _log_files(settings):
        if is_expected or file.exists():
            logs[file.stem] = _read_file(file, line_filter)
    return logs


def _log_files(settings: Settings) -> Iterator[tuple[Path, LineFilter, bool]]:
    """Yield each log file with its filter, and with whether this host must have the file."""
    yield settings.state_dir / "daemon.log", from_daemon, not BOOTED.is_dir()
    is_private = settings.ovs_remote == settings.private_ovs_remote
    ovs_logs = settings.state_dir / "ovs" if is_private else SYSTEM_OVS_LOGS
    yield ovs_logs / "ovs-vswitchd.log", from_open_vswitch, True
    yield ovs_logs / "ovsdb-server.log", from_open_vswitch, True
    server = IntentServer(settings)
    yield server.daemon.log, from_open_vswitch, False
    yield server.gate.log, from_open_vswitch, False
    yield server.filter.log, from_daemon, False


def _read_file(file: Path, line_filter: LineFilter) -> LogView:
    """Read the end of a log. A log that was rotated lately continues the uncompressed previous file."""
    previous = file.with_name(f"{file.name}.1")
    try:
        content = _read_end(file)
        if previous.exists():
            content = _read_end(previous) + content
    except OSError as error:
        return LogView(error=f"cannot read {error.filename or file}: {error.strerror}")
    return _filter_end(content, line_filter, is_cut=False)


def _read_end(file: Path) -> bytes:
    """Read one byte more than the limit, which shows whether the file is longer."""
    with file.open("rb") as stream:
        size = stream.seek(0, os.SEEK_END)
        stream.seek(max(0, size - MAX_LOG_BYTES - 1))
        return stream.read(MAX_LOG_BYTES + 1)


def _read_journal() -> LogView:
    command = ["journalctl", "--quiet", "--no-pager", "--utc", "--output=short-iso-precise"]
    command += [f"--lines={MAX_JOURNAL_ENTRIES}", *(f"--unit={unit}" for unit in UNITS)]
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=JOURNAL_TIMEOUT, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return LogView(error=f"cannot read the journal: {error}")
    if result.returncode:
        return LogView(error=f"cannot read the journal: {result.stderr.decode(errors='replace').strip()}")
    return _filter_end(result.stdout, from_journal, is_cut=result.stdout.count(b"\n") >= MAX_JOURNAL_ENTRIES)


def _filter_end(content: bytes, line_filter: LineFilter, *, is_cut: bool) -> LogView:
    if len(content) > MAX_LOG_BYTES:
        is_cut = True
        _, _, content = content[-MAX_LOG_BYTES:].partition(b"\n")
    lines = content.decode(errors="replace").split("\n")
    kept = []
    withheld = 0
    for line in filter(None, lines):
        safe_text = line_filter(line)
        if safe_text is None:
            withheld += 1
        else:
            kept.append(escape_document(redact(safe_text)))
    return LogView(lines=tuple(kept), cut=is_cut, withheld=withheld)
