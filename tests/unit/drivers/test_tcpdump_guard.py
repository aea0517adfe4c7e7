"""The parent of tcpdump ends its child, whichever coreutils the host has."""

import subprocess
from pathlib import Path

import pytest

from vswitchctl.drivers.tcpdump.process import GUARD_COMMAND, KILL_TIMEOUT


@pytest.mark.parametrize("trap", ["", "trap '' TERM;"], ids=["obedient", "deaf"])
def test_the_child_ends_with_the_guard(trap):
    guard = ["0.1" if word == str(KILL_TIMEOUT) else word for word in GUARD_COMMAND]
    assert "timeout" not in guard
    child = "/bin/sh", "-c", f"{trap} echo $$; exec sleep 60"
    with subprocess.Popen([*guard, *child], stdout=subprocess.PIPE) as process:
        pid = int(process.stdout.readline())
        process.terminate()
        assert process.wait(30) == 0
    assert not Path(f"/proc/{pid}").exists()
