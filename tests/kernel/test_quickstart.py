"""`scripts/quickstart` on the datapath of the kernel: its example, traces, packets between all endpoints."""

import subprocess

from tests.support.daemon.stack import Stack
from tests.support.paths import ROOT
from vswitchctl.runtime.time_scale import scaled


def test_quickstart_shows_what_is_expected(stack: Stack) -> None:
    """With the daemon that runs already, as when it is run again."""
    done = subprocess.run(
        [str(ROOT / "scripts/quickstart")],
        env=stack.env,
        capture_output=True,
        text=True,
        timeout=scaled(240),
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr + stack.log()
    assert "All 5 checks passed." in done.stdout
