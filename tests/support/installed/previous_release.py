"""The Debian package of the previous release, which is built from its commit once and then cached."""

import fcntl
import os
import subprocess
import tempfile
from pathlib import Path

from tests.support.installed.checkout import CHECKOUT, NotPreparedError, native_release
from tests.support.installed.roots import cache_directory
from tests.support.releases import PREVIOUS_RELEASE


def prepare_previous_package() -> None:
    """Build the package with that release's own script and Python environment, unless it is cached."""
    directory = _directory()
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if directory.exists():
            return
        print(f"==> building the package of release {PREVIOUS_RELEASE.version} in {directory}", flush=True)
        with tempfile.TemporaryDirectory(dir=directory.parent) as source:
            git = ["git", "-c", "safe.directory=*", "-C", str(CHECKOUT), "archive", PREVIOUS_RELEASE.commit]
            subprocess.run(["tar", "-x", "-C", source], input=subprocess.check_output(git), check=True)
            # In the common cache, the release's libraries would replace those of the checkout.
            private = {"VSWITCHCTL_VENV": f"{source}/.venv", "VSWITCHCTL_CACHE": f"{source}/cache"}
            subprocess.run(["scripts/package"], cwd=source, env=os.environ | private, check=True)
            Path(source, "dist").rename(directory)


def previous_package() -> Path:
    """Return the package for this machine's Debian release, or raise NotPreparedError."""
    if not _directory().exists():
        raise NotPreparedError(f"the package of release {PREVIOUS_RELEASE.version} is missing")
    (package,) = _directory().glob("*.deb")
    return package


def _directory() -> Path:
    return cache_directory() / f"package-{native_release()}-{PREVIOUS_RELEASE.commit}"
