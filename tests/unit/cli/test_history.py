"""history and rollback, as typed."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.api.command_line import CommandLine, plain
from tests.support.api.served_api import Served, topology
from vswitchctl.cli.apply import finish
from vswitchctl.model.views.operations import HostProgress, OperationState, OperationView


@pytest.fixture
def shell(api: Served, tmp_path: Path) -> CommandLine:
    """A topology with two generations."""
    shell = CommandLine(api.socket, tmp_path, {"TZ": "UTC"})
    for bridges in (("br-a",), ("br-a", "br-b")):
        done = shell.run("apply", shell.write_topology("pair", bridges), "--yes")
        assert done.code == 0, done.err
    return shell


def test_an_end_counts_the_hosts_and_leaves_the_changes_to_the_plan(
    capsys: pytest.CaptureFixture[str],
) -> None:
    done = OperationView(
        id="op-1",
        topology="day",
        kind="apply",
        generation=2,
        state=OperationState.DONE,
        total=1,
        hosts=(HostProgress(host="hv2", state=OperationState.DONE),),
    )
    client: Any = None  # nothing is asked without a timeout
    finish(client, done, None, json=False)
    assert capsys.readouterr().out == "day: in sync (generation 2, on 2 hosts, 0.0 s)\n"


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--from a --tcp 22", "give --from and --to"),
        ("--tcp 22", "give --from and --to"),
        ("--from a --to b --tcp 22 --icmp", "more than one protocol"),
        ("--from a --to b --impact 2", "different questions"),
        ("--from a --to outside", "has an endpoint 'a'"),
        ("--impact 3", "choose a generation from 1 to 2"),
    ],
)
def test_an_unclear_question_about_the_history_is_refused(
    shell: CommandLine, options: str, error: str
) -> None:
    done = shell.run("history", "pair", *options.split())
    assert done.code == 1
    assert error in plain(done.err)


def test_the_history_is_a_table_or_json(shell: CommandLine) -> None:
    done = shell.run("history", "pair")
    assert done.out == (
        "GENERATION  WHEN                 KIND   BY  SUMMARY\n"
        "1           2026-01-31 12:00:00  apply      apply it\n"
        "2           2026-01-31 12:01:00  apply      apply it\n"
    )
    every = shell.run("history").out.splitlines()
    assert [line.split()[:3] for line in every[1:]] == [
        ["pair", "1", "2026-01-31"],
        ["pair", "2", "2026-01-31"],
    ]
    assert shell.run("history", "--show", "1").out == shell.run("history", "pair", "--show", "1").out
    views = json.loads(shell.run("history", "pair", "--json").out)
    assert [(view["generation"], view["current"]) for view in views] == [(1, False), (2, True)]
    assert max(map(len, plain(shell.on_terminal("history", "pair").out).splitlines())) <= 80


def test_a_generation_is_a_file_that_can_be_applied(shell: CommandLine) -> None:
    text = shell.run("history", "pair", "--show", "1").out
    assert yaml.safe_load(text)["nodes"]["br-a"] == {"kind": "bridge"}
    shell.write("old.yaml", text)
    assert shell.run("validate", "old.yaml").code == 0
    document = json.loads(shell.run("history", "pair", "--show", "1", "--json").out)
    assert document["topology"]["name"] == "pair" and document["sources"]


def test_an_unknown_topology_or_generation_is_one_line(shell: CommandLine) -> None:
    done = shell.run("history", "pear")
    assert (done.code, done.err) == (1, "error: topology 'pear' has no history; did you mean 'pair'?\n")
    assert shell.run("history", "pair", "--show", "7").err.startswith(
        "error: topology 'pair' has no generation 7"
    )
    assert shell.run("rollback", "pair", "--to", "9", "--yes").code == 1


def test_a_roll_back_shows_its_plan_and_goes_to_the_generation_before(
    api: Served, shell: CommandLine
) -> None:
    refused = shell.run("rollback", "pair")
    assert refused.code == 1 and "add --yes" in refused.err
    assert "br-b" in refused.out and "remove" in refused.out
    done = shell.run("rollback", "pair", "--yes")
    assert done.code == 0, done.err
    assert "Plan: 0 to add, 0 to change, 2 to remove" in done.out
    assert "pair: in sync (generation 3" in done.out
    assert set(api.service.document("pair").nodes) == {"br-a", "web1", "web2"}
    to = json.loads(shell.run("rollback", "pair", "--to", "2", "--yes", "--json").out)
    assert (to["kind"], to["generation"], to["state"]) == ("rollback", 4, "done")


def test_a_person_is_asked_and_what_changed_meanwhile_is_not_overwritten(
    api: Served, shell: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = shell.on_terminal("rollback", "pair", typed="y\n")
    assert "Roll 'pair' back to generation 1?" in asked.out and asked.code == 0
    plan = api.service.plan
    monkeypatch.setattr(
        api.service,
        "plan",
        lambda document, **more: plan(document, **more).model_copy(update={"generation": 1}),
    )
    late = shell.on_terminal("rollback", "pair", "--to", "2", typed="y\n")
    assert late.code == 1 and "is at generation 3" in late.out
    late = shell.on_terminal("apply", "pair.yaml", typed="y\n")
    assert late.code == 1 and "is at generation 3" in late.out


def test_a_destroyed_topology_comes_back(api: Served, shell: CommandLine) -> None:
    assert shell.run("destroy", "pair", "--yes").code == 0
    assert "3           2026-01-31 12:02:00  destroy" in shell.run("history", "pair").out
    assert shell.run("rollback", "pair", "--yes").code == 0
    assert topology("pair", ("br-a", "br-b"))["nodes"].keys() == api.service.document("pair").nodes.keys()


def test_a_topology_with_no_former_generation_stays(shell: CommandLine) -> None:
    shell.run("apply", shell.write_topology("new"), "--yes")
    done = shell.run("rollback", "new", "--yes")
    assert (done.code, done.err) == (
        1,
        (
            "error: topology 'new' has no earlier generation to return to; to list the generations, run: "
            "vswitchctl history new\n"
        ),
    )


def test_the_new_nouns_are_shown(shell: CommandLine) -> None:
    assert shell.run("show", "networks").out == (
        "NAME  STATUS   TOPOLOGY  TENANT  TAG  ENDPOINTS  SUBNETS      GATEWAY\n"
        "lan   in-sync  pair      red     1    2          10.1.0.0/24\n"
    )
    for noun in ("routers", "groups", "qos"):
        done = shell.run("show", noun)
        assert (done.code, done.out) == (0, "") and f"no {noun}" in done.err


def test_a_change_names_the_user_behind_sudo(shell: CommandLine) -> None:
    shell.variables["SUDO_USER"] = "alice"
    assert json.loads(shell.run("rollback", "--yes", "--json").out)["by"] == "user alice"
