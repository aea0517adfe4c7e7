"""The package replaces a file in /etc only if the host has not changed it."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.paths import ROOT


def install(root: Path, text: str) -> str:
    """Ship a script with this text, run update-etc, and return its output."""
    default = root / "usr/share/vswitchctl/defaults/etc/hooks/script"
    default.parent.mkdir(parents=True, exist_ok=True)
    default.write_text(text)
    default.chmod(0o755)
    environment = os.environ | {"DPKG_ROOT": str(root)}
    return subprocess.check_output(ROOT / "vswitchctl/etc/update-etc", env=environment, text=True)


def test_an_unchanged_file_follows_the_package(tmp_path: Path) -> None:
    file = tmp_path / "etc/hooks/script"
    for text in ("first", "second", "first"):
        assert install(tmp_path, text) == ""
        assert (file.read_text(), file.stat().st_mode & 0o777) == (text, 0o755)
    assert list(file.parent.iterdir()) == [file]


def mask(file: Path) -> None:
    file.unlink()
    file.symlink_to(os.devnull)


@pytest.mark.parametrize("change", [lambda file: file.write_text("mine"), Path.unlink, mask])
def test_a_changed_file_is_kept_and_named_once(tmp_path: Path, change: Callable[[Path], object]) -> None:
    file = tmp_path / "etc/hooks/script"
    install(tmp_path, "first")
    change(file)
    changed = file.exists() and file.read_text()

    assert install(tmp_path, "first") == ""
    assert "/etc/hooks/script is left as it is" in install(tmp_path, "second")
    assert install(tmp_path, "second") == ""
    assert (file.exists() and file.read_text()) == changed


def test_a_file_from_before_the_first_installation_is_kept(tmp_path: Path) -> None:
    file = tmp_path / "etc/hooks/script"
    file.parent.mkdir(parents=True)
    file.write_text("mine")
    assert "is left as it is" in install(tmp_path, "first")
    assert file.read_text() == "mine"


def test_an_interrupted_update_does_not_count_as_an_edit(tmp_path: Path) -> None:
    file = tmp_path / "etc/hooks/script"
    install(tmp_path, "first")
    file.write_text("second")  # The script was killed before it recorded the new checksum.
    assert install(tmp_path, "second") == install(tmp_path, "third") == ""
    assert file.read_text() == "third"
