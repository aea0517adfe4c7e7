"""No path in the settings depends on the directory in which a later command runs."""

from pathlib import Path

import pytest

from vswitchctl import config_file
from vswitchctl.errors import UserError
from vswitchctl.settings import Settings

PATHS = [name for name, field in Settings.model_fields.items() if field.annotation is Path]


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv(config_file.VARIABLE, str(tmp_path / "conf"))
    monkeypatch.setenv("HOME", "/home/ada")
    monkeypatch.chdir(tmp_path)
    return tmp_path / "conf"


@pytest.mark.parametrize(
    "line",
    [
        *(f"{name} = state" for name in PATHS),
        "state_dir = ~/s",
        "run_dir = $HOME/r",
        "ovs_remote = unix:db.sock",
    ],
)
def test_the_file_needs_whole_paths(file: Path, line: str) -> None:
    file.write_text(f"# settings\n{line}\n")
    with pytest.raises(UserError, match=r"conf:2: .*write the whole path"):
        config_file.read()


def test_a_file_of_the_user_may_be_in_the_home_directory(file: Path) -> None:
    file.write_text("token_file = ~/token\napi_cert =\n")
    assert config_file.read() == {"token_file": "/home/ada/token", "api_cert": ""}


def test_a_variable_is_resolved_once_for_all_child_processes(file: Path) -> None:
    environment = {"VSWITCHCTL_STATE_DIR": "~/state", "VSWITCHCTL_RUN_DIR": "run", "VSWITCHCTL_HOST": "hv1"}
    config_file.load(environment)
    assert list(environment.values()) == ["/home/ada/state", str(file.parent / "run"), "hv1"]
