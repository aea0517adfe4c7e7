"""Implement the commands `up`, `restart` and `down`.

The commands control the systemd service if it is installed. Otherwise they start and stop the daemon, the
databases and Open vSwitch directly.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Collection
from contextlib import closing
from pathlib import Path

from vswitchctl import config_file
from vswitchctl.daemon.readiness import READY_FD
from vswitchctl.daemon.service import Service
from vswitchctl.daemon.start_checks import check_can_replace
from vswitchctl.drivers.capabilities import require_network_capabilities
from vswitchctl.drivers.dnsmasq.instance import stop_services
from vswitchctl.drivers.host_ports import moved_devices
from vswitchctl.drivers.ovsdb.ovs_locations import start_remedy
from vswitchctl.drivers.processes.embedded import Embedded, end_process, read_pid, system_ovs_running
from vswitchctl.drivers.processes.pidfile import wait_exit
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.processes.supervisor_process import start_supervisor, stop_supervisor
from vswitchctl.errors import Conflict, UserError, VswitchctlError
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import BACKUPS_DIRECTORY, PREFIX, Settings, answers
lazy from vswitchctl.daemon.cleanup import delete_networks
lazy from vswitchctl.daemon.switch import DELETED_FLOW_COUNTERS_FILE
lazy from vswitchctl.drivers.netlink import NetlinkDriver
lazy from vswitchctl.drivers.through_host.held_copy import release_copies
lazy from vswitchctl.reconcile.holder_file import HOLDERS_DIRECTORY
lazy from vswitchctl.reconcile.purge import delete_feature_files

EXIT_TIMEOUT = scaled(30.0)
"""The timeout in seconds for a daemon to exit after its start has failed."""

SETTLE_TIMEOUT = scaled(90.0)
"""The timeout in seconds for a daemon to reply after starting, or to exit after SIGTERM."""

POLL_INTERVAL = 0.1
"""The polling interval in seconds while waiting for a daemon to start or exit."""

Report = Callable[[str], None]
"""A callback that receives progress messages. Functions accept two callbacks of this type.

- `report` receives a short label when a step begins. The labels appear in the public JSON output, so they
  must not change.
- `tell` receives a sentence for the user when an action is complete.
"""

OVS_PROCESSES = ("ovsdb-server", "ovs-vswitchd")

SYSTEM_OVSDB_REMOTE = "unix:/run/openvswitch/db.sock"
"""The address of the OVSDB socket of the system's Open vSwitch."""


def _ignore(_: str) -> None:
    """Discard a progress message that the caller does not need."""


def up(settings: Settings, report: Report, tell: Report = _ignore) -> None:
    """Start the configuration database, Open vSwitch and the daemon, unless they already run.

    Raise UserError if a component cannot be started.
    """
    service = _find_service(settings)
    if service is not None:
        Embedded(settings).check_intent()  # The service could report this only in its log.
        was_running = service.running
        report("the service is already running" if was_running else "service")
        service.start()
        tell(_start_sentence("the vswitchctl service", was_running=was_running))
        if not system_ovs_running(settings.renewed()):
            raise UserError(
                "the vswitchctl service needs the system's Open vSwitch, which is not running",
                start_remedy(SYSTEM_OVSDB_REMOTE),
            )
        return
    require_network_capabilities("start the daemon")
    settings.make_directories()
    embedded = Embedded(settings)
    initial_pids = embedded.status()
    report("intent database")
    embedded.up_intent()
    if embedded.serves_intent:
        tell(_start_sentence("the intent database", was_running=initial_pids["intent"] is not None))
    else:
        tell(f"The daemon uses the intent database at {settings.database_remote()}.")
    if system_ovs_running(settings):
        report("Open vSwitch of the system is running; using it")
        tell("The system's Open vSwitch is running, and vswitchctl uses it.")
    else:
        report("Open vSwitch (private)")
        embedded.up_ovs()
        tell(
            _start_sentence(
                "the private Open vSwitch", was_running=all(initial_pids[name] for name in OVS_PROCESSES)
            )
        )
    if _is_daemon_running(settings):
        report("daemon is already running")
        start_supervisor(settings)
        tell(_start_sentence("the daemon", was_running=True))
        return
    report("daemon")
    _start_daemon(settings)
    tell(_start_sentence("the daemon", was_running=False))


def _start_sentence(subject: str, *, was_running: bool) -> str:
    return f"{subject[0].upper()}{subject[1:]} was already running." if was_running else f"Started {subject}."


