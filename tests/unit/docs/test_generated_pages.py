"""The generated pages of the manual match the code, and they describe every command, setting and key."""

import re
import sys

import pytest
import typer.main

from tests.support.paths import ROOT
from vswitchctl.cli.main import app
from vswitchctl.config_file import CLIENT
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings
from vswitchctl.topology.schema import json_schema

sys.path.append(str(ROOT / "scripts/manual"))

from generate import PAGES
from markup import escape, table


def reference(name):
    return (ROOT / "docs/reference" / name).read_text()


def commands_below(group, words=("vswitchctl",)):
    for name in group.list_commands(None) if hasattr(group, "list_commands") else ():
        command = group.get_command(None, name)
        if not command.hidden:
            yield " ".join((*words, name)), command
            yield from commands_below(command, (*words, name))


@pytest.mark.parametrize("path", PAGES)
def test_a_generated_page_is_current(path):
    assert (ROOT / path).read_text() == PAGES[path](), "run: python scripts/manual/generate.py"


@pytest.mark.parametrize("path", PAGES)
def test_no_description_is_empty(path):
    assert re.findall(r"^.*\|  \|$", (ROOT / path).read_text(), re.MULTILINE) == []


def test_every_command_is_described_with_its_options():
    _, *parts = re.split(r"^#+ (.*)$", reference("commands.md"), flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    commands = dict(commands_below(typer.main.get_command(app)))
    assert len(commands) > 70
    missing = [
        f"{name} {option}"
        for name, command in commands.items()
        for parameter in command.params
        for option in parameter.opts
        if option.startswith("-") and not parameter.hidden and option not in sections[name]
    ]
    assert missing == []
    assert commands.keys() <= sections.keys()


def test_every_setting_is_described():
    described = re.findall(r"^\| `(\w+)` \|", reference("settings.md"), re.MULTILINE)
    assert sorted(described) == sorted([*Settings.model_fields, *CLIENT])


def test_each_description_of_a_setting_states_the_real_default():
    for name, field in Settings.model_fields.items():
        stated = field.description.partition(" Default: ")[2]
        assert stated, name
        if field.default_factory is None and field.default != "":
            default = field.default / scaled(1) if "time_scale" in stated else field.default
            assert stated.startswith(f"{default:g}" if isinstance(default, float) else str(default)), name


def test_each_description_of_a_key_states_the_real_default():
    checked = 0
    for definition in json_schema()["$defs"].values():
        for key, schema in definition["properties"].items():
            stated = schema.get("description", "").partition("Default: ")[2]
            if stated and isinstance(schema.get("default"), int):  # A boolean is an integer too.
                assert re.match(rf"{str(schema['default']).lower()}\b", stated), key
                checked += 1
    assert checked > 20


def test_every_key_is_described():
    schema = json_schema()
    keys = [key for definition in (schema, *schema["$defs"].values()) for key in definition["properties"]]
    described = re.findall(r"^\| `(\w+)` \|", reference("keys.md"), re.MULTILINE)
    assert sorted(described) == sorted(keys)


def test_text_from_the_code_does_not_become_markup():
    assert escape("<bridge>.mgmt and\n *.yaml, but `<x>`") == r"\<bridge>.mgmt and \*.yaml, but `<x>`"
    assert table(["a"], [["tcp|udp"]]).endswith(r"| tcp\|udp |")
