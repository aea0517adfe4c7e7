"""What `token invite` changes on a host before it can print an address."""

import socket
from pathlib import Path

import pytest

from vswitchctl import config_file
from vswitchctl.daemon import launch
from vswitchctl.daemon.remote_access import enable_access, plan_access
from vswitchctl.errors import UserError
from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return Settings(host="hv1", state_dir=tmp_path / "state", run_dir=tmp_path / "run")


@pytest.fixture
def port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def test_only_the_missing_steps_are_planned(settings: Settings, port: int) -> None:
    def steps(address: str | None, **changed: object) -> list[str]:
        return [step.split()[0] for step in plan_access(settings.model_copy(update=changed), address).steps()]

    assert steps(f"127.0.0.1:{port}") == ["create", "issue", "accept", "restart"]
    assert not settings.pki_dir.exists()
    pki = Directory(settings.pki_dir)
    authority.init(pki)
    authority.write_certificate_files(pki.path, authority.issue(pki, "hv1"))
    assert steps(f"127.0.0.1:{port}") == ["accept", "restart"]
    assert steps(f"127.0.0.2:{port}") == ["issue", "accept", "restart"]
    assert steps(None, api_listen=f"127.0.0.1:{port}") == ["restart"]
    assert steps("127.0.0.1", api_listen=f"0.0.0.0:{port}") == ["restart"]
    own_certificate = settings.pki_dir / "site.crt"
    own_certificate.write_bytes(pki.certificate.read_bytes())
    assert steps(f"127.0.0.2:{port}", api_cert=own_certificate) == ["accept", "restart"]


def test_a_new_address_names_the_addresses_that_stay_open(settings: Settings, port: int) -> None:
    listening = settings.model_copy(update={"api_listen": f"127.0.0.1:{port}"})
    steps = " ".join(plan_access(listening, "127.0.0.2").steps())
    assert f"on 127.0.0.2:{port}, in addition to 127.0.0.1:{port} (" in steps


@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("hv1.example.org", "not an IP address"),
        ("0.0.0.0", "a client cannot connect"),
        ("127.0.0.1:0", "a client cannot connect"),
        ("192.0.2.77", "does not have the address"),
    ],
)
def test_an_unusable_address_is_refused(settings: Settings, address: str, message: str) -> None:
    with pytest.raises(UserError, match=message):
        plan_access(settings, address)


def test_a_port_in_use_is_refused_before_the_restart(settings: Settings, port: int) -> None:
    with socket.create_server(("127.0.0.1", port)), pytest.raises(UserError, match="cannot listen"):
        plan_access(settings, f"127.0.0.1:{port}")


def test_a_daemon_that_does_not_start_gets_its_old_setting_back(
    settings: Settings, port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(config_file.VARIABLE, str(tmp_path / "vswitchctl.conf"))
    monkeypatch.setenv("VSWITCHCTL_API_LISTEN", "")
    started_with = []

    def restart(new: Settings, _report: object) -> None:
        started_with.append(new.api_listen)
        if new.api_listen:
            raise UserError("the daemon exited during startup")

    monkeypatch.setattr(launch, "restart", restart)
    with pytest.raises(UserError, match="exited during startup"):
        enable_access(plan_access(settings, f"127.0.0.1:{port}"))
    assert started_with == [f"127.0.0.1:{port}", ""]
    assert config_file.read() == {"api_listen": ""}