def restart(settings: Settings, report: Report, tell: Report = _ignore, *, may_go_back: bool = False) -> None:
    """Restart or start the daemon, without stopping the databases or Open vSwitch.

    The daemon keeps its settings unless the user overrides them. Raise UserError if the daemon was started
    manually, or could not start again. If it fails to start with new settings nevertheless, `may_go_back`
    starts it with the former ones. Only a daemon that `up` has started still knows those.
    """
    service = _find_service(settings)
    if service is not None:
        was_running = service.running
        if service.pid:
            check_can_replace(service.pid, settings)
        report("service")
        service.restart()
        tell(f"{'Restarted' if was_running else 'Started'} the vswitchctl service.")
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
    require_network_capabilities("restart the daemon")
    environment = _read_environment(pid)
    settings = settings.completed(environment)
    check_can_replace(pid, settings, _log_file(settings))
    report("daemon")
    end_process(pid)
    try:
        _start_daemon(settings)
    except UserError as error:
        if not may_go_back:
            raise
        for name in Settings.model_fields:  # These variables would override the former settings again.
            os.environ.pop(PREFIX + name.upper(), None)
        former = Settings().completed(environment)
        if former.environment() == settings.environment():
            raise
        _start_daemon(former)
        raise UserError(f"{error.message}. It runs with its former settings again", error.remedy) from error
    tell("Restarted the daemon.")


def check_can_restart(settings: Settings, to_save: Collection[str]) -> None:
    """Raise UserError if `restart` would refuse the environment. Call this before you change the host.

    `to_save` names the settings that the caller writes into the configuration file before the restart.
    """
    _find_service(settings, to_save)


def running_settings(settings: Settings) -> Settings:
    """Complete the settings with the settings of a daemon that `vswitchctl up` has started."""
    pid = read_pid(_pidfile(settings), "vswitchctl")
    return settings if pid is None else settings.completed(_read_environment(pid))


def _find_service(settings: Settings, to_save: Collection[str] = ()) -> Service | None:
    """Return the daemon's systemd service, or None if systemd does not manage this daemon.

    Raise UserError if an environment variable overrides a setting, because the service would ignore the
    variable. Overriding `run_dir` is allowed, and selects a daemon outside systemd.
    """
    if is_started_by_up(settings):
        return None
    service = Service()
    if not service.installed or _is_run_dir_overridden():
        return None
    check_no_overrides(settings, to_save)
    return service


def _is_run_dir_overridden() -> bool:
    return "run_dir" in config_file.replaced(os.environ, ["run_dir"])


def is_started_by_up(settings: Settings) -> bool:
    """Return whether a daemon is running that `vswitchctl up` has started without systemd."""
    return read_pid(_pidfile(settings), "vswitchctl") is not None


def check_no_overrides(settings: Settings, to_save: Collection[str] = ()) -> None:
    """Raise UserError if an environment variable overrides a setting, which the service would ignore."""
    names = [name for name in type(settings).model_fields if name not in to_save]
    overrides = config_file.replaced(os.environ, names)
    if overrides:
        variable = PREFIX + overrides[0].upper()
        raise UserError(
            (
                f"the daemon runs as a systemd service, so the environment variable {variable} of this "
                "command has no effect on the daemon"
            ),
            (
                f"add the line '{overrides[0]} = VALUE' to the file {config_file.FILE}, then run: sudo "
                "vswitchctl restart"
            ),
        )


def _start_daemon(settings: Settings) -> None:
    # Restart the supervisor process too, so that it uses the new settings and the new code.
    stop_supervisor(settings)
    try:
        _spawn(settings)
    finally:
        start_supervisor(settings)


def _read_environment(pid: int) -> dict[str, str]:
    """Return the environment variables that a process was started with."""
    text = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes())
    environment = {}
    for pair in text.split("\0"):
        name, _, value = pair.partition("=")
        environment[name] = value
    return environment


def _is_daemon_running(settings: Settings) -> bool:
    """Return whether a daemon is running and accepts connections on the API socket.

    If the daemon is starting or exiting, wait for the outcome. Raise UserError if the wait times out.
    """
    pid = read_pid(_pidfile(settings), "vswitchctl")
    if pid is None:
        return False
    deadline = time.monotonic() + SETTLE_TIMEOUT
    while not answers(settings.api_socket):
        if wait_exit(pid, POLL_INTERVAL):
            return False
        if time.monotonic() > deadline:
            raise UserError(
                f"the daemon (process {pid}) is running, but does not reply on socket {settings.api_socket}",
                "restart the daemon: sudo vswitchctl restart",
            )
    return True


def _spawn(settings: Settings) -> None:
    """Start the daemon in a new session with its output in `daemon.log`, and wait until it is ready."""
    log = _log_file(settings)
    pidfile = _pidfile(settings)
    read_fd, write_fd = os.pipe()
    with log.open("ab") as output, os.fdopen(read_fd, "rb") as ready_pipe:
        os.fchmod(output.fileno(), 0o600)
        process = subprocess.Popen(
            # The option -P stops Python from importing modules from the current directory.
            [sys.executable, "-Pm", "vswitchctl.cli.main", "run"],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            pass_fds=[write_fd],
            env={**os.environ, **settings.environment(), READY_FD: str(write_fd)},
        )
        os.close(write_fd)
        pidfile.write_text(f"{process.pid}\n")
        pidfile.chmod(0o600)
        if ready_pipe.readline() != b"ready\n":
            process.wait(timeout=EXIT_TIMEOUT)
            pidfile.unlink()
            raise UserError(
                f"the daemon exited during startup: {_last_line(log)}", f"read the log file {log}"
            )


