"""Read and set the name by which `killall` and `pkill` find this process. See /proc/PID/comm in proc(5)."""

import os
from pathlib import Path
from typing import Final

_NAME: Final = Path("/proc/self/comm")


def process_name() -> str:
    return os.fsdecode(_NAME.read_bytes()).removesuffix("\n")


def set_process_name(name: str) -> None:
    _NAME.write_bytes(os.fsencode(name))
