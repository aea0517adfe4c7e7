"""Describe this host's versions, settings and logs, with or without a running daemon."""

import platform
import threading
from typing import Final

import vswitchctl
from vswitchctl.diagnostics.doctor.bundle.logs import read_logs
from vswitchctl.diagnostics.doctor.bundle.redaction import redact
from vswitchctl.diagnostics.doctor.switch_facts import switch_facts
from vswitchctl.model.views.host_report import HostReportView
from vswitchctl.settings import Settings

SHARED_SETTINGS: Final = (
    *("host", "run_dir", "state_dir", "pki_dir", "log_level", "log_format", "time_scale"),
    *("api_socket", "api_listen", "api_cert", "api_key", "api_rate", "api_burst", "api_concurrent"),
    *("api_connections", "api_connections_per_peer"),
    *("api_head_seconds", "api_body_seconds", "api_write_seconds"),
    *("peer_listen", "intent_remote", "intent_port", "election_timer"),
    *("system_ovs_rundir", "ovs_remote", "ovs_rundir", "connection_limits", "ftp_helpers", "libvirt_uris"),
)
"""The settings that hold no secret. `api_key` is the path of a file."""

_READING: Final = threading.Lock()
"""The daemon reads one report at a time, which bounds the load that a viewer can cause."""


def read_report(settings: Settings) -> HostReportView:
    with _READING:
        return HostReportView(
            versions=_read_versions(settings),
            settings={name: redact(str(getattr(settings, name))) for name in SHARED_SETTINGS},
            logs=read_logs(settings),
        )


def _read_versions(settings: Settings) -> dict[str, str]:
    switch = switch_facts(settings.ovs_remote, settings.ovs_rundir)
    return {
        "vswitchctl": vswitchctl.__version__,
        "open_vswitch": switch.version or "unknown",
        "python": platform.python_version(),
        "kernel": f"{platform.release()} {platform.machine()}",
        "system": _system_name(),
    }


def _system_name() -> str:
    try:
        return platform.freedesktop_os_release()["PRETTY_NAME"]
    except OSError:
        return "unknown"
