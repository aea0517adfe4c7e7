"""Start and stop the packet captures of this daemon."""

import threading
from functools import partial
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.capture.remote_host import RemoteCapture
from vswitchctl.diagnostics.capture.session import CaptureSession
from vswitchctl.diagnostics.capture.stream import CaptureStream
from vswitchctl.diagnostics.capture.target import find_target
from vswitchctl.drivers.tcpdump.program import check_filter
from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.views.capture import CaptureRequest
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import PassStep, Watcher

MAX_CAPTURES: Final = 8
"""A daemon takes part in at most this many captures, because each tcpdump has a large buffer."""


class CaptureService(Watcher):
    """The running captures. `site_store` has all topologies, and `local_store` has this host's topologies."""

    def __init__(self, loop: LoopHandle, site_store: Database, local_store: Database, peers: Peers) -> None:
        self._loop = loop
        self._site_store = site_store
        self._local_store = local_store
        self._peers = peers
        self._lock = threading.Lock()
        self._sessions: dict[str, CaptureSession] = {}
        self._is_watching = False

    def start(self, endpoint: str, request: CaptureRequest, *, local_only: bool = False) -> CaptureStream:
        """Start a capture, and return its stream when all hosts are ready. The caller must close it."""
        store = self._local_store if local_only else self._site_store
        target = find_target(store.read(), endpoint, self._loop.host)
        check_filter(request.filter)
        connect = None if local_only else partial(RemoteCapture, self._local_store, self._peers)
        session = CaptureSession(self._loop, store, connect, target, request)
        self._register(session)
        try:
            session.start()
            threading.Thread(target=self._run, args=(session,), name="capture", daemon=True).start()
        except BaseException:
            session.stream.close()
            self._end(session, "the capture did not start")
            raise
        return session.stream

    def stop(self, capture_id: str) -> None:
        """End a capture, whose stream still delivers the remaining packets. Raises NotFound."""
        session = self._sessions.get(capture_id)
        if session is None:
            raise NotFound("no running capture has this ID", "send the request to the daemon of the capture")
        session.stream.stopping.set()

    def step(self, step: PassStep) -> None:
        """Start tcpdump on new devices before the reconcile loop gives them a port or flows.

        This callback delays the loop on purpose, so that the switch forwards no packet that tcpdump misses.
        """
        with self._lock:
            sessions = list(self._sessions.values())
        for session in sessions:
            session.local.attach()

    def _register(self, session: CaptureSession) -> None:
        with self._lock:
            if len(self._sessions) >= MAX_CAPTURES:
                raise Conflict(
                    f"host '{self._loop.host}' has reached the limit of {MAX_CAPTURES} running captures",
                    "stop one of the captures",
                )
            self._sessions[session.stream.id] = session
            if not self._is_watching:
                self._loop.watch(self)
                self._is_watching = True

    def _run(self, session: CaptureSession) -> None:
        reason = f"the daemon of host '{self._loop.host}' has logged an internal error"
        try:
            session.run()
            reason = ""
        finally:
            self._end(session, reason)

    def _end(self, session: CaptureSession, error: str) -> None:
        try:
            session.stop()
        finally:
            with self._lock:
                del self._sessions[session.stream.id]
            session.stream.finish(error)
