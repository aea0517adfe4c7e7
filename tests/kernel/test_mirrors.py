"""Mirror the traffic of namespaces on the kernel datapath."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios import mirrors


def test_the_kernel_copies_each_frame_once(stack: Stack, tmp_path: Path) -> None:
    mirrors.apply_mirrors(stack, tmp_path, web1="both")
    mirrors.check_exact_copies("both")
    mirrors.apply_mirrors(stack, tmp_path, web1="both", web2="both", db1="both")
    mirrors.check_no_duplicates()
    mirrors.check_sensor_cannot_send()
