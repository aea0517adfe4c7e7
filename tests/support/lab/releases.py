"""Install an earlier release, so that a lab can start with it."""

import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT


def installed(directory: Path, commit: str) -> Path:
    """Install a release into a directory for PYTHONPATH."""
    parts = ("pyproject.toml", "README.md", "LICENSE", "vswitchctl", "openflow_apps")
    git = ["git", "-c", "safe.directory=*", "-C", str(ROOT), "archive", commit, *parts]
    packed = subprocess.run(git, capture_output=True, check=True).stdout
    source = directory / "source"
    source.mkdir()
    subprocess.run(["tar", "-x", "-C", source], input=packed, check=True)
    pip = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-build-isolation", "--no-index"]
    subprocess.run([*pip, "--target", directory / "release", source], check=True)
    return directory / "release"
