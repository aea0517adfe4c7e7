"""export, as typed."""

import json
import subprocess

from tests.support.api.command_line import COMMAND, CommandLine
from tests.support.api.served_api import DEADLINE, Served
from vswitchctl.model.views.topology_file import TopologyFileView

TEXT = "\ufeff# größe \u202e\r\nname: pair"


def test_a_pipe_gets_the_exact_bytes_and_a_terminal_no_control_characters(
    api: Served, cli: CommandLine
) -> None:
    api.service.files.view = lambda name, generation, upgrade_keys: TopologyFileView(
        topology=name,
        generation=generation or 9,
        file="p.yaml",
        text=TEXT,
        original=True,
        standalone_nodes=("a",),
    )
    command = [*COMMAND, "export", "pair"]
    piped = subprocess.run(command, env=cli.environment(), capture_output=True, check=True, timeout=DEADLINE)
    assert piped.stdout == TEXT.encode()
    assert b"the file omits 1 node" in piped.stderr
    assert cli.on_terminal("export", "pair").out.startswith("# größe \\u202e\r\nname: pair\r\n")
    assert json.loads(cli.run("export", "pair", "--generation", "3", "--json").out)["generation"] == 3


def test_regenerated_text_comes_with_a_warning(cli: CommandLine) -> None:
    assert cli.run("apply", "--yes", cli.write_topology()).code == 0
    exported = cli.run("export", "pair")
    assert "regenerated" in exported.err and "No YAML file is stored" in exported.err
    assert cli.run("plan", cli.write("again.yaml", exported.out)).code == 0
    assert "pair" in cli.run("export", "pear").err
