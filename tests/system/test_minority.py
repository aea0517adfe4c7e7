"""A host whose database has lost the majority of its cluster: its networks are kept, changes refused."""

import os
import secrets
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until

stack = fresh_stack

FILE = TOPOLOGIES / "two-tenants.yaml"


@contextmanager
def frozen(*members: Stack) -> Iterator[None]:
    """Their database servers say nothing for a while."""
    pids = [int((member.run_dir / "intent.pid").read_text()) for member in members]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def test_a_host_cut_off_from_its_database_keeps_its_networks(stack: Stack, tmp_path: Path) -> None:
    stack.apply(FILE)
    net = f"tcp:127.{secrets.randbelow(254) + 1}.{secrets.randbelow(254) + 1}"
    others = [Stack(tmp_path / "b"), Stack(tmp_path / "c")]
    stack.cli("db", "init", f"{net}.1")
    for last, other in enumerate(others, 2):
        other.cli("db", "join", f"{net}.{last}", f"{net}.1")
    try:
        with frozen(*others):
            until(lambda: stack.call("db", "status").returncode == 1, "the majority is missed")
            run("ip", "netns", "del", "red-web1")
            until(lambda: "red-web1" in run("ip", "netns"), "what was deleted is made again")
            until(lambda: stack.in_sync("two-tenants"), "and it is seen")
            refused = stack.call("apply", str(TOPOLOGIES / "ring.py"), "--yes")
            assert refused.returncode == 1
            assert "cannot reach a majority of its cluster" in refused.stderr
        until(lambda: stack.call("db", "status").returncode == 0, "the majority is back")
        stack.apply(TOPOLOGIES / "ring.py")
    finally:
        for other in others:
            other.cli("db", "leave")
            other.cli("down")
        stack.cli("db", "leave")
