"""Collect the packets and messages of all hosts of a capture until the client reads them."""

import secrets
import threading
import time
from base64 import b64encode
from typing import Final

from vswitchctl.drivers.tcpdump.pcap import build_file_header
from vswitchctl.drivers.tcpdump.process import MIN_RING_PACKETS
from vswitchctl.model.views.capture import CaptureRequest, CaptureUpdate
from vswitchctl.model.views.warnings import WarningView

MAX_BUFFER_BYTES: Final = 8 << 20
"""While this many bytes wait for the client, further packets are dropped and counted."""

UPDATE_INTERVAL: Final = 1.0
"""An idle capture sends an empty update after this many seconds, which reveals a lost connection."""

REPEAT_INTERVAL: Final = 10.0
"""A warning that recurs within this many seconds describes a lasting problem, and is not sent again."""


class CaptureStream:
    """The output of one capture. All methods are thread-safe, and only `read` waits."""

    def __init__(self, endpoint: str, request: CaptureRequest) -> None:
        self.id = secrets.token_urlsafe(24)
        self.endpoint = endpoint
        self.packets = self.dropped = 0
        self.hosts = frozenset[str]()
        self.is_complete = True
        """This attribute becomes false as soon as packets may be missing."""
        self.is_closed = False
        self.stopping = threading.Event()
        """Set this event to end the capture. The client still receives the remaining packets."""
        self._packet_limit = request.count
        self._changed = threading.Condition()
        self._pcap = bytearray(build_file_header(request.snaplen))
        self._notes: list[str] = []
        self._warnings: list[WarningView] = []
        self._muted_until: dict[str, float] = {}
        self._error = ""
        self._is_done = False

    def add_packets(self, records: list[bytes]) -> None:
        """Append pcap records, and end the capture if it has the requested number of packets."""
        with self._changed:
            if self.packets == self._packet_limit:
                return
            if len(self._pcap) >= MAX_BUFFER_BYTES:
                self.dropped += len(records)
                self.warn("packets are missing, because the client reads them more slowly than they arrive")
                return
            if self._packet_limit is not None:
                remaining = self._packet_limit - self.packets
                records = records[:remaining]
            self._pcap += b"".join(records)
            self.packets += len(records)
            if self.packets == self._packet_limit:
                self.stopping.set()
            self._changed.notify_all()

    def add_drops(self, count: int) -> None:
        """Count packets that a host has lost."""
        with self._changed:
            # The first MIN_RING_PACKETS packets always fit into the ring buffer. If the capture needed no
            # more than these, the lost packets came after its end and do not count.
            is_short_and_finished = self.packets == self._packet_limit and self.packets <= MIN_RING_PACKETS
            if count and not is_short_and_finished:
                self.dropped += count
                self.is_complete = False

    def set_capturing(self, host: str, is_capturing: bool) -> None:
        """Record whether tcpdump is running on a host."""
        with self._changed:
            if is_capturing:
                self.hosts |= {host}
            else:
                self.hosts -= {host}

    def note(self, message: str) -> None:
        """Report an event that has not caused a loss of packets."""
        with self._changed:
            self._notes.append(message)
            self._changed.notify_all()

    def warn(self, message: str) -> None:
        """Report why packets may be missing."""
        now = time.monotonic()
        with self._changed:
            self._muted_until = {text: end for text, end in self._muted_until.items() if end > now}
            if message not in self._muted_until:
                self._warnings.append(WarningView(code="packets-missing", message=message))
            self._muted_until[message] = now + REPEAT_INTERVAL
            self.is_complete = False
            self._changed.notify_all()

    def finish(self, error: str = "") -> None:
        """Make the next update the last one."""
        with self._changed:
            self._is_done = True
            self._error = error
            if error:
                self.is_complete = False
            self._changed.notify_all()

    def close(self) -> None:
        """End the capture because the client no longer reads it."""
        self.is_closed = True
        self.stopping.set()

    def read(self) -> CaptureUpdate:
        """Return the next update, after at most UPDATE_INTERVAL seconds."""
        with self._changed:
            self._changed.wait_for(
                lambda: self._pcap or self._notes or self._warnings or self._is_done, UPDATE_INTERVAL
            )
            update = CaptureUpdate(
                id=self.id,
                endpoint=self.endpoint,
                hosts=tuple(sorted(self.hosts)),
                pcap=b64encode(self._pcap).decode(),
                packets=self.packets,
                dropped=self.dropped,
                notes=tuple(self._notes),
                warning_details=tuple(self._warnings),
                done=self._is_done,
                error=self._error,
            )
            self._pcap = bytearray()
            self._notes = []
            self._warnings = []
            return update
