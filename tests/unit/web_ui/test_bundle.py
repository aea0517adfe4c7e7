"""Check how the web UI is built. The tests in tests/installation use the real npm."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from vswitchctl.web_ui import bundle, files


@pytest.fixture
def incomplete_build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    static = shutil.copytree(files.STATIC, tmp_path / "static")
    (static / bundle.CHECKSUM_NAME).unlink()
    monkeypatch.setattr(files, "STATIC", static)
    files.page_files.cache_clear()
    yield static
    files.page_files.cache_clear()


def test_a_running_daemon_serves_a_build_once_it_is_complete(incomplete_build: Path) -> None:
    assert not files.is_built()
    shutil.copy(bundle.STATIC_DIRECTORY / bundle.CHECKSUM_NAME, incomplete_build)
    assert files.is_built()


@pytest.mark.parametrize("name", ["src/views/overview.tsx", "package-lock.json", "build.mjs"])
def test_a_changed_source_needs_a_new_build(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = shutil.copytree(
        bundle.PAGE_DIRECTORY, tmp_path / "page", ignore=shutil.ignore_patterns("__pycache__")
    )
    monkeypatch.setattr(bundle, "PAGE_DIRECTORY", source)
    # The build in the checkout may be older than its source, for example after `git pull`.
    (tmp_path / bundle.CHECKSUM_NAME).write_text(bundle._source_checksum())
    assert bundle.is_current(tmp_path)
    (source / name).write_text("changed")
    assert not bundle.is_current(tmp_path)


def test_an_error_of_npm_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    npm = tmp_path / "npm"
    npm.write_text("#!/bin/sh\necho 'npm error code ENOTFOUND' >&2\nexit 1\n")
    npm.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(bundle.BuildError, match="npm failed: npm error code ENOTFOUND; check"):
        bundle.install(tmp_path / "static")
    assert not (tmp_path / "static").exists()


def test_the_lock_file_has_checksums_and_names_no_registry() -> None:
    packages = json.loads((bundle.PAGE_DIRECTORY / "package-lock.json").read_text())["packages"]
    for path, package in packages.items():
        assert not path or ("integrity" in package and "resolved" not in package), path


def test_the_build_contains_the_licences_of_its_libraries() -> None:
    licences = files.page_files()["licenses.txt"].plain.decode()
    for name in ("preact", "@preact/signals-core", "@codemirror/view", "@fontsource-variable/inter"):
        assert f"==== {name} " in licences
