"""The option `-o yaml`, which prints the data of `--json` as YAML."""

import json

import pytest
import yaml

from tests.support.api.command_line import CommandLine
from vswitchctl.cli.common.output import print_json, print_record, yaml_instead_of_json
from vswitchctl.cli.common.yaml_output import yaml_text


@pytest.mark.parametrize(
    "line",
    [
        "show networks -o yaml",
        "-o yaml history pair",
        "acl --output=yaml list",
        "status --format yaml",
        "flows --format yaml",
        "node show pair nobody -oyaml",
    ],
)
def test_yaml_has_the_data_of_json(cli: CommandLine, line: str) -> None:
    cli.run("apply", "--yes", cli.write_topology())
    as_yaml, as_json = (cli.run(*line.replace("yaml", name).split()) for name in ("yaml", "json"))
    data = json.loads(as_json.out)
    assert (yaml.safe_load(as_yaml.out), as_yaml.code) == (data, as_json.code)
    assert as_yaml.out != as_json.out or not data


@pytest.mark.parametrize("text", ["52:54:00:12:34:56", "no", "a → b", "a\u202eb", "\x1b[2J"])
def test_a_string_keeps_its_value_and_is_printable(capsys: pytest.CaptureFixture[str], text: str) -> None:
    with yaml_instead_of_json(True):
        print_json({"name": text})
    printed = capsys.readouterr().out
    assert printed.removesuffix("\n").isprintable()
    assert yaml.safe_load(printed) == {"name": text}


@pytest.mark.parametrize("text", ["12e45678", "08", "0o17"])
def test_a_string_that_yaml_1_2_reads_as_a_number_is_quoted(text: str) -> None:
    assert yaml_text({"id": text}) == f"id: '{text}'\n"


def test_a_stream_is_a_series_of_documents(capsys: pytest.CaptureFixture[str]) -> None:
    with yaml_instead_of_json(True):
        print_record({"number": 1})
        print_record({"number": 2})
    assert capsys.readouterr().out == "---\nnumber: 1\n---\nnumber: 2\n"
