"""Start and stop the process of `report_filter.py`."""

import errno
import os
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import vswitchctl
from vswitchctl.drivers.processes.ovs_daemon import START_TIMEOUT
from vswitchctl.drivers.processes.pidfile import end_process, read_pid
from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.document.ovsdb_addresses import ServerAddress

PROGRAM: Final = "vswitchctl.drivers.processes.report_filter"

IP_FREEBIND: Final = 15
"""This option of linux/in.h lets a socket bind to an IPv4 or IPv6 address that the host does not have yet."""

BACKLOG: Final = 1024


def listen_at(address: ServerAddress, *, may_come: bool = False) -> socket.socket:
    """Return a socket that listens at `address`. Raises UserError and Conflict.

    Pass `may_come=True` to accept an IP address that the host does not have yet, for example during boot.
    """
    listener = socket.socket(socket.AF_INET6 if address.address.version == 6 else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, may_come)
        listener.bind((str(address.address), address.port))
        listener.listen(BACKLOG)
    except OSError as error:
        listener.close()
        error_class = Conflict if error.errno == errno.EADDRINUSE else UserError
        raise error_class(
            f"this host cannot listen at {address}: {error.strerror}",
            "specify an IP address of this host and a free port",
        ) from error
    return listener


@dataclass(frozen=True, slots=True)
class FilterProcess:
    """Controls the filter in front of this host's OVSDB relay."""

    rundir: Path
    statedir: Path
    name: str = "intent-filter"

    @property
    def pid(self) -> int | None:
        return read_pid(self._pidfile, PROGRAM)

    @property
    def log(self) -> Path:
        return self.statedir / f"{self.name}.log"

    @property
    def is_current(self) -> bool:
        """Check whether the filter runs, and was started by this release."""
        has_release = self._release_file.exists() and self._release_file.read_text() == vswitchctl.__version__
        return has_release and self.pid is not None

    @property
    def _pidfile(self) -> Path:
        return self.rundir / f"{self.name}.pid"

    @property
    def _release_file(self) -> Path:
        return self.rundir / f"{self.name}.release"

    def start(self, address: ServerAddress, relay_socket: Path, relay_pid: int, pki: Path) -> None:
        """Start the filter, and return when it accepts connections. Raises UserError and Conflict."""
        with listen_at(address, may_come=True) as listener, self.log.open("ab") as log:
            os.fchmod(log.fileno(), 0o600)
            arguments = listener.fileno(), relay_socket, relay_pid, pki, self._pidfile
            status = subprocess.run(
                # The option -P stops Python from importing modules from the current directory.
                [sys.executable, "-Pm", PROGRAM, *map(str, arguments)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[listener.fileno()],
                start_new_session=True,
                umask=0o077,
                timeout=START_TIMEOUT,
                check=False,
            ).returncode
        if status:
            raise UserError(f"the process {self.name} did not start", f"read the log {self.log}")
        self._release_file.write_text(vswitchctl.__version__)

    def stop(self) -> None:
        """Stop the filter if it runs. Raises UserError if the process does not exit."""
        pid = self.pid
        if pid is not None and not end_process(pid):
            raise UserError(
                f"cannot stop {self.name} (process {pid})",
                "run 'dmesg' to find out why the process hangs in the kernel",
            )
        for path in (self._pidfile, self._release_file):
            path.unlink(missing_ok=True)
