"""The tests' daemons run under the limits of the systemd unit, and the limits allow what the daemon needs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.service_limits import assert_confined, confining
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack, as_before, kill
from tests.support.waiting import until

stack = fresh_stack

PRELUDE = """
import ctypes, errno, os, socket, sys
libc = ctypes.CDLL(None, use_errno=True)
def call(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
"""


def run_as_daemon(directory: Path, code: str, *wrapper: str) -> str:
    """Run Python code with the daemon's command line, and so under its limits. Return its output."""
    script = directory / "bin" / "vswitchctl"
    script.parent.mkdir()
    script.write_text(PRELUDE + code)
    return run(*wrapper, sys.executable, str(script), "run", env=confining(os.environ)).strip()


@pytest.mark.ci
def test_the_daemon_is_confined_and_stays_so_after_a_restart(stack: Stack) -> None:
    assert_confined(stack.daemon_pid())
    stack.cli("restart")
    assert_confined(stack.daemon_pid())


@pytest.mark.parametrize(
    ("statement", "error"),
    [
        pytest.param("call(libc.ptrace(2, 0, 0, 0))", "EPERM", id="SystemCallFilter"),
        pytest.param("socket.socket(socket.AF_ALG, socket.SOCK_SEQPACKET)", "EAFNOSUPPORT", id="families"),
        pytest.param("call(libc.unshare(0x4000000))", "EPERM", id="RestrictNamespaces"),
        pytest.param("os.chmod(sys.argv[0], 0o2600)", "EPERM", id="RestrictSUIDSGID"),
        pytest.param("call(libc.personality(0x40000))", "EPERM", id="LockPersonality"),
    ],
)
def test_the_filters_refuse_what_the_unit_forbids(tmp_path: Path, statement: str, error: str) -> None:
    code = f"try:\n    {statement}\nexcept OSError as error:\n    print(errno.errorcode[error.errno])"
    assert run_as_daemon(tmp_path, code) == error


def test_doctor_can_ask_the_kernel_whether_the_clock_is_synchronised(tmp_path: Path) -> None:
    code = "from vswitchctl.diagnostics.doctor.host_facts import kernel_facts\n"
    code += "print(kernel_facts().synchronised)"
    assert run_as_daemon(tmp_path, code) in ("True", "False")


def test_every_user_can_list_the_namespaces_if_the_daemon_creates_their_directory(tmp_path: Path) -> None:
    code = """
from vswitchctl.drivers.netlink.kernel import prepare_netns_dir
prepare_netns_dir()
print(oct(os.stat("/run/netns").st_mode & 0o777))
"""
    with_empty_run = ("unshare", "--mount", "sh", "-ec", 'mount -t tmpfs tmpfs /run; exec "$@"', "sh")
    assert run_as_daemon(tmp_path, code, *with_empty_run) == "0o755"


def test_the_daemon_starts_and_restarts_its_database_as_it_does_under_systemd(tmp_path: Path) -> None:
    """In other tests, `vswitchctl up` starts the database server outside of the daemon's limits."""
    stack = Stack(tmp_path)
    pidfile = stack.run_dir / "intent.pid"
    command = [sys.executable, "-m", "vswitchctl.cli.main", "run"]

    def daemon_answers() -> bool:
        return stack.call("show", "topologies").returncode == 0

    with as_before(), subprocess.Popen(command, env=stack.env) as daemon:
        try:
            until(daemon_answers, "the daemon answers")
            first_pid = pidfile.read_text()
            kill(int(first_pid))
            until(lambda: run("cat", str(pidfile), check=False) not in ("", first_pid), "a new server")
            until(daemon_answers, "the daemon answers again")
            assert_confined(int(pidfile.read_text()))
            assert os.getpriority(os.PRIO_PROCESS, int(pidfile.read_text())) < os.nice(0)
        finally:
            daemon.terminate()
            daemon.wait()
            stack.cli("down")
