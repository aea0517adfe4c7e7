"""The manual lists exactly the commands that accept a token restricted to one tenant."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.roles import TABLE, V
from tests.support.api.served_tls import ServedTls, served_tls
from tests.support.api.shared_host import fill
from tests.support.paths import ROOT
from vswitchctl.http_server.limits import ApiLimits

PAGE = ROOT / "docs/how-to/allow-remote-access.md"

NOUNS = (
    "topologies",
    "hosts",
    "bridges",
    "ports",
    "links",
    "tenants",
    "networks",
    "groups",
    "qos",
    "routers",
    "health",
    "nodes",
    "interfaces",
    "portgroups",
    "routes",
    "nat",
)

COMMANDS = {
    **{f"GET /{noun}": f"show {noun}" for noun in NOUNS},
    "POST /topologies:plan": "plan",
    "GET /topologies/{name}": "show topology",
    "GET /topologies/{topology}/acls/{name}": "acl show",
    "GET /topologies/{topology}/nodes/{name}": "node show",
    "GET /topologies/{topology}/groups/{name}": "group show",
    "GET /subnets": "show addresses",
    "GET /addresses": "show leases",
    "GET /interfaces:short-names": "show interfaces",
    "GET /acls:summary": "show acls",
    "GET /flows": "flows",
    "GET /acl-audits/{endpoint}": "acl suggest",
    "GET /acls": "acls",
    "GET /acls/log": "acls --log",
    "GET /acls/names": "acls --names",
    "POST /trace": "trace",
    "GET /trace/live": "trace --live",
    "GET /vms": "vm list",
    "GET /vms:networks": "vm networks",
    "GET /migrations": "migrations",
    "GET /topologies/{name}:verify": "verify",
    "GET /topologies/{topology}/history": "history",
    "GET /macs": "macs",
    "GET /vpn-clients": "vpn list",
    "GET /connections": "conns",
    "GET /meters": "meters",
    "GET /queues": "meters --queues",
    "GET /status": "status",
    "GET /doctor": "doctor",
    "GET /doctor:report": "doctor",
    "GET /warnings": "warning list",
    "GET /events": "events",
    "GET /top": "top",
}
"""The command that is made for a call."""

WITHOUT = {
    *("GET /topologies:schema", "GET /topologies:starter"),
    *("GET /acl-audits:local", "POST /trace/lookup"),
    *("GET /topologies:parts", "POST /topologies/{name}:plan-destroy", "GET /topologies/{name}/acls"),
    *("GET /operations/{operation_id}", "GET /operations/{operation_id}/events", "POST /trace/switch"),
    *("GET /traffic", "GET /topologies/{name}:reachability"),
    *("POST /captures:stop", "GET /hosts:connectivity", "POST /hosts:announce"),
    *(
        "GET /vms:adoptable",
        "GET /health:objects",
        "GET /map:ends",
        "GET /topologies/{topology}/forwards:rules",
    ),
    *("GET /topologies/{topology}/acls:users", "GET /topologies/{topology}/acls:place"),
    *("GET /vms:discover", "GET /migrations/{migration}", "POST /topologies:validate"),
    *("GET /topologies/{topology}/history/{generation}", "GET /topologies/{topology}/networks/{name}"),
    "GET /topologies/{topology}/history/{generation}/impact",
    "GET /topologies/{topology}/history:traffic",
    *("GET /topologies/{topology}/qos/{name}", "GET /topologies/{topology}/routers/{name}"),
    *("GET /map", "GET /caller", "POST /topologies:read", "GET /topologies/{topology}:text"),
    *("GET /topologies:history", "GET /events:latest", "GET /protections", "GET /hosts/{name}/liveness"),
    *("GET /hosts/{name}/maintenance", "GET /links/{topology}/{a}/{b}/hold"),
    *("GET /flows/groups", "GET /flows/ports", "GET /stats/switches", "POST /stats/role"),
    *(f"{method} /stats/{{kind}}/{{path}}" for method in ("GET", "POST", "PUT", "DELETE")),
    *(
        "POST /topologies/{topology}/nodes/{name}:plan",
        "POST /topologies/{topology}/nodes/{name}:plan-delete",
    ),
    *("GET /connections/leaving", "GET /metrics", "GET /openapi.json"),
}
"""Calls of a viewer that belong to another command, or to none."""

ARGUMENTS = {
    "plan": ("plan", "pair.yaml"),
    "show topology": ("show", "topology", "shared"),
    "acl show": ("acl", "show", "shared", "red-acl"),
    "acl suggest": ("acl", "suggest", "red1"),
    "node show": ("node", "show", "shared", "red1"),
    "group show": ("group", "show", "shared", "red-clients"),
    "trace": ("trace", "red1:eth0", "red2:eth0"),
    "trace --live": ("trace", "--live", "red1:eth0", "--timeout", "0.1"),
    "verify": ("verify", "shared"),
    "history": ("history", "shared"),
}


def row(name: str) -> set[str]:
    """Return the commands in one row of the page's table."""
    (cells,) = re.findall(rf"^\| {name} \| (.*) \|$", PAGE.read_text(), re.MULTILINE)
    return set(re.findall(r"`([^`]+)`", cells))


def test_the_page_has_each_command_in_its_row() -> None:
    viewers = {call: ask.tenant != 403 for call, ask in TABLE.items() if ask.least is V}
    assert viewers.keys() == COMMANDS.keys() | WITHOUT, "name the command of each new call here"
    assert row("allowed") == {command for call, command in COMMANDS.items() if viewers[call]}
    assert row("refused") == {command for call, command in COMMANDS.items() if not viewers[call]}


@pytest.fixture(scope="module")
def api() -> Iterator[ServedTls]:
    with served_tls(ApiLimits(burst=10_000)) as served:
        fill(served.service)
        yield served


@pytest.mark.ci  # It is too slow for the quick tier.
@pytest.mark.parametrize("command", sorted(COMMANDS.values()))
def test_a_command_does_what_the_page_says(api: ServedTls, tmp_path: Path, command: str) -> None:
    (tmp_path / "token").touch(0o600)
    (tmp_path / "token").write_text(api.secret(tenant="red"))
    cli = CommandLine(tmp_path / "none.sock", tmp_path)
    cli.write_topology()
    far = ("--url", api.url, "--token-file", "token", "--ca-file", str(api.ca))
    done = cli.run(*far, *ARGUMENTS.get(command, command.split()))
    refused = "is refused, because it is not limited to one tenant" in done.err
    assert (done.code, refused) == ((0, False) if command in row("allowed") else (1, True)), done
