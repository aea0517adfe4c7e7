"""Run the supervisor, which restarts the Open vSwitch processes that `vswitchctl up` started.

The supervisor is a separate process, so it keeps working if the vswitchctl daemon exits.
"""

import gc
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from typing import Final

from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.ovs_daemon import START_TIMEOUT
from vswitchctl.drivers.processes.pidfile import end_process, read_pid
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.processes.supervisor import Supervisor
from vswitchctl.runtime import logs
from vswitchctl.settings import Settings

PROGRAM: Final = "vswitchctl.drivers.processes.supervisor_process"


def supervisor_pid(settings: Settings) -> int | None:
    return read_pid(settings.run_dir / "supervisor.pid", PROGRAM)


def has_supervisor_died(settings: Settings) -> bool:
    """Return whether the process that supervises the Open vSwitch daemons has died unexpectedly."""
    return (settings.run_dir / "supervisor.pid").exists() and supervisor_pid(settings) is None


def start_supervisor(settings: Settings) -> None:
    """Start the supervisor process, unless it is already running or has no processes to watch."""
    if supervisor_pid(settings) is not None or not Embedded(settings).servers():
        return
    with (settings.state_dir / "daemon.log").open("ab") as output:
        os.fchmod(output.fileno(), 0o600)
        process = subprocess.Popen(
            # The option -P stops Python from importing modules from the current directory.
            [sys.executable, "-Pm", PROGRAM],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            env={**os.environ, **settings.environment()},
        )
    pidfile = settings.run_dir / "supervisor.pid"
    pidfile.write_text(f"{process.pid}\n")
    pidfile.chmod(0o600)
    # The command line is empty until execve(2) has ended, so `stop_supervisor` would miss the process.
    while supervisor_pid(settings) is None and process.poll() is None:
        time.sleep(0.001)


def stop_supervisor(settings: Settings) -> None:
    """Stop the supervisor process and wait until it has exited, so that it restarts nothing afterwards."""
    pid = supervisor_pid(settings)
    if pid is not None:
        end_process(pid, START_TIMEOUT)
    (settings.run_dir / "supervisor.pid").unlink(missing_ok=True)


def main() -> None:
    """Restart ovsdb-server and ovs-vswitchd whenever they exit, until this process receives SIGTERM."""
    settings = Settings()
    logs.set_up(settings.log_level, settings.log_format)
    stop_read, stop_write = os.pipe()
    signal.signal(signal.SIGTERM, lambda *_: os.write(stop_write, b"."))
    log = RestartLog(settings.run_dir)
    with ExitStack() as stack:
        for servers in Embedded(settings).servers():
            stack.enter_context(closing(Supervisor(servers, log))).start()
        os.read(stop_read, 1)
    # Skip Python's slow garbage collection at exit, so that vswitchctl can restart sooner.
    gc.freeze()


if __name__ == "__main__":
    main()
