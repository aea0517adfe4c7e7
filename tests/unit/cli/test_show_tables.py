"""The classes and functions that `show` imports by name exist, and match the API."""

import re
from inspect import signature
from pkgutil import resolve_name

import pytest

from tests.support.api.served_api import Served
from tests.support.paths import ROOT
from vswitchctl.cli.show.commands import COMMANDS
from vswitchctl.cli.show.site import LIST_VIEWS


def test_each_list_has_the_view_that_its_route_returns(api: Served) -> None:
    routes = api.http.get("http://test/openapi.json").json()["paths"]
    for path, view in LIST_VIEWS.items():
        schema = routes[f"/api/v1{path}"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        assert schema["items"]["$ref"] == f"#/components/schemas/{resolve_name(view).__name__}", path


def test_each_list_that_show_reads_has_a_view() -> None:
    source = "".join(file.read_text() for file in (ROOT / "vswitchctl/cli/show").glob("*.py"))
    assert set(re.findall(r'(?:\b_create_reader|\.read)\(\s*"(/[^"]+)"', source)) == set(LIST_VIEWS)


@pytest.mark.parametrize("noun", COMMANDS)
def test_each_command_accepts_the_arguments_of_show(noun: str) -> None:
    command = COMMANDS[noun]
    function = resolve_name(f"vswitchctl.cli.{command.module}:{command.function}")
    assert {"json", command.name_parameter} - {""} <= signature(function).parameters.keys()
