"""Define how a bundle reads the hosts, and read them through a daemon."""

import json
from collections.abc import Generator, Mapping
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from vswitchctl.api_client.client import Client
from vswitchctl.api_client.remote import Remote
from vswitchctl.api_client.transport import REPLY_TIMEOUT
from vswitchctl.errors import Forbidden
from vswitchctl.model.state.hosts import NDJSON_TYPE
from vswitchctl.runtime.time_scale import scaled

PROBE_TIMEOUT: Final = scaled(15.0)
"""A daemon that does not answer a trivial request within this many seconds counts as down."""


class Request(NamedTuple):
    """A GET request of the API, whose reply has one JSON document on each line."""

    path: str
    query: Mapping[str, str] = {}
    seconds: float = REPLY_TIMEOUT


PROBE: Final = Request("/health", {"kind": "host"}, PROBE_TIMEOUT)
"""Unlike the list of hosts, this request needs neither the database nor Open vSwitch."""


class HostList(NamedTuple):
    """The names of the hosts. `error` says why the list may be incomplete."""

    names: set[str]
    error: str = ""


class Source(Protocol):
    """The methods are thread-safe, and raise VswitchctlError or OSError."""

    def hosts(self) -> HostList: ...

    def read(self, host: str | None, request: Request) -> Generator[str]:
        """Yield the reply of one host, or of the whole site if `host` is None."""


class ThroughDaemon:
    """Asks one daemon, which forwards the requests for the other hosts."""

    def __init__(self, daemon: Path | Remote) -> None:
        """Learn the name of the daemon's host. Raise Unreachable if the daemon does not reply."""
        self._daemon = daemon
        (line,) = self.read(".", Request("/caller", seconds=PROBE_TIMEOUT))
        if json.loads(line).get("tenant"):
            raise Forbidden(
                "a bundle describes the whole site, but your token is restricted to one tenant",
                "use a token without a tenant, or run the command as root on a host",
            )
        (line,) = self.read(".", PROBE)
        self.host: str = json.loads(line)["host"]

    def hosts(self) -> HostList:
        missing: dict[str, str] = {}
        with Client(self._daemon, None, missing) as client:
            views = client.get_json(PROBE.path, **PROBE.query)
        error = missing.pop("*", "")
        return HostList({self.host, *missing, *client.absent_hosts, *(view["host"] for view in views)}, error)

    def read(self, host: str | None, request: Request) -> Generator[str]:
        headers = {"Accept": NDJSON_TYPE}
        with (
            Client(self._daemon, host) as client,
            client.call("GET", request.path, request.query, headers, timeout=request.seconds) as response,
        ):
            yield from filter(None, response.iter_lines())
