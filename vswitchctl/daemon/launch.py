"""`up`, `restart` and `down`: start and stop the daemon, and private databases and Open vSwitch.

Where the daemon is a service of systemd, they start and stop that.

This only starts and stops processes, so the daemon's own modules are not imported at first.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from vswitchctl import config_file
from vswitchctl.daemon.readiness import READY_FD
from vswitchctl.daemon.service import Service
from vswitchctl.drivers.dnsmasq.instance import end_services
from vswitchctl.drivers.host_ports import moved_devices
from vswitchctl.drivers.ovsdb.place import start_remedy
from vswitchctl.drivers.processes.embedded import Embedded, end_process, read_pid, system_ovs_running
from vswitchctl.drivers.processes.pidfile import wait_exit
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.processes.supervisor_process import start_supervisor, stop_supervisor
from vswitchctl.errors import Conflict, UserError
from vswitchctl.settings import PREFIX, Settings, answers
from vswitchctl.time_scale import scaled

LAST_SECONDS = scaled(30.0)
"""Timeout for a failed daemon to end."""

SETTLE_SECONDS = scaled(90.0)
"""Timeout for a daemon to answer after its start, or to end after SIGTERM."""

LOOK_SECONDS = 0.1
"""Interval of checks of a daemon that starts or ends."""

Report = Callable[[str], None]
"""A callback that receives progress text.

A `report` callback receives the label of each step when the step begins. The labels are part of the released
JSON output, so they must not change. A `tell` callback receives a sentence for each completed action.
"""

OVS_PROCESSES = ("ovsdb-server", "ovs-vswitchd")

SYSTEM = "unix:/run/openvswitch/db.sock"
"""The database of the system's Open vSwitch."""


def _ignore(_: str) -> None:
    """Discard a progress message that the caller does not need."""


def up(settings: Settings, report: Report, tell: Report = _ignore) -> None:
    """Start what does not run yet: databases, switch, daemon. Raises UserError."""
    service = _service(settings)
    if service is not None:
        report("the service is already running" if service.running else "service")
        service.start()
        tell(_start_sentence("the vswitchctl service", was_running=service.running))
        if not system_ovs_running(settings.renewed()):
            raise UserError(
                "the vswitchctl service needs the system's Open vSwitch, which is not running",
                start_remedy(SYSTEM),
            )
        return
    settings.make_directories()
    embedded = Embedded(settings)
    before = embedded.status()
    report("intent database")
    embedded.up_intent()
    if embedded.serves_intent:
        tell(_start_sentence("the intent database", was_running=before["intent"] is not None))
    else:
        tell(f"The daemon uses the intent database at {settings.intent_remote}.")
    if system_ovs_running(settings):
        report("Open vSwitch of the system is running; using it")
        tell("The system's Open vSwitch is running, and vswitchctl uses it.")
    else:
        report("Open vSwitch (private)")
        embedded.up_ovs()
        tell(
            _start_sentence(
                "the private Open vSwitch", was_running=all(before[name] for name in OVS_PROCESSES)
            )
        )
    if _runs(settings):
        report("daemon is already running")
        start_supervisor(settings)
        tell(_start_sentence("the daemon", was_running=True))
        return
    report("daemon")
    _start_daemon(settings)
    tell(_start_sentence("the daemon", was_running=False))


def _start_sentence(subject: str, *, was_running: bool) -> str:
    return f"{subject[0].upper()}{subject[1:]} was already running." if was_running else f"Started {subject}."


def restart(settings: Settings, report: Report, tell: Report = _ignore) -> None:
    """Restart the daemon with its former settings, overridden by those that are given now.

    Databases and Open vSwitch keep running; without a daemon this is `up`. Raises UserError for a daemon that
    neither `up` nor systemd has started, and does not end it.
    """
    service = _service(settings)
    if service is not None:
        report("service")
        service.restart()
        tell(f"{'Restarted' if service.running else 'Started'} the vswitchctl service.")
        return
    pid = read_pid(_pidfile(settings), "vswitchctl")
    if pid is None and answers(settings.api_socket):
        raise UserError(
            (
                f"cannot restart the daemon on socket {settings.api_socket}, because 'vswitchctl up' did "
                "not start that daemon"
            ),
            (
                "restart the daemon with the tool that started it. For the systemd service, run: sudo "
                "systemctl restart vswitchctl"
            ),
        )
    if pid is None:
        up(settings, report, tell)
        return
    settings = settings.completed(_environment(pid))
    report("daemon")
    end_process(pid)
    _start_daemon(settings)
    tell("Restarted the daemon.")


def _service(settings: Settings) -> Service | None:
    """The service, unless `up` has started the daemon without it, or another one is meant.

    Raises UserError where settings are given that the service would not take.
    """
    if read_pid(_pidfile(settings), "vswitchctl") is not None:
        return None
    service = Service()
    if not service.installed:
        return None
    given = config_file.replaced(os.environ, type(settings).model_fields)
    if "run_dir" in given:
        return None
    if given:
        variable = PREFIX + given[0].upper()
        raise UserError(
            (
                f"the daemon runs as a systemd service, so the environment variable {variable} of this "
                "command has no effect on the daemon"
            ),
            (
                f"add the line '{given[0]} = VALUE' to the file {config_file.FILE}, then run: sudo "
                "vswitchctl restart"
            ),
        )
    return service


def _start_daemon(settings: Settings) -> None:
    stop_supervisor(settings)  # it still has the former daemon's settings and version
    try:
        _spawn(settings)
    finally:
        start_supervisor(settings)


