"""Start and stop the ovsdb-server and ovs-vswitchd processes that vswitchctl runs itself."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from vswitchctl.drivers.processes.database_file import find_program
from vswitchctl.drivers.processes.pidfile import end_process, read_pid
from vswitchctl.drivers.processes.program_files import ProgramRecord, program_output
from vswitchctl.errors import UserError
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import answers

START_TIMEOUT: Final = scaled(180.0)
"""A daemon must become ready and detach within this many seconds.

ovs-vswitchd starts slowly if it has thousands of ports.
"""

NICENESS: Final = "-10"
"""The CPU priority (nice value) of the Open vSwitch daemons. ovs-ctl(8) uses the same value.

At normal priority, the userspace datapath would drop packets on a busy host.
"""

MALLOC_TUNING: Final = {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=64"}
"""This makes each wakeup of an idle userspace datapath about an eighth cheaper.

ovs-vswitchd allocates and frees 32 packets whenever it polls a port (netdev_linux_batch_rxq_recv_sock in
lib/netdev-linux.c), but glibc's fast cache holds only 7 blocks of each size by default.
"""

_INFO_OR_DEBUG_LINE: Final = re.compile(r"^[^|]*\|[0-9]+\|[^|]*\|(INFO|DBG)\|")


@dataclass(frozen=True, slots=True)
class OvsDaemon:
    """Controls one Open vSwitch daemon that vswitchctl runs itself.

    `arguments` are appended to the command-line options that all Open vSwitch daemons share.
    """

    program: str
    rundir: Path
    statedir: Path
    name: str
    arguments: tuple[str, ...]
    unixctl: Path | None = None

    @property
    def pidfile(self) -> Path:
        return self.rundir / f"{self.name}.pid"

    @property
    def log(self) -> Path:
        return self.statedir / f"{self.name}.log"

    @property
    def pid(self) -> int | None:
        return read_pid(self.pidfile, self.program)

    @property
    def control(self) -> Path:
        """Return the path of the control socket, which defaults to the name that ovs-appctl(8) expects."""
        return self.unixctl or self.rundir / f"{self.program}.{self.pid}.ctl"

    def find_replaced_file(self) -> str:
        """Return the program or library that an update has replaced since the daemon started, or ''."""
        if self.pid is None:
            return ""
        try:
            return ProgramRecord(self.pidfile).find_replaced_file(find_program(self.program))
        except UserError:  # The program is uninstalled, so there is nothing newer to start.
            return ""

    def is_program_usable(self) -> bool:
        """Check whether the installed program runs, which it may not do in the middle of an update."""
        return program_output(find_program(self.program), "--version") is not None

    def start(self) -> str:
        """Start the daemon if necessary, and wait until it is ready. Raises UserError on failure.

        Return the last non-fatal error that the daemon printed during startup, or '' if there was none.
        """
        if self.pid is not None:
            return ""
        self.pidfile.unlink(missing_ok=True)
        program = find_program(self.program)
        ProgramRecord(self.pidfile).write(program)
        command = [
            *("nice", "-n", NICENESS),
            program,
            *("--detach", "--no-chdir", f"--pidfile={self.pidfile}", f"--log-file={self.log}"),
            *("-vconsole:err", "-vsyslog:off", "-vfile:info"),
            *([f"--unixctl={self.unixctl}"] if self.unixctl else []),
            *self.arguments,
        ]
        directories = {"OVS_RUNDIR": self.rundir, "OVS_LOGDIR": self.statedir, "OVS_DBDIR": self.statedir}
        environment = MALLOC_TUNING | os.environ | {name: str(path) for name, path in directories.items()}
        try:
            process = subprocess.run(
                command,
                env=environment,
                umask=0o077,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=START_TIMEOUT,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise self._start_error(f"the process was not ready after {START_TIMEOUT:.0f} seconds") from error
        problem = _last_problem(process.stderr)
        if process.returncode != 0:
            raise self._start_error(
                problem or _last_problem(_read_log(self.log)) or "the process printed no error message"
            )
        return problem

    def _start_error(self, reason: str) -> UserError:
        return UserError(
            f"the program {self.program} ({self.name}) did not start: {reason}", f"read the log {self.log}"
        )

    def stop(self) -> None:
        """Stop the process, and delete its pidfile, program record and control socket.

        Raises UserError if the process does not exit.
        """
        pid = self.pid
        if pid is not None and not end_process(pid):
            raise UserError(
                f"cannot stop {self.program} (process {pid})",
                "run 'dmesg' to find out why the process hangs in the kernel",
            )
        for path in (self.pidfile, ProgramRecord(self.pidfile).file, self.unixctl):
            if path is not None:
                path.unlink(missing_ok=True)


def start_database(daemon: OvsDaemon, socket: Path) -> None:
    """Start ovsdb-server, or restart it if its socket does not accept connections. Raises UserError."""
    if daemon.pid is not None and not answers(socket):
        daemon.stop()  # Restart ovsdb-server, so that it creates its socket again.
    problem = daemon.start()
    if not answers(socket):  # Test the socket, because ovsdb-server can start without creating it.
        reason = problem or _last_problem(_read_log(daemon.log)) or "the process printed no error message"
        daemon.stop()
        raise UserError(
            f"the program {daemon.program} does not answer at socket {socket}: {reason}",
            f"read the log {daemon.log}",
        )
    socket.chmod(0o600)


def _read_log(path: Path) -> str:
    return path.read_text(errors="replace") if path.exists() else ""


def _last_problem(text: str) -> str:
    """Return the last warning or error in an Open vSwitch log, without the prefix of the line.

    The prefix consists of the time, sequence number, module and level (vlog/set in ovs-appctl(8)). Messages
    on stderr may have no prefix.
    """
    lines = [
        line.strip() for line in text.splitlines() if line.strip() and not _INFO_OR_DEBUG_LINE.search(line)
    ]
    return lines[-1].split("|", 4)[-1] if lines else ""
