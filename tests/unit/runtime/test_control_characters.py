"""Text from users and other programs reaches the terminal as text, and data keeps its values."""

import ast
import json
import os
import re
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine, plain, terminal
from tests.support.api.served_api import DEADLINE, Served, topology
from tests.support.control_characters import ESCAPED, HOSTILE, assert_is_text
from tests.support.paths import ROOT
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.top import TopView
from vswitchctl.model.views.vms import VmView
from vswitchctl.topology import load


def test_a_domain_name_is_escaped_and_its_column_stays_aligned(cli: CommandLine, api: Served) -> None:
    api.service.vm_views = (
        VmView(domain=HOSTILE, state="running", problem="it has no NIC"),
        VmView(domain="plain", state="paused"),
    )
    shown = cli.on_terminal("vm", "list", columns=250).out
    assert "\x1b[1mDOMAIN" in shown
    for output in (shown, cli.run("vm", "list").out):
        assert_is_text(output)
        header, hostile, other, *_ = plain(output).splitlines()
        assert hostile.startswith(ESCAPED)
        assert header.index("STATE") == hostile.index("running") == other.index("paused")
    document = cli.run("vm", "list", "--json").out
    assert_is_text(document)
    assert json.loads(document)[0]["domain"] == HOSTILE


def test_events_and_top_are_escaped(cli: CommandLine, api: Served) -> None:
    api.service.journal.record(NewEvent(EventKind.PORT_PLUGGED, f"port {HOSTILE} was plugged", "pair"))
    api.service.top_views = (TopView(name=HOSTILE, topology="pair", seconds=1.0, rx_packets=1),)
    for command in (["events"], ["events", "--json"], ["top", "--once"]):
        output = cli.on_terminal(*command, columns=250).out
        assert_is_text(output)
        assert "\\u009b" in output


@pytest.mark.parametrize(
    "text", ["name: t\n", "name: t\nwrong: 1\n", None], ids=["valid", "invalid", "missing"]
)
@pytest.mark.parametrize("options", [[], ["--json"]], ids=["text", "json"])
def test_a_file_name_is_escaped(cli: CommandLine, text: str | None, options: list[str]) -> None:
    name = f"{HOSTILE}\udcff.yaml"
    if text is not None:
        cli.write(name, text)
    result = cli.run("validate", name, *options)
    assert_is_text(result.out + result.err)
    if options:
        assert json.loads(result.out)["file"] == name
    else:
        (line,) = (result.out + result.err).splitlines()
        assert line.startswith(f"{ESCAPED}\\udcff.yaml")


@pytest.mark.parametrize("command", [["top"], ["events", "--follow"]], ids=["top", "events"])
def test_a_live_display_is_escaped(cli: CommandLine, api: Served, command: list[str]) -> None:
    api.service.top_views = (TopView(name=HOSTILE, topology="pair", seconds=1.0, rx_packets=1),)
    output = b""
    with terminal(cli, command, 250) as (_, master):
        deadline = time.monotonic() + DEADLINE
        while b"forged" not in output:
            assert time.monotonic() < deadline, output
            api.service.journal.record(NewEvent(EventKind.PORT_PLUGGED, HOSTILE, "pair"))
            if select.select([master], [], [], 0.2)[0]:
                output += os.read(master, 65536)
    text = output.decode(errors="ignore")
    assert "\\u001b[2J" in text
    assert_is_text(plain(text))


def test_a_usage_error_is_escaped(cli: CommandLine) -> None:
    assert_is_text(cli.on_terminal("validate", "file.yaml", HOSTILE).out)


@pytest.mark.parametrize(
    ("command", "suffix"),
    [
        (["convert", "--to", "yaml"], "yaml"),
        (["convert", "--to", "json"], "json"),
        (["convert", "--to", "graphml"], "graphml"),
        (["convert", "--to", "node-link"], "json"),
        (["graph", "--format", "graphml"], "graphml"),
        (["graph", "--json"], "json"),
    ],
)
def test_converted_files_are_escaped_and_keep_their_values(
    cli: CommandLine, command: list[str], suffix: str
) -> None:
    data = topology() | {"description": "left\u202eright\u2028\n\tnext"}
    data["hosts"] = {"hv1": {"labels": {"rack": HOSTILE, "row": "a\u202eb"}}}
    original = cli.write("original.json", json.dumps(data))
    output = cli.run(*command, original).out
    assert_is_text(output.replace("\t", ""))
    copy = cli.write(f"copy.{suffix}", output)
    assert load(cli.directory / copy).require() == load(cli.directory / original).require()


@pytest.mark.parametrize("picture", ["terminal", "dot"])
def test_a_description_in_a_drawing_is_escaped(cli: CommandLine, picture: str) -> None:
    file = cli.write("pair.json", json.dumps(topology() | {"description": "left\u202eright"}))
    result = cli.on_terminal("graph", file, "--format", picture)
    assert result.code == 0
    assert_is_text(result.out)


@pytest.mark.parametrize("form", ["text", "json"])
def test_the_log_has_no_control_characters_and_no_forged_records(form: str) -> None:
    program = f"""if True:
        import logging
        from vswitchctl.runtime import logs
        logs.set_up("INFO", {form!r})
        try:
            raise ValueError({HOSTILE!a})
        except ValueError:
            logging.exception("domain %s failed", {HOSTILE!a})
    """
    log = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stderr.decode()
    assert_is_text(log)
    (record,) = [line for line in log.splitlines() if not line.startswith(" ")]
    assert ESCAPED in record if form == "text" else HOSTILE in json.loads(record)["message"]


UNESCAPED_OUTPUT = re.compile(
    r"p?print|input|os\.write|(typer|click)\.(s?echo.*|confirm|prompt|progressbar)|(.*\.)?Console"
    r"|.*\.(out|print_json|from_ansi|from_markup)|rich\..*"
)
"""Calls that write to the terminal without the escaping of cli/common/output.py."""

STREAM_QUERIES = {"flush", "isatty", "fileno"}


def find_unescaped_output(source: str) -> Iterator[str]:
    """Yield the expressions of a module that can write around cli/common/output.py."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and node.attr not in STREAM_QUERIES:
            if re.fullmatch(r"sys\.(__)?std(out|err)(__)?|stream", ast.unparse(node.value)):
                yield ast.unparse(node)
        elif isinstance(node, ast.Call):
            name = ast.unparse(node.func)
            keywords = {keyword.arg for keyword in node.keywords}
            needed = {"Live": "console", "Progress": "console", "TextColumn": "markup"}.get(name)
            if UNESCAPED_OUTPUT.fullmatch(name) or (needed is not None and needed not in keywords):
                yield name


@pytest.mark.parametrize(
    "source",
    ["print(x)", "sys.stderr.write(x)", "sys.stdout.buffer", "typer.echo(x)", "Console()", "Live(x)"],
)
def test_unescaped_output_would_be_noticed(source: str) -> None:
    assert list(find_unescaped_output(source))


def test_commands_write_only_through_the_output_module() -> None:
    folder = ROOT / "vswitchctl/cli"
    writers = {
        (file.relative_to(folder), expression)
        for file in folder.rglob("*.py")
        if file != folder / "common/output.py"
        for expression in find_unescaped_output(file.read_text())
    }
    assert writers == {(Path("main.py"), "stream.reconfigure"), (Path("main.py"), "stream.errors")}
