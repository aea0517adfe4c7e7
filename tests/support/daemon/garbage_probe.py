"""Count the objects in the daemon that only the garbage collector can free, because they are in cycles."""

import json
import os
import signal
from collections import Counter
from pathlib import Path

from tests.support.daemon.service_limits import SITE_DIRECTORY
from tests.support.daemon.stack import Stack
from tests.support.waiting import until

_SITECUSTOMIZE = """
import collections, gc, json, os, runpy, signal

runpy.run_path({original!r})


def report(*_):
    gc.unfreeze()
    gc.collect()
    kinds = collections.Counter(f"{{type(item).__module__}}.{{type(item).__name__}}" for item in gc.garbage)
    gc.set_debug(0)
    gc.garbage.clear()
    gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)  # From now on, every collection keeps its garbage for the next report.
    with open({report!r} + ".new", "w") as file:
        json.dump(kinds, file)
    os.rename({report!r} + ".new", {report!r})


signal.signal(signal.SIGUSR2, report)
"""


class GarbageProbe:
    """Restarts the daemon with the probe."""

    def __init__(self, stack: Stack, directory: Path) -> None:
        self._stack = stack
        self._report = directory / "garbage.json"
        original = SITE_DIRECTORY / "sitecustomize.py"
        source = _SITECUSTOMIZE.format(original=str(original), report=str(self._report))
        (directory / "sitecustomize.py").write_text(source)
        stack.kill_daemon()
        stack.env["PYTHONPATH"] = os.pathsep.join([str(directory), stack.env["PYTHONPATH"]])
        stack.cli("up")

    def take(self) -> Counter[str]:
        """Return the number of dead objects of each type since the previous call."""
        self._report.unlink(missing_ok=True)
        os.kill(self._stack.daemon_pid(), signal.SIGUSR2)
        until(self._report.exists, "the daemon has counted its garbage")
        return Counter(json.loads(self._report.read_text()))
