"""No daemon of an older release gets an option of a migration that it would ignore."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import served_api
from vswitchctl.api.routes import hosts
from vswitchctl.errors import Conflict
from vswitchctl.migration.forwarding import RemoteMigrations
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.views.vms import EvacuationRequest, MigrationRequest


def test_a_member_does_not_forward_new_options_to_an_older_source() -> None:
    peers = SimpleNamespace(registered=lambda: {"hv2": StoredHost("hv2", "0.8.0")})
    remote = RemoteMigrations(None, peers, "hv2")
    with pytest.raises(Conflict, match=r"host 'hv2' runs vswitchctl 0\.8\.0, .* --time-limit"):
        next(remote.migrate("db", MigrationRequest(to="hv1", time_limit=5)))
    with pytest.raises(Conflict, match="--auto-converge"):
        next(remote.evacuate(EvacuationRequest(auto_converge=True)))


def test_the_command_does_not_send_new_options_to_an_older_daemon(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own_views = hosts.own_views
    release = {"version": "0.8.0"}
    monkeypatch.setattr(
        hosts, "own_views", lambda *arguments: [own_views(*arguments)[0].model_copy(update=release)]
    )
    with served_api() as served:
        cli = CommandLine(served.socket, tmp_path)
        for command in (("migrate", "db", "--to", "hv2"), ("evacuate", ".")):
            refused = cli.run(*command, "--time-limit", "5")
            assert refused.code == 1 and "would ignore --time-limit" in refused.err
        assert served.service.asked == []
        cli.run("evacuate", ".")
        release["version"] = "0.9.0"
        cli.run("evacuate", ".", "--time-limit", "5", "--auto-converge")
        options = [(request.time_limit, request.auto_converge) for _, request in served.service.asked]
        assert options == [(None, False), (5, True)]
