"""The web UI and the shell of a daemon that a test has started, for the scenarios of the forms."""

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Browser, Page

from tests.support.browser import open_page, served_ui
from tests.support.daemon.stack import Stack
from vswitchctl.runtime.time_scale import scaled


def run_script(stack: Stack, script: str, prefix: Sequence[str] = ()) -> str:
    """Run a shell script in which `vswitchctl` talks to the daemon. `prefix` enters the daemon's host."""
    env = {**stack.env, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    argv = [*prefix, "bash", "-ec", script]
    done = subprocess.run(argv, env=env, capture_output=True, text=True, timeout=scaled(180), check=False)
    assert done.returncode == 0, f"exit code {done.returncode}: {script}\n{done.stdout}{done.stderr}"
    return done.stdout


@contextmanager
def page_of(browser: Browser, stack: Stack, expected: Sequence[str] = ()) -> Iterator[Page]:
    """Run `vswitchctl ui` beside the browser, and open its link. The daemon may be in other namespaces."""
    env = {**os.environ, "VSWITCHCTL_RUN_DIR": str(stack.run_dir)}
    with served_ui("ui", env=env) as link, open_page(browser, link, expected=expected) as page:
        yield page
