"""Start and abort the migrations of another host, by sending the request to that host's daemon."""

import re
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from typing import Final
from urllib.parse import quote, unquote

import httpx

from vswitchctl.cluster.daemons.api_errors import error_from_response
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.errors import Forbidden, Unreachable
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.reports.migration_grants import GRANT_HEADER, GrantedRequest
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.vms import (
    EvacuationProgress,
    EvacuationRequest,
    MigrationProgress,
    MigrationRequest,
    MigrationWay,
)
from vswitchctl.runtime.time_scale import scaled

PROGRESS_TIMEOUT: Final = scaled(300.0)
"""The seconds to wait for the next progress report. TCP keepalives detect a dead host much sooner."""

EVACUATION_PATH: Final = "/api/v1/evacuation"

_NETWORK_URI: Final = re.compile(r"qemu(\+(tls|tcp|ssh))?://(\w[\w.-]*@)?[\w\[][\w.:\]-]*/system")


def check_forwarded_uris(request: MigrationRequest) -> None:
    """Raise Forbidden if a request from another host has a URI that is more than a network address.

    Other URIs can make libvirt run a program (`command=`) or write to a local socket.
    """
    has_plain_uri = request.uri is None or _NETWORK_URI.fullmatch(request.uri)
    has_plain_transfer = request.transfer is None or request.transfer.startswith("tcp:")
    if not (has_plain_uri and has_plain_transfer):
        raise Forbidden(
            "a migration that is started on another host accepts only URIs such as qemu+tls://HOST/system "
            "and tcp://HOST, without parameters",
            "run the command on the host of the VM",
        )


class RemoteMigrations:
    """Controls the migrations away from another host, with the same methods as `MigrationStarter`.

    The methods raise Forbidden if this host is not a member of the database cluster. They also raise
    Unreachable and the errors of the source host.
    """

    def __init__(self, store: Database, peers: Peers, source_host: str) -> None:
        self._store = store
        self._peers = peers
        self._source_host = source_host

    def migrate(self, domain: str, request: MigrationRequest) -> Generator[MigrationProgress]:
        """Migrate a VM or namespace, and yield the progress. Closing the generator aborts the migration."""
        return self._follow(_migration_path(domain), request, MigrationProgress)

    def evacuate(self, request: EvacuationRequest) -> Generator[EvacuationProgress]:
        """Evacuate the host, and yield the progress. Closing the generator aborts the evacuation."""
        unfinished: dict[str, str] = {}
        try:
            with closing(self._follow(EVACUATION_PATH, request, EvacuationProgress)) as steps:
                for step in steps:
                    unfinished[step.guest] = step.to
                    if step.phase in ("done", "failed"):
                        del unfinished[step.guest]
                    yield step
        except Unreachable as error:
            if not unfinished:
                raise
            for guest, to in unfinished.items():
                yield EvacuationProgress(guest=guest, to=to, phase="failed", error=str(error))

    def abort(self, domain: str) -> None:
        """Abort the migration of a VM."""
        with self._send("DELETE", _migration_path(domain)) as response:
            response.read()

    def abort_evacuation(self) -> None:
        """Abort the evacuation of the host."""
        with self._send("DELETE", EVACUATION_PATH) as response:
            response.read()

    def _follow[Progress: MigrationProgress](
        self, path: str, request: MigrationWay, view: type[Progress]
    ) -> Generator[Progress]:
        with self._send("POST", path, request.model_dump_json(exclude_defaults=True).encode()) as response:
            for line in response.iter_lines():
                yield view.model_validate_json(line)

    @contextmanager
    def _send(self, method: str, path: str, content: bytes = b"") -> Iterator[httpx.Response]:
        """Send a request to the source host, and yield its successful response."""
        try:
            with closing(self._open(method, path, content)) as response:
                if response.is_error:
                    response.read()
                    raise error_from_response(response)
                yield response
        except httpx.TransportError as error:
            raise Unreachable(
                f"the connection to host '{self._source_host}' was lost, so the result of the "
                "migration is unknown",
                "to see the host of each VM, run: vswitchctl vm list",
            ) from error

    def _open(self, method: str, path: str, content: bytes) -> httpx.Response:
        source = self._source_host
        try:
            with self._store.grant(GrantedRequest(self._peers.host, source, method, unquote(path))) as secret:
                headers = {GRANT_HEADER: secret, "content-type": "application/json"}
                request = PeerRequest(path, (), method, headers, content, seconds=PROGRESS_TIMEOUT)
                return self._peers.open(source, request)
        except Forbidden as error:
            raise Forbidden(
                f"host '{self._peers.host}' cannot control the migrations of host '{source}', because host "
                f"'{self._peers.host}' is not a member of the database cluster",
                f"run the command on a member or on host '{source}'",
            ) from error


def _migration_path(domain: str) -> str:
    return f"/api/v1/vms/{quote(domain, safe='')}/migration"
