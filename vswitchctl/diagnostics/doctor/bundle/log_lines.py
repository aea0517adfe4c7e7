"""Decide which lines of a log may go into a bundle. A line of an unknown form is withheld.

Each function takes a line, and returns the part of it that is safe, or None.
"""

import json
import re
from typing import Final

from vswitchctl.diagnostics.doctor.bundle.redaction import REMOVED

_RECORD: Final = re.compile(
    r"(?P<head>(?:[0-9][0-9TZ:,. -]+ )?(?:INFO|WARNING|ERROR|CRITICAL) (?P<logger>[\w.]+): ).*"
)
"""A record in one of the text formats of `runtime/logs.py`. Debug records can contain any data."""

_OWN_PACKAGES: Final = ("vswitchctl", "openflow_apps")
_PRIVATE_LOGGERS: Final = ("vswitchctl.audit", "vswitchctl.features.acl.packet_log")
"""These loggers record the callers of the API, and the traffic of the tenants."""

_STACK: Final = re.compile(
    r" *(?:Traceback \(most recent call last\)"
    r'|File "[^"]+", line [0-9]+,? in [\w<>]+'
    r"|(?:Current thread|Thread) 0x[0-9a-f]+"
    r"|(?:vswitchctl\.errors\.\w+|[\w.]+(?:Error|Exception))(?=:|$))"
)
"""The frames of a stack and the class of an exception. Its message can quote any value."""

_BYTES: Final = re.compile(r"""(?<![^\s(=\[])b['"].*""")
"""Python's notation for bytes, in which an error can quote a packet."""

_JOURNAL_ENTRY: Final = re.compile(r"(?P<time>[0-9]\S+) \S+ (?P<program>[\w-]+)\[[0-9]+\]: (?P<message>.*)")
"""The format short-iso-precise of journalctl(1)."""

_OVS_RECORD: Final = re.compile(r"[0-9T:.Z-]+\|[0-9]+\|[^|]+\|(?:INFO|WARN|ERR|EMER)\|.*")
"""The first line of a record in the default format (include/openvswitch/vlog.h).

Open vSwitch dumps packets on the following lines of a record, even in a warning, as in
ipf_print_reass_packet() of lib/ipf.c. Debug records contain whole transactions (lib/jsonrpc.c).
"""

_OVS_DATA: Final = re.compile(r'(?:syntax "|Called as |\b[0-9a-f]{8}  [0-9a-f]{2} ).*')
"""Rows that an error quotes (lib/ovsdb-error.c), a command line, or a dump (lib/dynamic-string.c)."""


def from_daemon(line: str) -> str | None:
    """Filter a line that the daemon or one of its helper processes has printed."""
    if line.startswith("{"):
        return _from_json(line)
    if line.startswith("error: "):  # The daemon says why it cannot start.
        return _BYTES.sub(REMOVED, line)
    record = _RECORD.fullmatch(line)
    if record is None:
        stack = _STACK.match(line)
        return stack[0] if stack else None
    logger = record["logger"]
    if logger in _PRIVATE_LOGGERS:
        return None
    if logger.partition(".")[0] not in _OWN_PACKAGES:  # A library may quote whole requests and rows.
        return record["head"] + REMOVED
    return _BYTES.sub(REMOVED, line)


def _from_json(line: str) -> str | None:
    try:
        record = json.loads(line)
        text = "{time} {level} {logger}: {message}".format_map(record)
    except ValueError, KeyError, RecursionError:
        return None
    safe_text = from_daemon(text.replace("\n", " ").lstrip("{"))
    if safe_text is None:
        return None
    lines = [safe_text]
    for frame in str(record.get("traceback", "")).split("\n"):
        stack = _STACK.match(frame)
        if stack:
            lines.append(f"  {stack[0]}")
    return "\n".join(lines)


def from_journal(line: str) -> str | None:
    """Filter an entry of the service's journal, which also has the entries of dnsmasq about the VMs."""
    entry = _JOURNAL_ENTRY.fullmatch(line)
    if entry is None:
        return None
    if entry["program"] == "systemd":
        return f"{entry['time']} systemd: {entry['message']}"
    if entry["program"] != "vswitchctl":
        return None
    message = from_daemon(entry["message"])
    return None if message is None else f"{entry['time']} {message}"


def from_open_vswitch(line: str) -> str | None:
    """Filter a line of ovs-vswitchd or ovsdb-server."""
    return _OVS_DATA.sub(REMOVED, line) if _OVS_RECORD.fullmatch(line) else None
