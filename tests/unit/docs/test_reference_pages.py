"""The reference pages list every event kind, status, health value and API route, and no others."""

import re
from typing import get_args

import pytest

from tests.support.paths import ROOT
from vswitchctl.api.app import ROUTES
from vswitchctl.api.roles import Calls
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.events import EventKind
from vswitchctl.model.views.health import Health


def table_rows(page: str, title: str) -> list[list[str]]:
    """Return the cells of the table rows that begin with a code span, in one section of a reference page."""
    text = (ROOT / "docs" / "reference" / page).read_text()
    section = text.partition(f"\n## {title}\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| (`.*) \|$", section, re.MULTILINE)
    return [[cell.strip("`") for cell in row.split(" | ")] for row in rows]


@pytest.mark.parametrize(
    ("page", "title", "values"),
    [
        ("events.md", "Kinds of events", list(EventKind)),
        ("statuses.md", "Sync status", list(Status)),
        ("statuses.md", "Health", list(Health)),
        ("statuses.md", "Faults that are detected", list(get_args(PartKind))),
    ],
)
def test_a_table_lists_every_value(page: str, title: str, values: list[str]) -> None:
    assert sorted(row[0] for row in table_rows(page, title)) == sorted(values)


def test_the_api_reference_lists_every_route_with_its_permissions() -> None:
    routes = [
        [
            f"{call.method} {call.path.removeprefix('/api/v1')}",
            call.role.value,
            "yes" if call.access.tenants else "no",
        ]
        for call in Calls(ROUTES, frozenset())
    ]
    page = (ROOT / "docs/reference/routes.md").read_text()
    listed = re.findall(r"^\| `([^`]+)` \| (\w+) \| (\w+) \|", page, re.MULTILINE)
    assert sorted(map(list, listed)) == sorted(routes)
