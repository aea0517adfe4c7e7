"""Whoever reaches a socket of ours commands the networks of this host: other local users reach none."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.paths import TOPOLOGIES

stack = fresh_stack

pytestmark = pytest.mark.ci

CONNECT = """
import json, os, socket, sys
if sys.argv[1] != "0":
    os.setgroups([]); os.setgid(int(sys.argv[1])); os.setuid(int(sys.argv[1]))
found = {}
for path in sys.argv[2:]:
    with socket.socket(socket.AF_UNIX) as probe:
        found[path.rpartition("/")[2]] = probe.connect_ex(path)
print(json.dumps(found))
"""
"""errno of each connect(2), as a user."""

NOBODY = 65534


def connected(user: int, sockets: list[Path]) -> dict[str, int]:
    argv = [sys.executable, "-I", "-S", "-c", CONNECT, str(user), *map(str, sockets)]
    found: dict[str, int] = json.loads(subprocess.run(argv, capture_output=True, check=True).stdout)
    return found


def test_no_other_user_reaches_a_switch_or_a_database(stack: Stack) -> None:
    stack.apply(TOPOLOGIES / "ring.py")
    sockets = sorted(path for path in stack.run_dir.rglob("*") if path.is_socket())
    names = {path.name for path in sockets}
    assert {"db.sock", "api.sock", "intent.sock"} < names
    assert {name.rpartition(".")[2] for name in names if name.startswith("ring")} >= {"mgmt", "snoop"}
    assert set(connected(0, sockets).values()) == {0}
    # The directory above is the test's own: as open as /run is.
    stack.run_dir.parent.chmod(0o755)
    assert connected(NOBODY, sockets) == dict.fromkeys(names, 13)
    # Should somebody open the run directory, too, the switch's own is still closed.
    stack.run_dir.chmod(0o755)
    of_the_switch = [path for path in sockets if path.parent == stack.rundir]
    assert set(connected(NOBODY, of_the_switch).values()) == {13}
    assert stack.rundir.stat().st_mode & 0o077 == 0
