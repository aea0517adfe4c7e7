"""The scripts install exactly what a lock lists, whatever the registry offers."""

import hashlib
import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.support.paths import ROOT

INSTALL = """
. scripts/lib/messages.sh
. scripts/lib/locks.sh
install_lock "$1" "$2"
check_libraries "$1"
"""


def offer(registry: Path, name: str, version: str, metadata: str) -> str:
    """Put a wheel into the registry, and return its line of a lock."""
    wheel = registry / f"{name}-{version}-py3-none-any.whl"
    info = f"{name}-{version}.dist-info"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr(
            f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{metadata}\n"
        )
        archive.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr(f"{info}/RECORD", "")
    return f"{name}=={version} --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"


@pytest.mark.ci
def test_a_newer_library_with_an_extra_is_ignored_and_a_missing_one_is_noticed(tmp_path: Path) -> None:
    plugin = offer(tmp_path, "plugin", "1.0", "Requires-Dist: library[toml]")
    library = offer(tmp_path, "library", "1.0", "Provides-Extra: toml")
    offer(tmp_path, "library", "2.0", "Provides-Extra: toml")
    venv = tmp_path / "venv"
    subprocess.run([sys.executable, "-m", "venv", venv], check=True)

    def install(lock: str) -> subprocess.CompletedProcess[str]:
        (tmp_path / "lock.txt").write_text(lock)
        command = ["bash", "-ec", INSTALL, "install", venv / "bin/python", tmp_path / "lock.txt"]
        environment = {**os.environ, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(tmp_path)}
        return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)

    complete = install(library + plugin)
    assert complete.returncode == 0, complete.stderr
    assert [path.name for path in venv.glob("lib/*/site-packages/library-*")] == ["library-1.0.dist-info"]
    incomplete = install(offer(tmp_path, "other", "1.0", "Requires-Dist: absent"))
    assert incomplete.returncode != 0
    assert "other 1.0 requires absent" in incomplete.stderr


def test_no_script_installs_a_lock_by_itself() -> None:
    files = [path for folder in ("scripts", ".github", ".ci") for path in (ROOT / folder).rglob("*")]
    installs_a_lock = re.compile(rb"--require-hashes|-r \S*requirements")
    found = [path.name for path in files if path.is_file() and installs_a_lock.search(path.read_bytes())]
    assert found == ["locks.sh"]
