"""Check how the graph library of the web UI is added. The tests in tests/installation use the real npm."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from vswitchctl.page import files, graph_library


@pytest.fixture
def static_without_library(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    static = shutil.copytree(files.STATIC, tmp_path / "static", ignore=shutil.ignore_patterns("vendor"))
    monkeypatch.setattr(files, "STATIC", static)
    files.page_files.cache_clear()
    yield static
    files.page_files.cache_clear()


def test_a_running_daemon_notices_the_library(static_without_library: Path) -> None:
    assert not files.is_built()
    shutil.copytree(graph_library.VENDOR_DIRECTORY, static_without_library / "vendor")
    assert files.is_built()


def test_a_library_of_another_version_is_not_current(tmp_path: Path) -> None:
    vendor = shutil.copytree(graph_library.VENDOR_DIRECTORY, tmp_path / "vendor")
    assert graph_library.is_current(vendor)
    (vendor / graph_library.CHECKSUM_NAME).write_text("sha512-older\n")
    assert not graph_library.is_current(vendor)


def test_an_error_of_npm_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    npm = tmp_path / "npm"
    npm.write_text("#!/bin/sh\necho 'npm error code ENOTFOUND' >&2\nexit 1\n")
    npm.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(graph_library.DownloadError, match="npm failed: npm error code ENOTFOUND; check"):
        graph_library.install(tmp_path / "vendor")
    assert not (tmp_path / "vendor").exists()
