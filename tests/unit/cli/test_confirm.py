"""apply --confirm and confirm, as typed."""

import json
import os
import sys
import termios
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import typer

from tests.support.api.command_line import CommandLine, read_all, terminal
from tests.support.api.served_api import Served
from vswitchctl.api_client.client import Client
from vswitchctl.cli.confirm import ask_to_confirm
from vswitchctl.errors import NotFound, Outdated
from vswitchctl.model.views.entities import GenerationView
from vswitchctl.model.views.inventory import TopologyView
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.model.views.topology import TopologyDetail


@pytest.fixture
def shell(api: Served, tmp_path: Path) -> CommandLine:
    return CommandLine(api.socket, tmp_path, {"TZ": "UTC"})


def read_until(master: int, text: str) -> str:
    shown = b""
    while text.encode() not in shown:
        shown += os.read(master, 65536)
    return shown.decode()


def test_a_script_is_told_how_to_confirm(shell: CommandLine) -> None:
    done = shell.run("apply", shell.write_topology(), "--yes", "--confirm", "600")
    assert done.code == 0 and "unless confirmed; to keep the change, run: vswitchctl confirm pair" in done.err
    assert "unless confirmed" in shell.run("history", "pair").out
    assert "vswitchctl confirm pair" in shell.run("show", "topology", "pair").out
    assert json.loads(shell.run("confirm", "pair", "--json").out)["confirm_by"] is None
    assert "unless confirmed" not in shell.run("history", "pair").out
    late = shell.run("confirm", "pair")
    assert (late.code, late.err) == (
        1,
        "error: no change of 'pair' awaits its confirmation\n",
    )


def test_enter_confirms_on_a_terminal_once_it_was_asked_for(api: Served, shell: CommandLine) -> None:
    arguments = ("apply", shell.write_topology(), "--yes", "--confirm", "600")
    with terminal(shell, arguments, 80) as (process, master):
        os.write(master, b"\n")  # typed ahead, which confirms nothing
        read_until(master, "Press Enter")
        assert api.service.topology("pair").view.confirm_by is not None
        os.write(master, b"\n")
        assert "generation 1 is confirmed" in read_all(master)
        assert process.wait(60) == 0


def test_enter_does_not_confirm_a_later_change(api: Served, shell: CommandLine) -> None:
    arguments = ("apply", shell.write_topology(), "--yes", "--confirm", "600")
    with terminal(shell, arguments, 200) as (process, master):
        read_until(master, "Press Enter")
        assert shell.run("confirm", "pair").code == 0
        later = shell.write_topology(bridges=("br-a", "br-b"))
        assert shell.run("apply", later, "--yes", "--confirm", "600").code == 0
        os.write(master, b"\n")
        assert "generation 1 of topology pair was rolled back or replaced" in read_all(master)
        assert process.wait(60) == 1
    view = api.service.topology("pair").view
    assert view.generation == 2 and view.confirm_by is not None


def test_enter_succeeds_after_a_confirmation_from_another_terminal(shell: CommandLine) -> None:
    arguments = ("apply", shell.write_topology(), "--yes", "--confirm", "600")
    with terminal(shell, arguments, 80) as (process, master):
        read_until(master, "Press Enter")
        assert shell.run("confirm", "pair").code == 0
        os.write(master, b"\n")
        assert "generation 1 is confirmed" in read_all(master)
        assert process.wait(60) == 0


def test_silence_on_a_terminal_is_no_confirmation(api: Served, shell: CommandLine) -> None:
    done = shell.on_terminal("apply", shell.write_topology(), "--yes", "--confirm", "1")
    assert done.code == 1 and "not confirmed in time" in done.out
    assert api.service.topology("pair").view.confirm_by is not None


class Answers(Client):
    """Answers with the states of a topology in turn, and then that there is none."""

    def __init__(self, *views: TopologyView) -> None:
        super().__init__(Path("none.sock"))
        self._views = list(views)

    def topology(self, name: str) -> TopologyDetail:
        if not self._views:
            raise NotFound(f"no topology '{name}'")
        return TopologyDetail.model_construct(view=self._views.pop(0))


CONFIRMED = TopologyView.model_construct(generation=2, confirm_by=None)
APPLIED = OperationView(id="1", topology="pair", kind="apply", generation=2, state=OperationState.DONE)


def test_a_confirmation_from_another_session_is_seen(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    soon = datetime.now(UTC) + timedelta(seconds=0.1)
    awaited = TopologyView.model_construct(generation=2, confirm_by=soon)
    master, slave = os.openpty()
    with os.fdopen(slave) as stdin, os.fdopen(master, "wb"), Answers(awaited, CONFIRMED) as client:
        monkeypatch.setattr(sys, "stdin", stdin)
        ask_to_confirm(client, APPLIED, json=False)
    assert capsys.readouterr().out == "pair: generation 2 is confirmed\n"


def test_enter_confirms_a_change_after_a_vpn_key_was_revoked(monkeypatch: pytest.MonkeyPatch) -> None:
    """A revocation is a new generation that keeps the deadline."""
    deadline = datetime.now(UTC) + timedelta(hours=1)
    views = [TopologyView.model_construct(generation=number, confirm_by=deadline) for number in (2, 3)]
    confirmed = []

    def confirm_if_current(*_: object, expected: int) -> GenerationView:
        if expected != 3:
            raise Outdated("the topology has changed")
        confirmed.append(expected)
        return GenerationView.model_construct(generation=expected)

    master, slave = os.openpty()
    with os.fdopen(slave) as stdin, os.fdopen(master, "wb"), Answers(*views) as client:
        monkeypatch.setattr(sys, "stdin", stdin)
        monkeypatch.setattr(termios, "tcflush", lambda *_: os.write(master, b"\n"))
        monkeypatch.setattr(client, "one", confirm_if_current)
        ask_to_confirm(client, APPLIED, json=False)
    assert confirmed == [3]


def test_a_rollback_says_if_it_keeps_an_unconfirmed_change(shell: CommandLine) -> None:
    for bridges in (("br-a",), ("br-a", "br-b")):
        assert (
            shell.run("apply", shell.write_topology(bridges=bridges), "--yes", "--confirm", "600").code == 0
        )
    assert "generation 1 was never confirmed" in shell.run("rollback", "pair", "--yes").err


def test_a_change_that_is_rolled_back_by_now_is_named(capsys: pytest.CaptureFixture[str]) -> None:
    """The apply took longer than the time to confirm it."""
    with Answers() as client, pytest.raises(typer.Exit):
        ask_to_confirm(client, APPLIED, json=False)
    assert "generation 2 of topology pair was rolled back or replaced" in " ".join(
        capsys.readouterr().err.split()
    )
