"""A command that restarts the service refuses an overridden setting before it changes the host."""

import os
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from vswitchctl import config_file
from vswitchctl.cli import cluster
from vswitchctl.cli.common import context
from vswitchctl.daemon import launch, remote_access
from vswitchctl.errors import UserError
from vswitchctl.hosts.membership import address_change, join_token, setup
from vswitchctl.settings import Settings

COMMANDS: dict[str, Callable[[], None]] = {
    "init": lambda: cluster.init(Mock()),
    "join": lambda: cluster.join(Mock(), "token"),
    "set-address": lambda: cluster.set_address(Mock(), "192.0.2.1"),
}


class HostChangedError(Exception):
    """The command has begun to change the host."""


@pytest.fixture(autouse=True)
def settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Settings:
    """Return the settings of a host that has the service and an empty configuration file."""
    for name in list(os.environ):
        if name.startswith(config_file.PREFIX):
            monkeypatch.delenv(name)
    monkeypatch.setenv(config_file.VARIABLE, str(tmp_path / "vswitchctl.conf"))
    settings = Settings(host="hv1", state_dir=tmp_path / "state", run_dir=tmp_path / "run")
    monkeypatch.setattr(context, "local_settings", Mock(return_value=settings))
    monkeypatch.setattr(launch, "Service", Mock())
    monkeypatch.setattr(join_token, "decode_token", Mock())
    change_host = Mock(side_effect=HostChangedError)
    monkeypatch.setattr(setup, "create_cluster", change_host)
    monkeypatch.setattr(setup, "join_cluster", change_host)
    monkeypatch.setattr(address_change, "AddressChange", change_host)
    return settings


@pytest.mark.parametrize("command", COMMANDS)
def test_a_cluster_command_refuses_first(command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSWITCHCTL_TIME_SCALE", "5")
    with pytest.raises(UserError, match="VSWITCHCTL_TIME_SCALE"):
        COMMANDS[command]()


@pytest.mark.parametrize("command", COMMANDS)
def test_a_setting_that_the_command_saves_is_accepted(command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSWITCHCTL_HOST", "hv1")
    with pytest.raises(HostChangedError):
        COMMANDS[command]()


def test_the_plan_of_an_invitation_refuses(settings: Settings, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSWITCHCTL_TIME_SCALE", "5")
    monkeypatch.setattr(remote_access, "bind_tcp", Mock())
    with pytest.raises(UserError, match="VSWITCHCTL_TIME_SCALE"):
        remote_access.plan_access(settings, "127.0.0.1:8443")
