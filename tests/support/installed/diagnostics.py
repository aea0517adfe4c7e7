"""Collect the logs and thread stacks that explain why a test failed on a host."""

import time

from tests.support.diagnostics import catches_dump_signal
from tests.support.installed.host import Host

STACKS_TIMEOUT = 10


def describe_host(host: Host) -> list[tuple[str, str]]:
    """Return the title and the text of each section for the report of a failed test."""
    if not host.is_running:
        return [(host.name, "The host is not running.")]
    return [
        (f"{host.name}: journalctl -u vswitchctl", host.journal("-u", "vswitchctl")),
        (f"{host.name}: thread stacks of the daemon", dump_thread_stacks(host)),
        (f"{host.name}: last warnings of all services", host.journal("--priority=warning", "--lines=30")),
    ]


def dump_thread_stacks(host: Host) -> str:
    """Send SIGUSR1 to the daemon, and return the stacks that it prints to the journal."""
    pid = host.call("systemctl show --property=MainPID --value vswitchctl", 30).stdout.strip()
    if not catches_dump_signal(host.call(f"cat /proc/{pid}/status").stdout):
        return "The daemon is not running, or does not catch SIGUSR1."
    daemon_output = (f"_PID={pid}", "--boot", "--output=cat")
    earlier_output = host.journal(*daemon_output)
    host.call(f"kill -USR1 {pid}")
    deadline = time.monotonic() + STACKS_TIMEOUT
    while time.monotonic() < deadline:
        if 'File "' in host.journal(*daemon_output).removeprefix(earlier_output):
            # Read the journal again, because the daemon may have been in the middle of its output.
            return host.journal(*daemon_output).removeprefix(earlier_output)
        time.sleep(0.2)
    return f"The daemon printed no stacks within {STACKS_TIMEOUT} seconds."
