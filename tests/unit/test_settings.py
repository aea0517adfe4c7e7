"""Settings: defaults that follow each other, the environment, and directories that keep others out."""

import os
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from pydantic import ValidationError

from vswitchctl.errors import UserError
from vswitchctl.settings import PREFIX, Settings, answers


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in Settings.model_fields:
        monkeypatch.delenv(f"{PREFIX}{name.upper()}", raising=False)


def test_defaults() -> None:
    settings = Settings(system_ovs_rundir=Path("/nonexistent"))

    assert settings.run_dir == Path("/run/vswitchctl")
    assert settings.state_dir == Path("/var/lib/vswitchctl")
    assert settings.api_socket == Path("/run/vswitchctl/api.sock")
    assert settings.intent_remote == "unix:/run/vswitchctl/intent.sock"
    assert settings.ovs_remote == "unix:/run/vswitchctl/ovs/db.sock"
    assert settings.ovs_rundir == Path("/run/vswitchctl/ovs")
    assert settings.host == socket.gethostname()
    assert settings.log_level == "INFO"
    assert settings.log_format == "text"
    assert settings.time_scale == 1


def test_defaults_follow_the_run_directory_of_the_environment(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("VSWITCHCTL_RUN_DIR", str(tmp_path))
    monkeypatch.setenv("VSWITCHCTL_SYSTEM_OVS_RUNDIR", "/nonexistent")
    monkeypatch.setenv("VSWITCHCTL_HOST", "hv1")
    monkeypatch.setenv("VSWITCHCTL_STATE_DIR", "")

    settings = Settings()

    assert settings.api_socket == tmp_path / "api.sock"
    assert settings.intent_remote == settings.private_intent_remote == f"unix:{tmp_path}/intent.sock"
    assert settings.ovs_remote == settings.private_ovs_remote == f"unix:{tmp_path}/ovs/db.sock"
    assert settings.host == "hv1"
    assert settings.state_dir == Path("/var/lib/vswitchctl"), "an empty variable is no setting"


@pytest.mark.parametrize(
    ("remote", "rundir"),
    [("unix:/srv/ovs/db.sock", "/srv/ovs"), ("tcp:192.0.2.1:6640", "/var/run/openvswitch")],
)
def test_bridge_sockets_are_beside_the_database(remote: str, rundir: str) -> None:
    assert Settings(ovs_remote=remote).ovs_rundir == Path(rundir)


def test_a_child_process_gets_the_same_settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    settings = Settings(run_dir=tmp_path, host="hv1", log_level="DEBUG", api_socket=tmp_path / "other.sock")
    for name, value in settings.environment().items():
        monkeypatch.setenv(name, value)

    assert Settings() == settings


def test_a_wrong_log_level_is_refused() -> None:
    with pytest.raises(ValidationError, match="log_level"):
        Settings.model_validate({"log_level": "LOUD"})


def test_directories_are_private(tmp_path: Path) -> None:
    settings = Settings(run_dir=Path("/tmp") / tmp_path.name, state_dir=tmp_path / "a" / "state")
    try:
        settings.make_directories()
        settings.make_directories()
        for path in (settings.run_dir, settings.state_dir):
            assert stat.S_IMODE(path.stat().st_mode) == 0o700
    finally:
        settings.run_dir.rmdir()


def test_a_run_directory_too_long_for_sockets_is_refused() -> None:
    settings = Settings(run_dir=Path("/tmp") / ("x" * 90))

    with pytest.raises(UserError, match="too long") as caught:
        settings.make_directories()
    assert "VSWITCHCTL_RUN_DIR" in caught.value.remedy
    assert not settings.run_dir.exists()


def test_a_file_in_the_way_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    settings = Settings(run_dir=Path("/tmp"), state_dir=tmp_path / "file" / "state")

    with pytest.raises(UserError) as caught:
        settings.make_directories()
    assert str(settings.state_dir) in caught.value.message


def test_only_a_socket_with_a_listener_answers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)  # the path of a socket has to be short
    path = Path("s.sock")
    assert not answers(path)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        assert not answers(path)
        server.listen()
        assert answers(path)
    assert path.exists()
    assert not answers(path)


def test_the_time_scale_multiplies_time_limits_and_a_bad_one_is_refused() -> None:
    limits = (
        "from vswitchctl.api_client.transport import REPLY_TIMEOUT; "
        "from vswitchctl.drivers.ovsdb.driver import CALL_SECONDS; "
        "from vswitchctl.settings import Settings; "
        "print(REPLY_TIMEOUT, CALL_SECONDS, Settings().api_head_seconds, Settings().time_scale)"
    )

    def printed(scale: str) -> subprocess.CompletedProcess[str]:
        env = {**os.environ, "VSWITCHCTL_TIME_SCALE": scale}
        return subprocess.run(
            [sys.executable, "-c", limits], env=env, capture_output=True, text=True, check=False
        )

    assert printed("").stdout.split() == ["60.0", "10.0", "10.0", "1.0"]
    assert printed("30").stdout.split() == ["1800.0", "300.0", "300.0", "30.0"]
    for bad in ("0", "-1", "nan", "inf", "fast"):
        assert "time_scale" in printed(bad).stderr, bad


def test_settings_of_a_former_daemon_are_kept_but_for_those_that_are_given(tmp_path: Path) -> None:
    former = Settings(run_dir=tmp_path, api_listen="[::1]:8443", log_level="DEBUG", pki_dir=tmp_path / "a")
    given = Settings(run_dir=tmp_path, log_level="ERROR", pki_dir=tmp_path / "b")

    found = given.completed({"HOME": "/root", **former.environment()})

    assert (found.api_listen, found.log_level) == ("[::1]:8443", "ERROR")
    assert found.api_cert == tmp_path / "b" / "host.crt", "what was a default follows the others"


def test_a_choice_can_be_written_in_any_case() -> None:
    settings = Settings(ftp_helpers="Off", connection_limits="ALWAYS", log_format="JSON", log_level="warning")
    chosen = settings.ftp_helpers, settings.connection_limits, settings.log_format, settings.log_level
    assert chosen == ("off", "always", "json", "WARNING")
