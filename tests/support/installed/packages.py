"""Build the Debian package from the checkout, and detect a package that is older than its source."""

import fcntl
import hashlib
import shutil
import subprocess
from pathlib import Path

from tests.support.installed.checkout import CHECKOUT, NotPreparedError

SOURCES = (
    *("vswitchctl", "openflow_apps", "topologies", "pyproject.toml", "setup.py", "README.md", "LICENSE"),
    *("requirements.txt", "requirements/build.txt", "requirements/interpreter.lock"),
    *("scripts/package", "scripts/packaging", "scripts/lib"),
    *("scripts/build-manual", "scripts/manual_site"),
    *("docs", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"),
)
"""The files and directories from which scripts/package builds the package."""

GENERATED_DIRECTORIES = ("vswitchctl/web_ui/static", "vswitchctl/web_ui/manual_site")
"""The build itself writes into these directories of the source tree."""

DIRECTORY = CHECKOUT / "build/package"
DIGEST_FILE = DIRECTORY / "source.sha256"


def prepare_package() -> Path:
    """Return the package that the tests install. Build it first if the source has changed."""
    DIRECTORY.parent.mkdir(exist_ok=True)
    # scripts/try-package and the acceptance tests may ask for the same package at the same time.
    with DIRECTORY.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not _is_current():
            digest = _source_digest()
            if DIRECTORY.exists():
                shutil.rmtree(DIRECTORY)
            subprocess.run(["scripts/package", DIRECTORY], cwd=CHECKOUT, check=True)
            DIGEST_FILE.write_text(digest)
    return prepared_package()


def prepared_package() -> Path:
    """Return the package that was built from the present source, or raise NotPreparedError."""
    if not _is_current():
        raise NotPreparedError("the package is missing or older than the source")
    (package,) = DIRECTORY.glob("*.deb")
    return package


def declared_dependencies(package: Path) -> str:
    """Return the Depends field of a package."""
    return subprocess.check_output(["dpkg-deb", "--field", str(package), "Depends"], text=True).strip()


def _is_current() -> bool:
    return DIGEST_FILE.exists() and DIGEST_FILE.read_text() == _source_digest()


def _source_digest() -> str:
    digest = hashlib.sha256()
    for source in SOURCES:
        for path in sorted([CHECKOUT / source, *(CHECKOUT / source).rglob("*")]):
            name = path.relative_to(CHECKOUT)
            is_generated = "__pycache__" in name.parts or any(map(name.is_relative_to, GENERATED_DIRECTORIES))
            if path.is_file() and not is_generated:
                digest.update(f"{name}\0".encode() + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()
