"""Run one capture on the endpoint's host and on all hosts to which the endpoint can migrate."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from math import inf
from typing import Final

from vswitchctl.diagnostics.capture.local_host import LocalCapture
from vswitchctl.diagnostics.capture.remote_host import RemoteCapture
from vswitchctl.diagnostics.capture.stream import CaptureStream
from vswitchctl.diagnostics.capture.target import Target, find_target
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.identifiers import split_qualified_name
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.capture import CaptureRequest
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled

MAX_DESTINATIONS: Final = 64
"""A capture waits for the endpoint on at most this many hosts. Each host needs a thread and a connection."""

CHECK_INTERVAL: Final = 0.5

DRAIN_TIMEOUT: Final = scaled(0.2)
"""At the end of a capture, tcpdump gets this many seconds to read the packets that the kernel has queued."""

Connect = Callable[[str, CaptureRequest, CaptureStream], RemoteCapture]


class CaptureSession:
    """One capture. If `connect` is None, the capture covers only this host."""

    def __init__(
        self,
        loop: LoopHandle,
        store: Database,
        connect: Connect | None,
        target: Target,
        request: CaptureRequest,
    ) -> None:
        self.stream = CaptureStream(target.name, request)
        self.local = LocalCapture(loop, target, request, self.stream)
        self._loop = loop
        self._store = store
        self._connect = connect
        self._request = request
        self._remotes: dict[str, RemoteCapture] = {}
        self._topology_name = split_qualified_name(target.name).topology
        self._stored: Stored | None = None

    def start(self) -> None:
        """Wait until all hosts are ready. Raise an error if the endpoint's current host cannot capture."""
        target = self.local.target
        self._connect_hosts()
        self.local.start()
        for remote in self._remotes.values():
            remote.started.wait()  # Each step of a connection attempt has its own timeout.
        error = self._remotes[target.host].error if target.host in self._remotes else None
        if error:
            raise type(error)(f"cannot capture on host '{target.host}': {error.message}", error.remedy)
        if self._connect and not self.stream.hosts:
            self.stream.note(
                f"{target.name} has no device yet, so the capture waits for the endpoint to start"
            )
        if self._connect and len(target.destinations) > MAX_DESTINATIONS:
            self.stream.note(
                f"the capture waits on only {MAX_DESTINATIONS} other hosts, so a migration can cause a gap"
            )

    def _connect_hosts(self) -> None:
        target = self.local.target
        for host in (target.host, *target.destinations[:MAX_DESTINATIONS]):
            if self._connect and host != self._loop.host and host not in self._remotes:
                self._remotes[host] = self._connect(host, self._request, self.stream)

    def run(self) -> None:
        """Follow the endpoint until the capture ends."""
        deadline = time.monotonic() + (self._request.seconds or inf)
        while not self.stream.stopping.is_set():
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                break
            self.stream.stopping.wait(min(CHECK_INTERVAL, remaining))
            self._follow_topology()
            self.local.refresh()
        if self._loop.host in self.stream.hosts and self.stream.packets != self._request.count:
            time.sleep(DRAIN_TIMEOUT)

    def _follow_topology(self) -> None:
        """Connect to new hosts, and warn if the endpoint is on a host that is not connected."""
        name = self.stream.endpoint
        try:
            intent = self._store.read()
            stored = intent.get(self._topology_name)
            if stored is not self._stored:
                self._stored = stored
                self.local.target = find_target(intent, name, self._loop.host)
        except Unreachable as error:
            self.stream.warn(f"the capture may miss a migration of {name}: {error}")
        except VswitchctlError:
            # The capture continues, because a VM that joined by name leaves the topology if it is undefined.
            if self._connect:
                self.stream.note(f"{name} is no longer connected to a bridge of its topology")
        host = self.local.target.host
        was_known = host in self._remotes
        self._connect_hosts()
        remote = self._remotes.get(host)
        if remote is None:
            return
        failure = remote.error
        if not was_known:
            remote.warn("the endpoint arrived before the capture was connected to the host")
        elif failure:
            remote.warn(str(failure))

    def stop(self) -> None:
        """End the capture on all hosts, and wait for their last packets."""
        self.stream.stopping.set()
        # If the client has gone, each relay thread closes its connection, which ends the remote capture.
        remotes = [] if self.stream.is_closed else list(self._remotes.values())
        with ThreadPoolExecutor(MAX_DESTINATIONS, "capture-stop") as threads:
            results = threads.map(RemoteCapture.stop, remotes)
            self.local.stop()
            list(results)
