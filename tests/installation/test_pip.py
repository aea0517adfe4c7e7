"""Check that an installation with pip has the web UI, or explains how to add it.

These tests need the package registries of pip and npm, so they do not run in scripts/isolated.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tests.support.api.served_api import served_api
from tests.support.git import commit_all, git
from tests.support.paths import ROOT
from vswitchctl.web_ui.bundle import STATIC_DIRECTORY

pytestmark = pytest.mark.timeout(600)

PIP = (sys.executable, "-m", "pip", "--quiet")
SOURCES = ("pyproject.toml", "setup.py", "README.md", "LICENSE", ".gitignore")
SOURCE_DIRECTORIES = ("vswitchctl", "openflow_apps", "topologies")


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a git repository with the present source. Like the real one, it lacks the built files."""
    directory = tmp_path_factory.mktemp("repository")
    for name in SOURCES:
        shutil.copy(ROOT / name, directory)
    built = shutil.ignore_patterns("__pycache__", "static", "manual_site")
    for name in SOURCE_DIRECTORIES:
        shutil.copytree(ROOT / name, directory / name, ignore=built)
    git(directory, "init")
    commit_all(directory)
    return directory


@pytest.fixture
def without_npm(tmp_path: Path) -> dict[str, str]:
    """Return an environment in which git is the only program on the search path."""
    programs = tmp_path / "programs"
    programs.mkdir()
    (programs / "git").symlink_to(shutil.which("git"))
    return {**os.environ, "PATH": str(programs)}


class Installation:
    """An installation of vswitchctl in a directory. Its dependencies come from the tests' environment."""

    def __init__(self, directory: Path, source: str, environment: dict[str, str] | None = None) -> None:
        subprocess.run(
            [*PIP, "install", "--no-deps", "--no-cache-dir", "--target", directory, source],
            env=environment,
            check=True,
        )
        self.directory = directory
        self.command = directory / "bin/vswitchctl"

    def call(self, *arguments: str, environment: dict[str, str] | None = None):
        return subprocess.run(
            [self.command, *arguments],
            env={**(environment or os.environ), "PYTHONPATH": str(self.directory)},
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )

    def assert_serves_the_web_ui(self) -> None:
        environment = {**os.environ, "PYTHONPATH": str(self.directory)}
        # The test would pass with the checkout's web UI if the command did not run from the installation.
        assert (self.directory / "vswitchctl/web_ui/static/licenses.txt").is_file()
        with served_api() as api:
            command = [self.command, "--socket", api.socket, "ui", "--no-browser"]
            with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as ui:
                try:
                    url = ui.stdout.readline().partition("#")[0]
                    page = httpx.get(url, trust_env=False, timeout=60)
                    script = httpx.get(f"{url}main.js", trust_env=False, timeout=60)
                    guide = httpx.get(url.replace("/ui/", "/manual/how-to/install.html"), trust_env=False)
                finally:
                    ui.terminate()
        assert page.status_code == 200 and "main.js" in page.text
        assert "docs/how-to/install.md" in guide.text  # pip does not build the manual.
        assert script.content == (STATIC_DIRECTORY / "main.js").read_bytes()


def test_an_installation_from_a_git_url_has_the_web_ui(repository: Path, tmp_path: Path) -> None:
    Installation(tmp_path / "site", f"git+file://{repository}").assert_serves_the_web_ui()


def test_a_wheel_from_the_source_archive_has_the_web_ui_and_needs_no_npm(
    repository: Path, tmp_path: Path, without_npm: dict[str, str]
) -> None:
    clone = shutil.copytree(repository, tmp_path / "clone")
    build_archive = f"from setuptools.build_meta import build_sdist; build_sdist({str(tmp_path)!r})"
    subprocess.run([sys.executable, "-c", build_archive], cwd=clone, capture_output=True, check=True)
    (archive,) = tmp_path.glob("*.tar.gz")
    subprocess.run([*PIP, "wheel", "--no-deps", "--no-cache-dir", "-w", tmp_path, archive], check=True)
    (wheel,) = tmp_path.glob("*.whl")
    Installation(tmp_path / "site", str(wheel), without_npm).assert_serves_the_web_ui()


def test_without_npm_the_installation_succeeds_and_the_remedy_works(
    repository: Path, tmp_path: Path, without_npm: dict[str, str]
) -> None:
    installation = Installation(tmp_path / "site", f"git+file://{repository}", without_npm)
    refused = installation.call("ui")
    assert refused.returncode == 1
    assert "install Node.js 26" in refused.stderr and "vswitchctl ui --build" in refused.stderr

    too_early = installation.call("ui", "--build", environment=without_npm)
    assert too_early.returncode == 1 and "npm is not installed" in too_early.stderr

    built = installation.call("ui", "--build")
    assert built.returncode == 0, built.stderr
    installation.assert_serves_the_web_ui()
