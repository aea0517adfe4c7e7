"""The step of the site test for the health checks of port forwards."""

import json
from contextlib import closing
from typing import Any

from tests.support.installed.changed_file import changed_file
from tests.support.installed.site import HTTP_PORT, SITE_ROUTER, Site
from tests.support.scenarios.health_checks import WebServer, wait_for_targets
from tests.support.waiting import until

REPLY_TIMEOUT = 10
"""The seconds in which the emulated VMs must serve 16 concurrent requests."""


def _add_checked_forward(document: dict[str, Any]) -> None:
    # web1 is not a target, because a port forward would move its floating IP to another host.
    forward = {"port": HTTP_PORT, "to": ["web/web2", "pg"], "check": "/healthz"}
    document["routers"]["edge"]["forwards"].append(forward)
    rule = {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [HTTP_PORT]}
    document["acls"]["web"].append({**rule, "from": {"cidr": f"{SITE_ROUTER}/32"}})


def balance_connections(site: Site) -> None:
    """Follow docs/how-to/set-up-nat.md. The targets are on two hosts, and one joined by name."""

    def read_health() -> dict[str, str]:
        rows = json.loads(site.hv2.run("vswitchctl nat list --json"))
        return {row["target"]: row["health"] for row in rows if row["check"]}

    with closing(WebServer(site.database)) as server, changed_file(site, _add_checked_forward):
        wait_for_targets(site.outside, HTTP_PORT, {"pg"}, REPLY_TIMEOUT)  # web2 replies with the status 404.
        until(lambda: read_health() == {"web/web2": "down", "pg": "ok"}, "nat list shows the failed target")
        site.web2.run("echo ok >/www/healthz")
        server.close()
        wait_for_targets(site.outside, HTTP_PORT, {"web2"}, REPLY_TIMEOUT)
    site.web2.run("rm /www/healthz")
