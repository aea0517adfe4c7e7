"""A daemon that the tests fork is like one that starts afresh, and only a first start is forked."""

import json
import os
import sys
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.forked import REAL_STARTS
from tests.support.daemon.service_limits import assert_confined
from tests.support.daemon.stack import Stack, machine
from tests.support.waiting import until

pytestmark = pytest.mark.ci

LIST_RANDOM_DRAWS = """
import importlib, json, os, random, sys, traceback

def noting(function):
    def draw(*arguments):
        frames = [frame for frame, _ in traceback.walk_stack(sys._getframe(1))]
        importing = next(frame for frame in frames if frame.f_code.co_name == "<module>")
        modules.append(importing.f_globals["__name__"])
        return function(*arguments)
    return draw

modules = []
os.urandom = random._urandom = noting(os.urandom)
for name in ("random", "getrandbits", "randint", "randrange", "randbytes", "uniform", "choice"):
    setattr(random, name, noting(getattr(random, name)))
from tests.support.daemon.forked_starts import SECRETS
ours = [name for name in modules if name.startswith(("vswitchctl", "openflow_apps"))]
print(json.dumps([sorted(ours), sorted(module.__name__ for module, _ in SECRETS)]))
"""


@pytest.fixture(autouse=True)
def without_reasons_for_real_starts(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("PYTHONPATH", REAL_STARTS):
        monkeypatch.delenv(name, raising=False)


def is_forked(pid: int) -> bool:
    """Check for the padding that remains of the fork server's command line."""
    return Path(f"/proc/{pid}/cmdline").read_bytes().endswith(b"\0\0")


def open_files(pid: int) -> list[str]:
    return [str(Path(f"/proc/{pid}/fd/{number}").readlink()) for number in range(3)]


def test_the_first_start_is_forked_and_a_restart_is_real(fresh_stack: Stack) -> None:
    first = fresh_stack.daemon_pid()
    assert is_forked(first)
    assert os.getsid(first) == first
    assert_confined(first)
    streams = open_files(first)
    before = machine()
    fresh_stack.cli("restart")
    assert not is_forked(fresh_stack.daemon_pid())
    assert open_files(fresh_stack.daemon_pid()) == streams
    until(lambda: machine() == before, "the processes look as they did before the restart")


@pytest.mark.full
def test_every_secret_of_an_import_is_drawn_again_after_the_fork() -> None:
    drawn_by_imports, drawn_again = json.loads(run(sys.executable, "-c", LIST_RANDOM_DRAWS))
    assert drawn_by_imports == drawn_again, "list the secret in SECRETS of forked_starts.py"
