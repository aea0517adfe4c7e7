"""Download Cytoscape.js, the graph library of the web UI, with npm.

The repository does not contain the library. `setup.py`, `scripts/page` and `vswitchctl ui --build` all use
this module to download the library. The module imports only the standard library, because `setup.py` and
`scripts/page` run before vswitchctl is installed.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

PAGE_DIRECTORY = Path(__file__).parent
VENDOR_DIRECTORY = PAGE_DIRECTORY / "static" / "vendor"

SCRIPT_NAME = "cytoscape.js"
CHECKSUM_NAME = "cytoscape.integrity"
"""The name of the file that records which Cytoscape.js version is installed.

The file contains the package's checksum, copied from package-lock.json.
"""

NPM_FILES = ("package.json", "package-lock.json", ".npmrc")
NPM_TIMEOUT = 300


class DownloadError(Exception):
    """Raised if Cytoscape.js cannot be downloaded or saved."""

    def __init__(self, reason: str, remedy: str) -> None:
        super().__init__(f"{reason}; {remedy}")
        self.reason = reason
        self.remedy = remedy


def is_current(directory: Path = VENDOR_DIRECTORY) -> bool:
    """Check whether `directory` contains the Cytoscape.js version that package-lock.json specifies."""
    checksum_file = directory / CHECKSUM_NAME
    if not (directory / SCRIPT_NAME).is_file() or not checksum_file.is_file():
        return False
    return checksum_file.read_text(encoding="utf-8").strip() == _locked_checksum()


def install(directory: Path = VENDOR_DIRECTORY) -> None:
    """Install the graph library and its licence in `directory`, unless they are up to date.

    Raises DownloadError.
    """
    if is_current(directory):
        return
    with tempfile.TemporaryDirectory(prefix="vswitchctl-npm-") as project:
        package = _download(Path(project))
        files = {
            "cytoscape.LICENSE": (package / "LICENSE").read_bytes(),
            SCRIPT_NAME: (package / "dist" / "cytoscape.esm.min.mjs").read_bytes(),
            CHECKSUM_NAME: f"{_locked_checksum()}\n".encode(),
        }
    try:
        directory.mkdir(exist_ok=True)
        directory.chmod(0o755)
        for name, content in files.items():
            _replace_file(directory / name, content)
    except OSError as error:
        raise DownloadError(
            f"cannot write to {directory}: {error.strerror}",
            "run the command as the user that installed vswitchctl",
        ) from error


def _locked_checksum() -> str:
    lock = json.loads((PAGE_DIRECTORY / "package-lock.json").read_text(encoding="utf-8"))
    return str(lock["packages"]["node_modules/cytoscape"]["integrity"])


def _download(project: Path) -> Path:
    """Download Cytoscape.js with npm into the empty directory `project`. Return the package's path."""
    npm = shutil.which("npm")
    if npm is None:
        raise DownloadError("npm is not installed", "install npm, for example with 'sudo apt install npm'")
    for name in NPM_FILES:
        shutil.copyfile(PAGE_DIRECTORY / name, project / name)
    # `npm ci` installs exactly the locked version, and refuses a download with another checksum (npm-ci(1)).
    command = [npm, "ci", "--omit=dev", "--ignore-scripts", "--loglevel=error"]
    remedy = "check that 'npm ping' reaches your npm registry"
    try:
        subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=NPM_TIMEOUT, check=True)
    except subprocess.TimeoutExpired as error:
        raise DownloadError(f"npm did not finish within {NPM_TIMEOUT} seconds", remedy) from error
    except subprocess.CalledProcessError as error:
        first_lines = " ".join(error.stderr.strip().splitlines()[:3])
        raise DownloadError(f"npm failed: {first_lines}", remedy) from error
    return project / "node_modules" / "cytoscape"


def _replace_file(path: Path, content: bytes) -> None:
    """Replace a file atomically, so that a running daemon never reads a partly written file."""
    partial = path.with_name(f"{path.name}.partial")
    partial.write_bytes(content)
    partial.chmod(0o644)
    partial.replace(path)


if __name__ == "__main__":
    try:
        install()
    except DownloadError as failure:
        sys.exit(f"cannot build the web UI: {failure}")
