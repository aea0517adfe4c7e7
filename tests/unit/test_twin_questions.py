"""The twin test asks every command and route, or says why it does not."""

import re
from collections.abc import Iterator
from typing import Any

import typer

from tests.support.api.served_api import new_app
from tests.support.twins.questions import NOT_ASKED, QUESTIONS
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.middleware.access_control import calls_of
from vswitchctl.cli.main import app
from vswitchctl.cli.show.catalog import CATALOG


def list_commands(command: Any, *names: str) -> Iterator[str]:
    below = command.list_commands(None) if hasattr(command, "list_commands") else []
    for name in below:
        yield from list_commands(command.get_command(None, name), *names, name)
    if not below:
        yield " ".join(names)


def is_asked(call: str) -> bool:
    pattern = re.sub(r"\{\w+\}", "[^/:?]+", call)
    return any(re.fullmatch(rf"{pattern}([ ?].*)?", question.text) for question in QUESTIONS)


def test_every_command_and_route_is_asked_or_has_a_reason() -> None:
    calls = {*list_commands(typer.main.get_command(app)), *(f"show {noun}" for noun in CATALOG)}
    calls |= {f"{call.method} {call.path.removeprefix(PREFIX)}" for call in calls_of(new_app())}
    exempt = {call for some in NOT_ASKED.values() for call in some}
    advice = "add a question or a reason to tests/support/twins/questions.py"
    assert {call for call in calls if not is_asked(call)} == exempt, advice
