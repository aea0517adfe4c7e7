"""The Debian package of the previous release, which is built from its commit once and then cached."""

from __future__ import annotations

import fcntl
import os
import subprocess
import tempfile
from pathlib import Path

from tests.support.installed.checkout import CHECKOUT, NotPreparedError, native_release
from tests.support.installed.roots import cache_directory

COMMIT, VERSION = "99821f47", "0.8.0"


def prepare_previous_package() -> None:
    """Build the package with that release's own script and Python environment, unless it is cached."""
    directory = _directory()
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if directory.exists():
            return
        print(f"==> building the package of release {VERSION} in {directory}", flush=True)
        with tempfile.TemporaryDirectory(dir=directory.parent) as source:
            git = ["git", "-c", "safe.directory=*", "-C", str(CHECKOUT), "archive", COMMIT]
            subprocess.run(["tar", "-x", "-C", source], input=subprocess.check_output(git), check=True)
            environment = os.environ | {"VSWITCHCTL_VENV": f"{source}/.venv"}
            subprocess.run(["scripts/package"], cwd=source, env=environment, check=True)
            Path(source, "dist").rename(directory)


def previous_package() -> Path:
    """Return the package for this machine's Debian release, or raise NotPreparedError."""
    if not _directory().exists():
        raise NotPreparedError(f"the package of release {VERSION} is missing")
    (package,) = _directory().glob("*.deb")
    return package


def _directory() -> Path:
    return cache_directory() / f"package-{native_release()}-{COMMIT}"
