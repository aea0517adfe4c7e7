"""The small state files survive an upgrade and a downgrade. Release 0.11.0 wrote the samples."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.state_files import SAMPLES, fixed_machine

RECORDED = ROOT / "tests/support/state-files-0.11.0"
RELEASED = sorted(folder.name for folder in RECORDED.iterdir())


@pytest.fixture(autouse=True)
def machine():
    with fixed_machine():
        yield


def only_file(directory: Path) -> Path:
    (file,) = (path for path in directory.rglob("*") if path.is_file())
    return file


@pytest.mark.parametrize("name", RELEASED)
def test_a_released_file_opens_whole(name, tmp_path, caplog):
    directory = shutil.copytree(RECORDED / name, tmp_path / name)
    assert SAMPLES[name].read(directory) == SAMPLES[name].content
    assert not caplog.messages


@pytest.mark.parametrize("name", RELEASED)
def test_a_new_file_is_private_and_has_the_released_format(name, tmp_path):
    SAMPLES[name].write(tmp_path)
    released = only_file(RECORDED / name)
    file = tmp_path / released.relative_to(RECORDED / name)
    assert json.loads(file.read_bytes()) == json.loads(released.read_bytes())
    assert file.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("damaged", [b"", b'{"cut', b"\xff\x00\x00", b"7", b"[[1]]"])
@pytest.mark.parametrize("name", SAMPLES)
def test_a_damaged_file_is_named_once_and_can_be_written_again(name, damaged, tmp_path, caplog):
    sample = SAMPLES[name]
    directory = tmp_path / f"{name}-{damaged.hex()}"
    directory.mkdir()
    sample.write(directory)
    file = only_file(directory)
    file.write_bytes(damaged)
    assert not sample.read(directory) and not sample.read(directory)
    # Every command reads the host's name, so only the start of the daemon reports that file.
    assert caplog.text.count(f"cannot read {file}") == (0 if name == "host-name" else 1)
    sample.write(directory)
    assert sample.read(directory) == sample.content
