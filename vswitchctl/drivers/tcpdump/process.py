"""Run tcpdump on a network device, in a process that cannot outlive the daemon."""

import fcntl
import os
import re
import selectors
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import IO, Final, NamedTuple, cast

from vswitchctl.drivers.tcpdump.pcap import PcapSplitter
from vswitchctl.drivers.tcpdump.program import extract_error, find_tcpdump
from vswitchctl.errors import VswitchctlError
from vswitchctl.runtime.time_scale import scaled

KILL_TIMEOUT: Final = scaled(5.0)
"""tcpdump is killed if it still runs this many seconds after SIGTERM."""

GUARD_COMMAND: Final = (
    *("setpriv", "--pdeathsig", "TERM", "--"),
    *(sys.executable, "-I", "-S", str(Path(__file__).with_name("guard.py")), str(KILL_TIMEOUT)),
)
"""The parent process of tcpdump, which receives SIGTERM if the daemon dies and passes the signal on.

tcpdump itself would lose a parent-death signal. Linux clears that setting when a process changes its user
(prctl(2)) or enters an AppArmor profile (apparmor_bprm_committing_creds in security/apparmor/lsm.c).
"""

RING_BUFFER_KIB: Final = 32 * 1024
MIN_RING_PACKETS: Final = 100
"""The kernel's ring buffer holds at least this many packets, even with the largest snapshot length."""

PIPE_BYTES: Final = 1 << 20
"""The size of the pipe from tcpdump, which is the default of /proc/sys/fs/pipe-max-size (pipe(7))."""

READ_INTERVAL: Final = 0.005
"""The pause after each read, so that a flood of packets cannot occupy the daemon's interpreter."""

_STATISTICS: Final = re.compile(
    rb"(\d+) packets? captured\n(\d+) packets? received.*\n(\d+) packets? dropped"
)

# These numbers are from linux/sockios.h and linux/if.h.
_SIOCGIFFLAGS = 0x8913
_IFF_UP = 0x1


class Device(NamedTuple):
    """A network device. The interface index distinguishes it from an earlier device of the same name."""

    name: str
    ifindex: int


def find_device(name: str) -> Device | None:
    """Return the device if it exists and is up. tcpdump cannot open a device that is down."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
            # In struct ifreq, the flags follow the device name, which has 16 bytes.
            reply = fcntl.ioctl(control, _SIOCGIFFLAGS, struct.pack("16s24x", name.encode()))
        (flags,) = struct.unpack_from("H", reply, 16)
        return Device(name, socket.if_nametoindex(name)) if flags & _IFF_UP else None
    except OSError:
        return None


class Tcpdump:
    """A tcpdump process, and the thread that passes its pcap records to `deliver`.

    The attributes `dropped` and `failure` are valid after the event `ended` is set.
    """

    def __init__(
        self, device: Device, expression: str, snaplen: int, deliver: Callable[[list[bytes]], None]
    ) -> None:
        self.has_listened = False
        self.started = threading.Event()
        """This event is set when tcpdump is listening or has failed."""
        self.ended = threading.Event()
        self.dropped = 0
        self.failure = ""
        """The reason for the exit. It is empty if `stop` or the deletion of the device ended tcpdump."""
        self._device = device
        self._expression = expression
        self._snaplen = snaplen
        self._deliver = deliver
        self._process: subprocess.Popen[bytes] | None = None
        self._is_stopping = False
        # The parent-death signal is sent when the thread that started the process ends (prctl(2)).
        threading.Thread(target=self._run, name="tcpdump", daemon=True).start()

    def stop(self) -> None:
        """Tell tcpdump to exit, without waiting for it."""
        was_stopping = self._is_stopping
        self._is_stopping = True
        if self._process is not None and not was_stopping:
            self._process.terminate()

    def _build_command(self) -> list[str]:
        # Without --immediate-mode, the last packets are lost when the device is deleted. -p leaves the
        # promiscuous mode unchanged, from which the daemon learns whether Open vSwitch has opened a device.
        return [
            *GUARD_COMMAND,
            *(find_tcpdump(), "-n", "-p", "-U", "--immediate-mode", "-B", str(RING_BUFFER_KIB)),
            *("-s", str(self._snaplen), "-i", self._device.name, "-w", "-", "--", self._expression),
        ]

    def _run(self) -> None:
        try:
            with subprocess.Popen(
                self._build_command(), stdin=DEVNULL, stdout=PIPE, stderr=PIPE, start_new_session=True
            ) as process:
                self._process = process
                try:
                    messages = b"" if self._is_stopping else self._read_output(process)
                finally:
                    process.terminate()
            self._record_exit(messages)
        except (OSError, VswitchctlError) as error:
            self.failure = str(error)
        finally:
            self.ended.set()
            self.started.set()

    def _read_output(self, process: subprocess.Popen[bytes]) -> bytes:
        """Deliver the packets until tcpdump exits, and return what tcpdump wrote to standard error."""
        stdout, stderr = cast(list[IO[bytes]], [process.stdout, process.stderr])
        with suppress(PermissionError):  # The host permits only smaller pipes, which work more slowly.
            fcntl.fcntl(stdout, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        splitter = PcapSplitter(self._snaplen)
        messages = b""
        with selectors.DefaultSelector() as selector:
            selector.register(stdout, selectors.EVENT_READ)
            selector.register(stderr, selectors.EVENT_READ)
            while selector.get_map():
                for key, _ in selector.select():
                    chunk = os.read(key.fd, PIPE_BYTES)
                    if not chunk:
                        selector.unregister(key.fileobj)
                    elif key.fileobj is stdout:
                        self._deliver(splitter.split(chunk))
                    else:
                        messages += chunk
                # tcpdump prints this message after it has opened the device and installed the filter.
                if b"listening on " in messages:
                    self.has_listened = True
                    self.started.set()
                time.sleep(READ_INTERVAL)
        return messages

    def _record_exit(self, messages: bytes) -> None:
        is_expected = self._is_stopping or find_device(self._device.name) != self._device
        if not self.has_listened:
            reason = extract_error(messages) or "the process was killed"
            self.failure = "" if is_expected else reason
            return
        statistics = _STATISTICS.search(messages)
        if statistics:
            captured, received, self.dropped = map(int, statistics.groups())
            # tcpdump may leave packets unread when its device is deleted. With a filter, their number is
            # unknown, because `received` includes the packets that arrived before the filter was installed.
            if not self._is_stopping and not self._expression:
                self.dropped = max(self.dropped, received - captured)
            self.failure = "" if is_expected else "the process exited unexpectedly"
        else:
            self.failure = "the process was killed"
