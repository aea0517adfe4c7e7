"""The daemon's process survives a request for its stacks."""

import subprocess
import sys

DUMPS = 300
BUSY_PROCESS = f"""
import os, signal, threading, time
from vswitchctl.daemon import process
from vswitchctl.settings import Settings

def descend(depth):
    return depth and sum(descend(depth - 1) for _ in range(1))

def work():
    while True:
        descend(30)  # Python prints at most 100 frames, and each level has up to three.

process.set_up(Settings())
threading.Thread(target=work, daemon=True).start()
for _ in range({DUMPS}):
    os.system(f"kill -USR1 {{os.getpid()}}")
"""


def test_stacks_are_printed_while_another_thread_is_busy() -> None:
    result = subprocess.run([sys.executable, "-c", BUSY_PROCESS], check=True, capture_output=True, text=True)
    assert result.stderr.count(" in work\n") == DUMPS
