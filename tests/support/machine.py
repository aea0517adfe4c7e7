"""A pytest plugin that finds the machine's programs, and keeps the tests away from the machine's network."""

import os
import sysconfig
from pathlib import Path

import pytest

from scripts.runner.units import QUICK_FOLDERS

HARMLESS_FOLDERS = (*QUICK_FOLDERS, "property", "installation")
"""The tests in these folders change no network, or call scripts/isolated themselves."""


def pytest_configure():
    # The virtual environment may not be activated, and a user's PATH lacks the folder of ovsdb-server.
    folders = [sysconfig.get_path("scripts"), *os.get_exec_path(), "/usr/local/sbin", "/usr/sbin", "/sbin"]
    os.environ["PATH"] = os.pathsep.join(dict.fromkeys(folders))


def is_isolated():
    """Check whether this process is in the network namespace that scripts/isolated has created."""
    return os.environ.get("ISOLATED_NETWORK") == str(Path("/proc/self/ns/net").readlink())


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session):
    if session.config.option.collectonly or is_isolated():
        return
    for item in session.items:
        path = item.path.relative_to(session.config.rootpath)
        if path.parts[1] not in HARMLESS_FOLDERS:
            raise pytest.UsageError(
                f"{path} changes the network, so it runs only inside scripts/isolated. "
                f"Run `sudo scripts/test {path}`, or `pytest` without a path for the quick tests."
            )
