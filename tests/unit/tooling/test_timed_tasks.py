"""The benchmark `everything` times each command, reading route and method of the client, or says why not."""

import inspect
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
import typer
from starlette.routing import compile_path

from scripts.bench.helpers.every_task import COMMANDS, EXEMPT, METHODS, ROUTES, THEN, full_path
from scripts.bench.helpers.seeded_site import Shape, build_site
from tests.support.differential.generator import load
from vswitchctl.api.app import ROUTES as API_ROUTES
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.roles import Calls
from vswitchctl.cli.main import app
from vswitchctl.client import Client
from vswitchctl.model.views.tokens import Role

ADVICE = """Edit scripts/bench/helpers/every_task.py. Its tasks run on the site of seeded_site.py beside it.
- For a command, add a line such as "acl show site t1-a1" to COMMANDS.
- For a route, add a request such as "GET /topologies/site/acls" to ROUTES.
- For a method of the client, add a function to METHODS.
- If it cannot run there, add its name as it is printed here to _REASONS.
Then try it with: scripts/bench/run everything --factor 1 --tasks REGEX"""


def list_commands(group: Any, *words: str) -> Iterator[str]:
    context = typer.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if hasattr(command, "list_commands"):
            yield from list_commands(command, *words, name)
        elif not command.hidden:
            yield " ".join((*words, name))


def find_timed() -> dict[str, bool]:
    """Return for each command, reading route and method whether a task runs it."""
    lines = [f"{step} " for task in COMMANDS for step in task.split(THEN)]
    timed = {
        name: any(line.startswith(f"{name} ") for line in lines)
        for name in list_commands(typer.main.get_command(app))
    }
    requests = {(line.split()[0], full_path(line.split()[1].partition("?")[0])) for line in ROUTES}
    for call in Calls(API_ROUTES, frozenset()):
        pattern, _, _ = compile_path(call.path.replace("{path}", "{path:path}"))
        # As in the daemon, a request belongs to the first route that matches.
        own = {(method, path) for method, path in requests if method == call.method and pattern.match(path)}
        requests -= own
        if call.method == "GET" or call.role is Role.VIEWER:
            timed[f"{call.method} {call.path.removeprefix(PREFIX)}"] = bool(own)
    assert not requests, "these requests match no route"
    for name, _ in inspect.getmembers(Client, inspect.isfunction):
        if not name.startswith("_"):
            timed[f"Client.{name}"] = name in METHODS
    return timed


def test_everything_is_timed_or_exempted() -> None:
    untimed = {name for name, is_timed in find_timed().items() if not is_timed}
    missing = sorted(untimed - EXEMPT.keys())
    assert not missing, f"No benchmark times {missing}. {ADVICE}"
    assert not EXEMPT.keys() - untimed, "Delete these from _REASONS, because they are timed or gone."


@pytest.mark.parametrize("seed", range(1, 9))
def test_each_seed_gives_a_valid_site_and_one_that_is_ten_times_as_large(seed: int) -> None:
    usual = Counter(node.kind for node in load(build_site(Shape.of(seed))).nodes.values())
    large = Counter(node["kind"] for node in build_site(Shape.of(seed).times(10))["nodes"].values())
    assert large["namespace"] == 10 * usual["namespace"]
    assert large["wireguard"] > 5 * usual["wireguard"] > 0
