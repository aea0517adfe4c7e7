"""Run the programs with which the tests check the product independently, such as `ip` and `ovs-vsctl`."""

import subprocess
from collections.abc import Mapping

from vswitchctl.runtime.time_scale import scaled


def run(*argv: str, check: bool = True, env: Mapping[str, str] | None = None) -> str:
    """Run a command and return its output. With `check`, fail the test if the command fails."""
    done = subprocess.run(argv, capture_output=True, text=True, timeout=scaled(120), check=False, env=env)
    assert done.returncode == 0 or not check, f"{' '.join(argv)}\n{done.stdout}{done.stderr}"
    return done.stdout


def inside(*argv: str, namespace: str, check: bool = True) -> str:
    """Run a command in a named network namespace, and return its output."""
    return run("ip", "netns", "exec", namespace, *argv, check=check)
