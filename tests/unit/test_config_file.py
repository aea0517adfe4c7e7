"""/etc/vswitchctl/vswitchctl.conf, as people type it."""

from pathlib import Path

import pytest

from vswitchctl import config_file
from vswitchctl.errors import UserError
from vswitchctl.settings import Settings

ROOT = Path(__file__).parents[2]


@pytest.fixture
def file(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    monkeypatch.setenv(config_file.VARIABLE, str(tmp_path / "vswitchctl.conf"))
    return tmp_path / "vswitchctl.conf"


def test_lines_are_taken_as_they_are_typed(file: Path) -> None:
    text = """# hosts
host = hv1
VSWITCHCTL_PEER_LISTEN=192.0.2.1   # of eno2
export VSWITCHCTL_LOG_LEVEL='DEBUG'
Api-Listen = "192.0.2.1:8443 [::1]:8443" # two
state_dir =
run_dir = /srv/a#b
"""
    expected = {
        "host": "hv1",
        "peer_listen": "192.0.2.1",
        "log_level": "DEBUG",
        "api_listen": "192.0.2.1:8443 [::1]:8443",
        "state_dir": "",
        "run_dir": "/srv/a#b",
    }
    for written in (text.encode(), b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode()):
        file.write_bytes(written)
        assert config_file.read() == expected


def test_the_environment_goes_before_the_file(file: Path) -> None:
    assert config_file.read() == {}, "it need not exist"
    file.write_text("host = hv1\nlog_level = DEBUG\n")
    environment = {"VSWITCHCTL_HOST": "hv2"}
    config_file.load(environment)
    assert environment == {"VSWITCHCTL_HOST": "hv2", "VSWITCHCTL_LOG_LEVEL": "DEBUG"}
    assert config_file.replaced(environment, Settings.model_fields) == ["host"]


@pytest.mark.parametrize(
    ("text", "message", "remedy"),
    [
        ("host = a\n\nhv1\n", ":3: invalid line 'hv1'", "write each setting as NAME = VALUE"),
        ("host = a\nVSWITCHCTL_HOST = b\n", ":2: the setting host appears twice", "delete one"),
        ("peer_lisen = 192.0.2.1\n", "there is no setting 'peer_lisen'", "did you mean peer_listen?"),
    ],
)
def test_a_wrong_file_is_refused_with_its_line(file: Path, text: str, message: str, remedy: str) -> None:
    file.write_text(text)
    with pytest.raises(UserError) as caught:
        config_file.check_names(Settings.model_fields)
    assert message in caught.value.message and remedy in str(caught.value.remedy)


def test_the_packaged_file_shows_settings_that_exist(file: Path) -> None:
    text = (ROOT / "vswitchctl/etc/vswitchctl.conf").read_text()
    shown = [line[1:] for line in text.splitlines() if line.startswith("#") and not line.startswith("# ")]
    file.write_text("\n".join(shown))
    config_file.check_names(Settings.model_fields)
    assert len(config_file.read()) == len(shown) > 2
