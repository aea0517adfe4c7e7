"""`vswitchctl migrations`, over the REST API."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine, plain
from tests.support.api.served_api import Served, served_api
from tests.support.samples.migration_views import CAME, steps
from vswitchctl.cli.migrations import STEP_LABELS
from vswitchctl.model.views.migrations import MigrationView, Outcome, Step

STAYED = MigrationView(
    began=datetime(2026, 1, 31, 13, tzinfo=UTC),
    id="0f3c9a1e",
    topology="t",
    entity="nodes/web",
    domain="web",
    from_host="hv2",
    to_host="hv1",
    outcome=Outcome.FAILED,
    reason="it was given up",
    steps=steps(coming=0),
)


@pytest.fixture(scope="module")
def api() -> Iterator[Served]:
    with served_api() as served:
        served.service.migration_views = CAME, STAYED
        yield served


@pytest.fixture
def cli(api: Served, tmp_path: Path) -> CommandLine:
    return CommandLine(api.socket, tmp_path, {"TZ": "UTC"})


def test_the_latest_is_first(cli: CommandLine) -> None:
    assert cli.run("migrations").out == (
        "ID        BEGAN                VM   FROM  TO   OUTCOME   TOOK     CONNECTIONS\n"
        "0f3c9a1e  2026-01-31 13:00:00  web  hv2   hv1  failed    0 ms     0\n"
        "5b7d4c21  2026-01-31 12:00:00  db   hv1   hv2  finished  1500 ms  12, 2 left\n"
    )
    views = json.loads(cli.run("migrations", "--domain", "db", "--json").out)
    assert [MigrationView.model_validate(view) for view in views] == [CAME]
    assert max(map(len, plain(cli.on_terminal("migrations").out).splitlines())) <= 80


def test_a_joined_vm_is_shown_and_found_by_its_name(
    api: Served, cli: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    uuid = "9c0f1d58-6a3e-4a0f-8f5b-2f6f5b1f7a11"
    monkeypatch.setattr(api.service, "migration_views", (CAME, STAYED.model_copy(update={"domain": uuid})))
    for name in ("web", uuid):
        (row,) = cli.run("migrations", "--domain", name).out.splitlines()[1:]
        assert row.split()[3] == "web"
    assert cli.run("migrations", STAYED.id).out.startswith("migration of web from hv2 to hv1")
    assert json.loads(cli.run("migrations", "--json").out)[0]["domain"] == uuid


def test_one_is_shown_step_by_step(cli: CommandLine) -> None:
    assert cli.run("migrations", "5b7d4c21").out == (
        "migration of db from hv1 to hv2, started 2026-01-31 12:00:00: finished\n\nPHASE     STEP      "
        "                  AFTER\nprepare   VM detected on destination  0 ms\n          port created   "
        "             300 ms   ━━━━━━\nswitch    VM handed over              1200 ms        "
        "━━━━━━━━━━━━━━━━\nactivate  VM running on destination   1500 ms                        "
        "━━━━━━\nfinish    connections refreshed       11.0 s\n\n12 connections transferred to the "
        "destination host. Connections that were not transferred: 2 (2 half-open: the client "
        "retries)\nMAC addresses that were learned on the VM's ports and announced by the destination "
        "host: 2\nOpenFlow flows for the VM's ports on the destination host: 15\nthe VM was paused for "
        "45 ms\n"
    )
    assert "failed (it was given up)\n" in cli.run("migrations", "0f3c9a1e").out
    assert MigrationView.model_validate_json(cli.run("migrations", "5b7d4c21", "--json").out) == CAME
    unknown = cli.run("migrations", "5b")
    assert (unknown.code, unknown.err) == (
        1,
        "error: migration '5b' does not exist; to list the migrations, run: vswitchctl migrations\n",
    )


def test_the_api_has_them_in_the_order_in_which_they_began(api: Served) -> None:
    first = api.http.get("/migrations", params={"limit": 1})
    assert [one["id"] for one in first.json()] == [CAME.id]
    then = api.http.get(f"http://test{first.links['next']['url']}")
    assert [one["id"] for one in then.json()] == [STAYED.id]
    failed = api.http.get("/migrations", params={"outcome": "failed"})
    assert [one["id"] for one in failed.json()] == [STAYED.id]


def test_every_step_has_a_label() -> None:
    assert list(STEP_LABELS) == list(Step)
