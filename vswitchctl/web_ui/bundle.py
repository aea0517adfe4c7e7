"""Build the web UI from its TypeScript source with npm and esbuild.

The built files are not committed. `setup.py`, `scripts/build-web-ui` and `vswitchctl ui --build`
use this module to build them. The module imports only the standard library, because `setup.py` and
`scripts/build-web-ui` run before vswitchctl is installed.
"""

import hashlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

PAGE_DIRECTORY = Path(__file__).parent
STATIC_DIRECTORY = PAGE_DIRECTORY / "static"

CHECKSUM_NAME = "source.sha256"
"""The name of the file that records from which source a directory was built.

The file is written last, so a directory that has the file is complete.
"""

NPM_FILES = ("package.json", "package-lock.json", ".npmrc")
PROJECT_FILES = (*NPM_FILES, "build.mjs", "tsconfig.json")
COMMAND_TIMEOUT = 300
MAX_ERROR_LINES = 6
NODE_REMEDY = "install Node.js 26 or later with npm"


class BuildError(Exception):
    """Raised if the web UI cannot be built or saved."""

    def __init__(self, reason: str, remedy: str) -> None:
        super().__init__(f"{reason}; {remedy}")
        self.reason = reason
        self.remedy = remedy


def is_current(directory: Path = STATIC_DIRECTORY) -> bool:
    """Check whether `directory` contains a web UI that was built from the present source."""
    return _recorded_checksum(directory) == _source_checksum()


def install(directory: Path = STATIC_DIRECTORY, workspace: Path | None = None) -> None:
    """Build the web UI into `directory`, unless that directory is up to date. Raises BuildError.

    A `workspace` keeps the npm packages for the next build. The default is a temporary directory.
    """
    if is_current(directory):
        return
    checksum = _source_checksum()
    with tempfile.TemporaryDirectory(prefix="vswitchctl-npm-") as temporary:
        project = workspace or Path(temporary)
        output = Path(temporary) / "static"
        prepare(project, with_tools=workspace is not None)
        _run(["node", "build.mjs", str(output)], project, "correct the source")
        try:
            _publish(output, directory, checksum)
        except OSError as error:
            raise BuildError(
                f"cannot write to {directory}: {error.strerror}",
                "run the command as the user that installed vswitchctl",
            ) from error


def prepare(project: Path, *, with_tools: bool) -> None:
    """Copy the source into the directory `project`, and install the locked npm packages there.

    `with_tools` adds the packages that only the checks and the tests need.
    """
    shutil.rmtree(project / "src", ignore_errors=True)
    shutil.copytree(PAGE_DIRECTORY / "src", project / "src")
    for name in PROJECT_FILES:
        shutil.copyfile(PAGE_DIRECTORY / name, project / name)
    checksum = _checksum(PAGE_DIRECTORY / name for name in NPM_FILES)
    if _recorded_checksum(project / "node_modules") == checksum:
        return
    # `npm ci` installs exactly the locked versions, and refuses a download with another checksum (npm-ci(1)).
    selection = "--include=dev" if with_tools else "--omit=dev"
    command = ["npm", "ci", selection, "--ignore-scripts", "--loglevel=error"]
    _run(command, project, "check that 'npm ping' reaches your npm registry")
    (project / "node_modules" / CHECKSUM_NAME).write_text(checksum, encoding="utf-8")


def _source_checksum() -> str:
    # Hidden files, such as those that editors create, are not packaged.
    sources = sorted(path for path in (PAGE_DIRECTORY / "src").rglob("[!.]*") if path.is_file())
    project_files = [PAGE_DIRECTORY / name for name in PROJECT_FILES]
    return _checksum(project_files + sources)


def _checksum(paths: Iterable[Path]) -> str:
    digest = hashlib.sha256()
    for path in paths:
        name = bytes(path.relative_to(PAGE_DIRECTORY))
        digest.update(name + b"\0" + path.read_bytes() + b"\0")
    return digest.hexdigest()


def _recorded_checksum(directory: Path) -> str:
    path = directory / CHECKSUM_NAME
    return path.read_text(encoding="utf-8") if path.is_file() else ""


def _run(command: list[str], project: Path, remedy: str) -> None:
    program = command[0]
    if shutil.which(program) is None:
        raise BuildError(f"{program} is not installed", NODE_REMEDY)
    try:
        subprocess.run(
            command, cwd=project, capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=True
        )
    except subprocess.TimeoutExpired as error:
        raise BuildError(f"{program} did not finish within {COMMAND_TIMEOUT} seconds", remedy) from error
    except subprocess.CalledProcessError as error:
        if "EBADENGINE" in error.stderr:  # .npmrc makes npm enforce the key `engines` of package.json.
            raise BuildError("Node.js is too old", NODE_REMEDY) from error
        first_lines = " ".join(error.stderr.strip().splitlines()[:MAX_ERROR_LINES])
        raise BuildError(f"{program} failed: {first_lines}", remedy) from error


def _publish(output: Path, directory: Path, checksum: str) -> None:
    """Replace the files in `directory`, and make the new files readable for all users."""
    if directory.exists():
        # Delete the checksum first, so that a partly deleted directory does not count as complete.
        (directory / CHECKSUM_NAME).unlink(missing_ok=True)
        shutil.rmtree(directory)
    shutil.copytree(output, directory)
    (directory / CHECKSUM_NAME).write_text(checksum, encoding="utf-8")
    directory.chmod(0o755)
    for path in directory.iterdir():
        path.chmod(0o644)


if __name__ == "__main__":
    workspace_argument = Path(sys.argv[1])
    try:
        # `install` does nothing if the web UI is up to date, but the workspace must be prepared anyway.
        prepare(workspace_argument, with_tools=True)
        install(workspace=workspace_argument)
    except BuildError as failure:
        sys.exit(f"cannot build the web UI: {failure}")
