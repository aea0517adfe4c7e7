"""Collect the files of a bundle. A bundle has only the replies to the requests in this file."""

import json
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from vswitchctl.cli.bundle.folder import Folder
from vswitchctl.cli.bundle.sources import PROBE, Request, Source
from vswitchctl.cli.common.output import progress
from vswitchctl.diagnostics.doctor.bundle.redaction import redact_json
from vswitchctl.errors import RetryableError, VswitchctlError
from vswitchctl.model.views.events import EventKind
from vswitchctl.model.views.host_report import HostReportView

MAX_BYTES: Final = 32 * 2**20
"""The collected files have at most this size before compression. The help of --bundle states it."""

MAX_SITE_BYTES: Final = 2**20
MAX_CONCURRENT_HOSTS: Final = 8

FLOW_FIELDS: Final = "bridge,table,priority,match,actions,cookie,packets,age,entity,rule"
MIN_FLOW_BYTES: Final = 100
"""The names of these fields alone are longer, so a list that reaches its limit never fits unnoticed."""

REPORT: Final = Request("/doctor:report")
STATUS: Final = Request("/status")
EVENTS: Final = Request("/events", {"format": "ndjson"})
LISTS: Final = {
    "host.jsonl": Request("/hosts"),
    "doctor.jsonl": Request("/doctor"),
    "groups.jsonl": Request("/flows/groups"),
    "ports.jsonl": Request("/flows/ports"),
}


def collect(source: Source, only_host: str | None) -> list[Folder]:
    """Return the folder of the site, followed by one folder for each host."""
    site = Folder("", MAX_SITE_BYTES)
    if only_host:
        with suppress(RetryableError):  # An unknown name is an error, but a silent host is not.
            list(source.read(only_host, PROBE))
        hosts = {only_host}
    else:
        hosts = _list_hosts(source, site)
    with _noting_failure(site, "status.json"):
        for status in _read(source, None, STATUS):
            site.add("status.json", _indented(status))
    site.trim()
    share = (MAX_BYTES - MAX_SITE_BYTES) // len(hosts)
    folders = [site]
    with progress("reading the hosts") as step, ThreadPoolExecutor(MAX_CONCURRENT_HOSTS) as threads:
        for folder in threads.map(partial(_collect_host, source, share), sorted(hosts)):
            step.text = f"read {len(folders)} of {len(hosts)} hosts"
            folders.append(folder)
    return folders


def _list_hosts(source: Source, site: Folder) -> set[str]:
    hosts = source.hosts()
    if hosts.error:
        site.note_missing("other hosts", hosts.error)
    return hosts.names


def _collect_host(source: Source, share: int, host: str) -> Folder:
    folder = Folder(f"hosts/{_file_name(host)}/", share)
    read = partial(_read, source, host)
    try:
        list(read(PROBE))
    except (VswitchctlError, OSError, ValueError) as error:
        folder.note_missing("*", f"{_reason(error)}. To collect these files, run the command on that host")
        return folder
    with _noting_failure(folder, "versions, settings and logs"):
        _add_report(folder, read)
    with _noting_failure(folder, "status.json"):
        for status in read(STATUS):
            folder.add("status.json", _indented(status))
    with _noting_failure(folder, "events.jsonl"):
        # The log of the ACLs describes the traffic of the tenants.
        events = (event for event in read(EVENTS) if event.get("kind") != EventKind.ACL_LOG)
        folder.add_latest("events.jsonl", map(json.dumps, events))
    flow_query = {"fields": FLOW_FIELDS, "sort": "none", "limit": str(share // MIN_FLOW_BYTES + 1)}
    for name, request in {**LISTS, "flows.jsonl": Request("/flows", flow_query)}.items():
        with _noting_failure(folder, name):
            folder.add(name, map(json.dumps, read(request)))
    folder.trim()
    return folder


def _add_report(folder: Folder, read: Callable[[Request], Iterator[Any]]) -> None:
    (document,) = read(REPORT)
    report = HostReportView.model_validate(document)
    folder.add("versions.json", _indented(report.versions))
    folder.add("settings.json", _indented(report.settings))
    for log_name, log in report.logs.items():
        name = f"logs/{_file_name(log_name)}.log"
        if log.error:
            folder.note_missing(name, log.error)
        else:
            folder.add_latest(name, log.lines, is_cut=log.cut, withheld=log.withheld)


def _read(source: Source, host: str | None, request: Request) -> Iterator[dict[str, Any]]:
    with closing(source.read(host, request)) as lines:
        for line in lines:
            document = json.loads(line)
            if not isinstance(document, dict):
                raise ValueError("the reply is not a JSON object")
            yield redact_json(document)


@contextmanager
def _noting_failure(folder: Folder, name: str) -> Iterator[None]:
    try:
        yield
    except (VswitchctlError, OSError, ValueError) as error:
        folder.note_missing(name, _reason(error))


def _reason(error: Exception) -> str:
    if isinstance(error, VswitchctlError):
        return error.message
    if isinstance(error, ValueError):  # The message of this error would quote the reply.
        return "the reply has a format that this version of vswitchctl cannot read"
    return str(error)


def _indented(document: Any) -> list[str]:
    return json.dumps(document, indent=2).split("\n")


def _file_name(name: str) -> str:
    """Make a name that another host has chosen safe as one component of a path."""
    return quote(name, safe="").replace("..", "%2E%2E")
