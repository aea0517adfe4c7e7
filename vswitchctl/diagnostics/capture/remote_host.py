"""Receive the packets that another host captures."""

import threading
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from typing import Final
from urllib.parse import quote

import httpx

from vswitchctl.cluster.daemons.api_errors import error_from_response
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.capture.stream import MAX_BUFFER_BYTES, CaptureStream
from vswitchctl.drivers.tcpdump.pcap import PcapSplitter
from vswitchctl.errors import Forbidden, Unreachable, VswitchctlError
from vswitchctl.intent.full_replica import Database
from vswitchctl.intent.reports.migration_grants import GRANT_HEADER, GrantedRequest
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.capture import CaptureRequest, CaptureStop, CaptureUpdate
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT: Final = scaled(20.0)
"""A host that sends no update for this many seconds counts as lost."""

RECONNECT_INTERVAL: Final = 5.0

MAX_UPDATE_BYTES: Final = 2 * MAX_BUFFER_BYTES
"""The maximum size of one update from another host. A full buffer grows by a third in Base64."""

_PATH: Final = "/api/v1/captures"
_JSON_HEADERS: Final = {"content-type": "application/json"}


class RemoteCapture:
    """The part of a capture that runs on another host, and the thread that receives its packets."""

    def __init__(
        self, store: Database, peers: Peers, host: str, request: CaptureRequest, stream: CaptureStream
    ) -> None:
        self.host = host
        self.error: VswitchctlError | None = None
        """The reason why the host is not connected at the moment."""
        self.started = threading.Event()
        """This event is set when the host is ready or the first attempt to connect has failed."""
        self._store = store
        self._peers = peers
        self._stream = stream
        self._request = CaptureRequest(filter=request.filter, snaplen=request.snaplen)
        self._remote_id = ""
        self._thread = threading.Thread(target=self._run, name="capture-relay", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """End the capture on the host, and wait for its last packets and its number of dropped packets."""
        if self.error or not self._remote_id:
            return
        content = CaptureStop(id=self._remote_id).model_dump_json().encode()
        request = PeerRequest(
            f"{_PATH}:stop", method="POST", headers=_JSON_HEADERS, content=content, seconds=REPLY_TIMEOUT
        )
        try:
            self._peers.ask(self.host, request)
        except VswitchctlError as error:
            self._report_failure(error)
            return
        self._thread.join(REPLY_TIMEOUT)
        if self._thread.is_alive():
            self._report_failure(Unreachable("the host did not send its last packets in time"))

    def _run(self) -> None:
        """Receive packets, and reconnect after each failure until the capture stops or is forbidden."""
        while True:
            try:
                with closing(self._open()) as response:
                    self._receive(response)
                return
            except httpx.HTTPError:
                self._report_failure(Unreachable("the connection to the host's daemon was lost"))
            except ValueError:
                self._report_failure(Unreachable("the host's daemon sent a malformed reply"))
            except VswitchctlError as error:
                self._report_failure(error)
            finally:
                self.started.set()
            if isinstance(self.error, Forbidden) or self._stream.stopping.wait(RECONNECT_INTERVAL):
                return

    def _report_failure(self, error: VswitchctlError) -> None:
        """Warn if the endpoint is on the failed host. Otherwise, only note the first failure."""
        if self.host in self._stream.hosts:
            self.warn(str(error))
        elif self.error is None:
            self._stream.note(f"the capture cannot follow a migration to host '{self.host}': {error}")
        self.error = error
        self._stream.set_capturing(self.host, False)

    def warn(self, reason: str) -> None:
        """Report that packets of this host may be missing."""
        self._stream.warn(f"packets of host '{self.host}' may be missing: {reason}")

    def _open(self) -> httpx.Response:
        path = f"{_PATH}/{self._stream.endpoint}"
        content = self._request.model_dump_json().encode()
        try:
            with self._store.grant(GrantedRequest(self._peers.host, self.host, "POST", path)) as secret:
                headers = {**_JSON_HEADERS, GRANT_HEADER: secret}
                request = PeerRequest(
                    quote(path), method="POST", headers=headers, content=content, seconds=REPLY_TIMEOUT
                )
                return self._peers.open(self.host, request)
        except Forbidden as error:
            raise Forbidden(
                f"host '{self._peers.host}' is not a member of the database cluster, so it may capture only "
                "its own endpoints",
                "run the command on a member",
            ) from error

    def _receive(self, response: httpx.Response) -> None:
        if response.is_error:
            response.read()
            raise error_from_response(response)
        stream = self._stream
        splitter = PcapSplitter(self._request.snaplen)
        counted_drops = 0
        for update in _parse_updates(response):
            self._mark_connected(update)
            stream.add_packets(splitter.split(b64decode(update.pcap)))
            stream.add_drops(update.dropped - counted_drops)  # Each update has the total so far.
            counted_drops = update.dropped
            for message in update.notes:
                stream.note(message)
            for message in update.warnings:
                stream.warn(message)
            if update.error:
                raise Unreachable(update.error)
            stream.set_capturing(self.host, bool(update.hosts))
            self.started.set()
            if stream.is_closed or (update.done and stream.stopping.is_set()):
                return
        raise Unreachable("the host's daemon ended the capture")

    def _mark_connected(self, update: CaptureUpdate) -> None:
        """Record that the host replies, and tell the user if it has recovered from a failure."""
        if self.error:
            if update.hosts:
                self.warn("the endpoint was on the host before the capture could connect")
            self._stream.note(f"the capture is connected to host '{self.host}' again")
        self._remote_id = update.id
        self.error = None


def _parse_updates(response: httpx.Response) -> Iterator[CaptureUpdate]:
    """Yield each update of the reply. Raise ValueError if an update is malformed or too large."""
    pending = bytearray()
    for chunk in response.iter_raw():
        # Each update is one line of JSON, which may have begun in an earlier chunk.
        *line_ends, rest = chunk.split(b"\n")
        for line_end in line_ends:
            yield CaptureUpdate.model_validate_json(pending + line_end)
            pending.clear()
        pending += rest
        if len(pending) > MAX_UPDATE_BYTES:
            raise ValueError("the update is too large")
