"""Build the Debian package from the checkout, and detect a package that is older than its source."""

import fcntl
import hashlib
import shutil
import subprocess
from pathlib import Path

from tests.support.installed.checkout import CHECKOUT, NotPreparedError, native_release

SOURCES = (
    *("vswitchctl", "openflow_apps", "topologies", "pyproject.toml", "setup.py", "README.md", "LICENSE"),
    *("requirements.txt", "requirements/build.txt", "scripts/package", "scripts/packaging", "scripts/lib"),
    *("scripts/build-manual", "scripts/manual_site"),
    *("docs", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"),
)
"""The files and directories from which scripts/package builds the package."""

GENERATED_DIRECTORIES = ("vswitchctl/web_ui/static", "vswitchctl/web_ui/manual_site")
"""The build itself writes into these directories of the source tree."""


def _build_package(release: int, directory: Path) -> None:
    """Build the package for a Debian release in an empty directory."""
    builder = ["scripts/package"] if release == native_release() else ["scripts/other-debian", "--package"]
    subprocess.run([*builder, str(directory)], cwd=CHECKOUT, check=True)


def prepare_package(release: int) -> Path:
    """Return the package that the tests install. Build it first if the source has changed."""
    directory = _package_directory(release)
    directory.parent.mkdir(exist_ok=True)
    # scripts/try-package and the acceptance tests may ask for the same package at the same time.
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not _is_current(release):
            digest = _source_digest()
            if directory.exists():
                shutil.rmtree(directory)
            _build_package(release, directory)
            _digest_file(release).write_text(digest)
    return prepared_package(release)


def prepared_package(release: int) -> Path:
    """Return the package that was built from the present source, or raise NotPreparedError."""
    if not _is_current(release):
        raise NotPreparedError(f"the package for Debian {release} is missing or older than the source")
    (package,) = _package_directory(release).glob("*.deb")
    return package


def declared_dependencies(package: Path) -> str:
    """Return the Depends field of a package."""
    return subprocess.check_output(["dpkg-deb", "--field", str(package), "Depends"], text=True).strip()


def _package_directory(release: int) -> Path:
    return CHECKOUT / "build" / f"debian-{release}"


def _digest_file(release: int) -> Path:
    return _package_directory(release) / "source.sha256"


def _is_current(release: int) -> bool:
    return _digest_file(release).exists() and _digest_file(release).read_text() == _source_digest()


def _source_digest() -> str:
    digest = hashlib.sha256()
    for source in SOURCES:
        for path in sorted([CHECKOUT / source, *(CHECKOUT / source).rglob("*")]):
            name = path.relative_to(CHECKOUT)
            is_generated = "__pycache__" in name.parts or any(map(name.is_relative_to, GENERATED_DIRECTORIES))
            if path.is_file() and not is_generated:
                digest.update(f"{name}\0".encode() + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()