def _last_line(log: Path) -> str:
    lines = [line for line in log.read_text(errors="replace").splitlines() if line.strip()]
    return lines[-1] if lines else "the log file is empty"


def down(settings: Settings, purge: bool, report: Report, tell: Report = _ignore) -> None:
    """Stop the daemon and all other processes that `vswitchctl up` started.

    If `purge` is true, also delete all networks, databases and logs. If the networks cannot be deleted, the
    processes still stop, but the databases stay for another attempt.
    """
    embedded = Embedded(settings)
    if purge:
        embedded.check_purge()
    elif not system_ovs_running(settings):
        _check_host_stays_connected()
    initial_pids = embedded.status()
    had_daemon = stop_daemon(settings, report, tell)
    failure = None
    if purge:
        try:
            _purge_networks(settings, report, tell)
        except Conflict:
            raise  # A daemon that `up` did not start still needs the servers.
        except (VswitchctlError, OSError) as error:
            failure = error
    report("databases and switch")
    if not system_ovs_running(settings):
        _check_host_stays_connected()  # A purge may have left an uplink.
        stop_services()
        release_exit_table()
        _seal_kernel_ports()
    embedded.down(purge=purge and failure is None)
    _report_stopped(settings, initial_pids, had_daemon, tell)
    if failure is not None:
        raise failure
    if purge:
        _report_purged(settings, tell)


def release_exit_table() -> None:
    """End the processes that protect vswitchctl's nftables tables from `flush ruleset`."""
    if _has_netfilter_client():
        release_copies()


def _has_netfilter_client() -> bool:
    """Check whether any process has a socket that can own a table. The kernel's own sockets have port 0."""
    netfilter = "12"  # NETLINK_NETFILTER in linux/netlink.h.
    for line in Path("/proc/net/netlink").read_text().splitlines():
        _, protocol, port, *_ = line.split()
        if protocol == netfilter and port != "0":
            return True
    return False


def _purge_networks(settings: Settings, report: Report, tell: Report) -> None:
    """Delete the networks, and the files that describe their state."""
    report("networks")
    require_network_capabilities("delete the networks and the stored state")
    for reason in delete_networks(settings):
        report(f"left as it is: {reason}")
        tell(f"Left unchanged: {reason}")
    (settings.run_dir / DELETED_FLOW_COUNTERS_FILE).unlink(missing_ok=True)
    shutil.rmtree(settings.run_dir / HOLDERS_DIRECTORY, ignore_errors=True)
    delete_feature_files(settings.state_dir)


def _report_purged(settings: Settings, tell: Report) -> None:
    tell("Deleted this host's networks and its stored state.")
    backups = settings.state_dir / BACKUPS_DIRECTORY
    if any(backups.glob("*.db")):
        tell(f"Kept the backups of the database in {backups}. Delete them if you no longer need them.")


def stop_daemon(settings: Settings, report: Report = _ignore, tell: Report = _ignore) -> bool:
    """Stop the daemon and its supervisor, and return whether a daemon was running.

    This function does not stop the database servers or Open vSwitch.
    """
    service = Service()
    stops_service = service.running and not _is_run_dir_overridden()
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


def _report_stopped(
    settings: Settings, initial_pids: dict[str, int | None], had_daemon: bool, tell: Report
) -> None:
    """Tell the user which processes `vswitchctl down` has stopped.

    `initial_pids` holds the process IDs from before the command ran.
    """
    if any(initial_pids[name] for name in OVS_PROCESSES):
        tell("Stopped the private Open vSwitch.")
    if initial_pids["intent"] is not None:
        tell("Stopped the intent database.")
    if answers(settings.api_socket):
        tell(
            "The daemon is still running. This command stops only a daemon that was started with "
            "'vswitchctl up'."
        )
    elif not had_daemon and not any(initial_pids.values()):
        tell("Nothing was running.")


def _seal_kernel_ports() -> None:
    """Add tc filters that drop the frames arriving on bridge ports, before Open vSwitch stops.

    Without Open vSwitch, the kernel would deliver these frames to the host's IP stack.
    """
    if Path("/sys/class/net/ovs-system").exists():
        with closing(NetlinkDriver()) as netlink:
            netlink.seal_kernel_ports()


def _check_host_stays_connected() -> None:
    """Raise Conflict if stopping Open vSwitch would disconnect this host from the network."""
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


def _log_file(settings: Settings) -> Path:
    return settings.state_dir / "daemon.log"


def _pidfile(settings: Settings) -> Path:
    return settings.run_dir / "daemon.pid"
