"""Run tcpdump whenever the captured interface has a device on this host."""

import threading
import time
from typing import Final

from vswitchctl.diagnostics.capture.stream import CaptureStream
from vswitchctl.diagnostics.capture.target import Target
from vswitchctl.drivers.tcpdump.process import KILL_TIMEOUT, Device, Tcpdump, find_device
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.model.views.capture import CaptureRequest
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled

START_TIMEOUT: Final = scaled(5.0)
"""The reconcile loop waits at most this many seconds for tcpdump before it connects a new device."""

RELEASE_TIMEOUT: Final = scaled(1.0)
"""tcpdump is stopped this many seconds after the interface has left a device that still exists."""


class LocalCapture:
    """The part of a capture that runs on this host. Both the capture's thread and the loop call `attach`."""

    def __init__(
        self, loop: LoopHandle, target: Target, request: CaptureRequest, stream: CaptureStream
    ) -> None:
        self.target = target
        self._loop = loop
        self._request = request
        self._stream = stream
        self._lock = threading.Lock()
        self._processes: dict[Device, Tcpdump] = {}
        self._last_seen: dict[Device, float] = {}
        self._failed_to_listen: set[Device] = set()
        self._is_stopped = False

    def start(self) -> None:
        """Start tcpdump if the interface is on this host. Raise UserError if tcpdump fails."""
        self._start_processes()
        with self._lock:
            for device, process in self._processes.items():
                if process.failure:
                    raise UserError(f"cannot start tcpdump on {self._describe(device)}: {process.failure}")

    def attach(self) -> None:
        """Start tcpdump if the interface has a new device, and wait until tcpdump is listening."""
        try:
            self._start_processes()
        except VswitchctlError as error:
            self._stream.warn(f"packets of host '{self._loop.host}' may be missing: {error}")

    def _start_processes(self) -> None:
        # The lock is held during the wait, so that the loop also waits for another thread's new process.
        with self._lock:
            names = () if self._is_stopped else self.target.find_device_names(self._loop)
            for device in filter(None, map(find_device, names)):
                if device not in self._processes:
                    self._start_process(device)
                self._last_seen[device] = time.monotonic()

    def _start_process(self, device: Device) -> None:
        expression = self.target.restrict_filter(self._request.filter)
        place = self._describe(device)
        process = Tcpdump(device, expression, self._request.snaplen, self._stream.add_packets)
        self._processes[device] = process
        self._stream.set_capturing(self._loop.host, True)
        if device in self._failed_to_listen:
            # Each attempt can take seconds, for example if the filter names a host and DNS is down. The
            # capture already has a gap, so another wait would only delay the reconcile loop.
            return
        if not process.started.wait(START_TIMEOUT):
            self._stream.warn(f"packets may be missing, because tcpdump is slow to start on {place}")
        elif process.has_listened and device in self._last_seen:
            self._stream.warn(f"packets may be missing, because tcpdump had to be restarted on {place}")
        elif process.has_listened:
            self._stream.note(f"capturing {self.target.name} on {place}")
        if not process.has_listened:
            self._failed_to_listen.add(device)

    def _reap(self) -> None:
        """Report and forget the processes that have ended."""
        with self._lock:
            for device, process in list(self._processes.items()):
                if process.ended.is_set():
                    del self._processes[device]
                    self._report_exit(process, self._describe(device))
            self._stream.set_capturing(self._loop.host, bool(self._processes))

    def refresh(self) -> None:
        """Restart tcpdump if it has failed, and stop it on each device that the interface has left."""
        self._reap()
        oldest = time.monotonic() - RELEASE_TIMEOUT
        self.attach()
        with self._lock:
            for device, process in self._processes.items():
                if self._last_seen[device] < oldest:
                    process.stop()

    def _report_exit(self, process: Tcpdump, place: str) -> None:
        self._stream.add_drops(process.dropped)
        if process.failure:
            self._stream.warn(f"packets may be missing, because tcpdump failed on {place}: {process.failure}")
        elif process.has_listened and not self._is_stopped:
            self._stream.note(f"{self.target.name} has left {place}")

    def stop(self) -> None:
        """Stop tcpdump, and wait for its last packets and its number of dropped packets."""
        with self._lock:
            self._is_stopped = True
        for device, process in self._processes.items():
            process.stop()
            if not process.ended.wait(2 * KILL_TIMEOUT):
                self._stream.warn(
                    f"packets may be missing, because tcpdump hangs on {self._describe(device)}"
                )
        self._reap()

    def _describe(self, device: Device) -> str:
        return f"device {device.name} of host '{self._loop.host}'"
