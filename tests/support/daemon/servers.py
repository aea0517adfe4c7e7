"""Servers that `vswitchctl up` started: end them as a crash does, and see them come back."""

from tests.support.daemon.stack import Stack, kill
from tests.support.waiting import until

PIDFILES = {
    "intent": "intent.pid",
    "ovsdb-server": "ovs/ovsdb-server.pid",
    "ovs-vswitchd": "ovs/ovs-vswitchd.pid",
    "supervisor": "supervisor.pid",
}
"""Below run_dir."""


def server_pid(stack: Stack, name: str) -> int | None:
    """As its pidfile has it, which a crash leaves behind."""
    try:
        return int((stack.run_dir / PIDFILES[name]).read_text() or 0)
    except FileNotFoundError:
        return None


def crash(stack: Stack, name: str) -> int:
    """kill -9; returns the process id that it had."""
    pid = server_pid(stack, name)
    assert pid
    kill(pid)
    return pid


def crash_and_return(stack: Stack, name: str) -> None:
    """kill -9, and wait until its supervisor has started another one."""
    pid = crash(stack, name)
    until(lambda: server_pid(stack, name) not in (None, 0, pid), f"{name} is started again\n{stack.log()}")
