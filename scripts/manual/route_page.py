"""Generate the list of the API's routes from their docstrings and access rules."""

from collections import defaultdict

from fastapi.routing import APIRoute
from markup import escape, page, table

from vswitchctl.api.app import ROUTES
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.openapi import TAGS
from vswitchctl.api.roles import Calls

INTRODUCTION = f"""\
This page lists every route of the [REST API](api.md). All paths except `/metrics` and `/stats` begin with
`{PREFIX}`, which the tables omit. The daemon's OpenAPI document at `/openapi.json` describes the parameters
and fields.

The column "role" shows the lowest role that a token needs. The column "tenant" says whether a token that is
restricted to one tenant may send the request."""

SECTIONS = {**TAGS, "stats": "The reading routes of Ryu's ofctl_rest, which the OpenAPI document leaves out."}


def route_page() -> str:
    rows_by_tag = defaultdict[str, list[tuple[str, ...]]](list)
    for route in ROUTES:
        if not isinstance(route, APIRoute):
            raise TypeError(f"{route} is not a route of the API")
        purpose = escape(route.description.partition("\n\n")[0])
        for call in Calls([route], frozenset()):
            request = f"`{call.method} {call.path.removeprefix(PREFIX)}`"
            tenant = "yes" if call.access.tenants else "no"
            rows_by_tag[str(route.tags[0]) if route.tags else "stats"].append(
                (request, call.role.value, tenant, purpose)
            )
    paragraphs = [INTRODUCTION]
    for tag in sorted(rows_by_tag, key=list(SECTIONS).index):
        routes = table(("route", "role", "tenant", "purpose"), rows_by_tag[tag])
        paragraphs += [f"## `{tag}`", escape(SECTIONS[tag]), routes]
    return page("API routes", "the docstrings in vswitchctl/api/routes/", paragraphs)
