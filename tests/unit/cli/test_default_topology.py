"""A command takes the only topology if its name is omitted."""

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served

RULES = "- {direction: in, action: allow}\n"


@pytest.fixture
def shell(cli: CommandLine) -> CommandLine:
    assert cli.run("apply", "--yes", cli.write_topology()).code == 0
    cli.write("web.yaml", RULES)
    return cli


def test_the_only_topology_needs_no_name(shell: CommandLine, api: Served) -> None:
    assert shell.run("acl", "set", "--timeout", "20", "web", "web.yaml").code == 0
    assert "web" in api.service.topology("pair").document.acls
    assert shell.run("rollback", "--yes").code == 0
    assert not api.service.topology("pair").document.acls
    assert shell.run("node", "remove", "--", "web2").code == 0
    assert "web2" not in api.service.topology("pair").document.nodes
    assert shell.run("history", "--show", "1").out.startswith("name: pair\n")
    assert shell.run("export").out == shell.run("export", "pair").out != ""
    assert shell.run("graph").out.startswith("pair")
    assert "no change of 'pair' awaits" in shell.run("confirm").err
    shell.run("verify")
    assert [request.topology for request in api.service.verified] == ["pair"]


def test_status_takes_a_file_for_its_topology(shell: CommandLine) -> None:
    assert shell.run("status", shell.write_topology()).out == shell.run("status", "pair").out != ""


def test_destroy_always_needs_the_name(shell: CommandLine, api: Served) -> None:
    assert "Missing argument" in shell.run("destroy", "--yes").err
    assert api.service.topologies()


def test_no_topology_is_guessed(cli: CommandLine) -> None:
    assert "no topology is applied" in cli.run("verify").err
    for name in ("one", "two"):
        cli.run("apply", "--yes", cli.write(f"{name}.yaml", f"name: {name}\n"))
    for command in ("verify", "export"):
        assert cli.run(command).err.endswith("add one of these names: one, two\n")


def test_rollback_after_destroy_spares_the_remaining_topology(shell: CommandLine) -> None:
    shell.run("apply", "--yes", shell.write("other.yaml", "name: other\n"))
    shell.run("destroy", "--yes", "other")
    assert shell.run("rollback", "--yes").err.endswith("add one of these names: other, pair\n")


def test_the_name_of_the_topology_is_not_taken_for_an_object(shell: CommandLine, api: Served) -> None:
    assert shell.run("acl", "set", "pair", "pair", "web.yaml").code == 0
    assert shell.run("acl", "remove", "pair").err.endswith("use: vswitchctl acl remove pair NAME\n")
    assert "pair" in api.service.topology("pair").document.acls