def _environment(pid: int) -> dict[str, str]:
    """The environment that a process was started with."""
    text = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes())
    return {name: value for name, _, value in (pair.partition("=") for pair in text.split("\0"))}


def _runs(settings: Settings) -> bool:
    """Whether a daemon runs and answers. Waits for one that is starting or ending.

    Raises UserError where it does neither in time.
    """
    pid = read_pid(_pidfile(settings), "vswitchctl")
    if pid is None:
        return False
    end = time.monotonic() + SETTLE_SECONDS
    while not answers(settings.api_socket):
        if wait_exit(pid, LOOK_SECONDS):
            return False
        if time.monotonic() > end:
            raise UserError(
                f"the daemon (process {pid}) is running, but does not reply on socket {settings.api_socket}",
                "restart the daemon: sudo vswitchctl restart",
            )
    return True


def _spawn(settings: Settings) -> None:
    """Start the daemon in a session of its own; returns once it is ready. Its output goes to the log."""
    log, pidfile = settings.state_dir / "daemon.log", _pidfile(settings)
    ready, tell = os.pipe()
    with log.open("ab") as output, os.fdopen(ready, "rb") as answer:
        os.fchmod(output.fileno(), 0o600)
        process = subprocess.Popen(
            [sys.executable, "-Pm", "vswitchctl.cli.main", "run"],  # not from the current directory
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            pass_fds=[tell],
            env={**os.environ, **settings.environment(), READY_FD: str(tell)},
        )
        os.close(tell)
        pidfile.write_text(f"{process.pid}\n")
        pidfile.chmod(0o600)
        if answer.readline() != b"ready\n":
            process.wait(timeout=LAST_SECONDS)
            pidfile.unlink()
            raise UserError(
                f"the daemon exited during startup: {_last_line(log)}", f"read the log file {log}"
            )


def _last_line(log: Path) -> str:
    lines = [line for line in log.read_text(errors="replace").splitlines() if line.strip()]
    return lines[-1] if lines else "the log file is empty"


def down(settings: Settings, purge: bool, report: Report, tell: Report = _ignore) -> None:
    """Stop the daemon, then what `up` started. Devices and namespaces stay for the next `up`.

    With `purge`, first removes the networks of every topology, and at the end databases and logs.
    """
    embedded = Embedded(settings)
    if purge:
        embedded.check_purge()
    elif not system_ovs_running(settings):
        _refuse_cut_off()
    before = embedded.status()
    had_daemon = stop_daemon(settings, report, tell)
    if purge:
        report("networks")
        # The imports take a second, and only this needs them.
        from vswitchctl.daemon.cleanup import delete_networks
        from vswitchctl.daemon.switch import FORMER_COUNTS

        for reason in delete_networks(settings):
            report(f"left as it is: {reason}")
            tell(f"Left unchanged: {reason}")
        if not system_ovs_running(settings):
            _refuse_cut_off()  # its port could not be removed
        (settings.run_dir / FORMER_COUNTS).unlink(missing_ok=True)
    report("databases and switch")
    if not system_ovs_running(settings):
        end_services()
        _seal_kernel_ports()
    embedded.down(purge=purge)
    _tell_stopped(settings, before, had_daemon, tell)
    if purge:
        tell("Deleted this host's networks and its stored state.")


def stop_daemon(settings: Settings, report: Report = _ignore, tell: Report = _ignore) -> bool:
    """Stop the daemon and its supervisor, but no server. Return whether a daemon was running."""
    service = Service()
    stops_service = service.running and "run_dir" not in config_file.replaced(os.environ, ["run_dir"])
    if stops_service:
        report("service; the next boot starts it again")
        service.stop()
        tell("Stopped the vswitchctl service. If the service is enabled, it starts again at the next boot.")
    pid = read_pid(_pidfile(settings), "vswitchctl")
    if pid is not None:
        report("daemon")
        end_process(pid)
        tell("Stopped the daemon.")
    _pidfile(settings).unlink(missing_ok=True)
    stop_supervisor(settings)
    RestartLog(settings.run_dir).file.unlink(missing_ok=True)
    return stops_service or pid is not None


def _tell_stopped(settings: Settings, before: dict[str, int | None], had_daemon: bool, tell: Report) -> None:
    """Say which servers `down` has stopped. `before` has the process ID that each server had."""
    if any(before[name] for name in OVS_PROCESSES):
        tell("Stopped the private Open vSwitch.")
    if before["intent"] is not None:
        tell("Stopped the intent database.")
    if answers(settings.api_socket):
        tell(
            "The daemon is still running. This command stops only a daemon that was started with "
            "'vswitchctl up'."
        )
    elif not had_daemon and not any(before.values()):
        tell("Nothing was running.")


def _seal_kernel_ports() -> None:
    """Add filters to the kernel datapath's ports before a private Open vSwitch deletes that datapath."""
    if Path("/sys/class/net/ovs-system").exists():
        from vswitchctl.drivers.netlink import NetlinkDriver  # Only this function needs this slow import.

        with closing(NetlinkDriver()) as netlink:
            netlink.seal_kernel_ports()


def _refuse_cut_off() -> None:
    """Raise Conflict where this host is reached by a port of the switch that would stop."""
    devices = ", ".join(moved_devices())
    if devices:
        raise Conflict(
            (
                "stopping Open vSwitch would disconnect this host, because the host's own traffic on "
                f"{devices} passes through the switch"
            ),
            (
                "first destroy the topology that has the uplink. Alternatively, to destroy all "
                "topologies, run: vswitchctl down --purge"
            ),
        )


def _pidfile(settings: Settings) -> Path:
    return settings.run_dir / "daemon.pid"
