"""What can be asked of the daemon, called as schemathesis makes calls up from the OpenAPI document.

A real switch answers, with ACLs, a router and connections. What changes something is called in
tests/unit/api/test_schema_writes.py, over a service in memory.
"""

from pathlib import Path
from typing import Any

import httpx
import yaml
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import example as called_with

from tests.support.api.schema_calls import Asker, Made, operations
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.paths import TOPOLOGIES
from tests.support.scenarios.acl import apply_lan, ask, example, server

stack = fresh_stack

EXAMPLES_EACH = 15
"""Calls of an operation: some half a minute for all of them."""

POSTS = {"validate_topology", "plan_topology", "plan_destroy", "trace_packet"}
"""What only asks, though it is no GET."""

WITHOUT_LIBVIRT = frozenset({"list_vms", "list_libvirt_networks", "discover_topology", "get_adoption_file"})
"""There is none here, and so these may say that it does not answer."""

NOT_ALONE = frozenset({"get_migration"})
"""What there is of several hosts alone."""


def known(http: httpx.Client, stored: Any) -> dict[str, list[Any]]:
    """Parameter -> values that are there now."""

    def names(path: str, field: str = "name") -> list[Any]:
        found = sorted({view[field] for view in http.get(path).raise_for_status().json()})
        assert found, f"nothing at {path}"
        return found

    again = http.put("/topologies/web-acl", params={"wait": 60}, json={"topology": stored}).json()
    topologies = ["web-acl", "routed"]  # the first one has most of the rest
    assert sorted(topologies) == names("/topologies")
    acls = names("/acls", "acl")
    return {
        "topologies": topologies,
        "history": [1],
        "hosts": names("/hosts"),
        "operations": [again["id"]],
        "migrations": ["8c0d419f"],  # of no migration: see NOT_ALONE
        "acls": acls,
        "acl-audits": ["web-acl/web:eth0"],
        "groups": names("/groups"),
        "networks": names("/networks"),
        "nodes": ["web", "client"],
        "routers": names("/routers"),
        "links": ["routed"],
        "a": ["rt-a"],
        "b": ["rt-b"],
        "qos": names("/qos"),
        "topology": topologies,
        "name": topologies,
        "tenant": [*names("/tenants"), "web-acl/red"],
        "network": names("/networks"),
        "bridge": names("/bridges"),
        "acl": acls,
        "router": names("/routers"),
        "direction": ["in"],
        "rule": [1],
        "port": ["web:eth0", *names("/ports")[:2], 80],
        "entity": ["acls/web", "networks/red-web"],
        "cookie": names("/flows", "cookie")[:2],
        "table": ["acl_to", "l2_lookup,100"],
        "match": [["ip_dst=10.1.0.11"], ["tcp_dst=80"]],
        "packet": ["tcp,ip_dst=10.1.0.11,tcp_dst=80", ""],
        "fields": ["table,match,packets", "words,source"],
        "format": ["json", "ndjson", "ofctl", "sse"],
        "source": ["observed", "desired", "diff", "client:eth0"],
        "sort": ["packets", "rate", "table", "none"],
        "from": ["web:eth0", "red"],
        "to": ["client:eth0", "10.1.0.11"],
        "interface": ["web:eth0", "web"],
        "protocol": ["tcp"],
        "kind": ["operation", "declared", "operation.done"],
        "by": ["rule", "tenant", "bridge"],
        "limit": [1, 3],
        "host": ["."],
    }


def test_every_answer_is_one_that_the_document_has(stack: Stack, tmp_path: Path) -> None:
    policy = yaml.safe_load(example())
    policy["qos"] = {"gold": {"max_rate": "100mbit"}}
    policy["nodes"]["other"]["interfaces"]["eth0"]["qos"] = "gold"
    policy["nodes"]["web"]["interfaces"]["eth0"]["audit"] = True
    apply_lan(stack, tmp_path / "web-acl.yaml", yaml.safe_dump(policy))
    stack.apply(TOPOLOGIES / "routed.yaml")
    with server("web", 80), stack.http() as http:
        assert ask("client", "10.1.0.11", 80) == "question"
        document = http.get("http://vswitchctl/openapi.json").json()
        stored = http.get("/topologies/web-acl").json()["document"]
        bodies = {
            "validate_topology": [{"topology": stored}],
            "plan_topology": [{"topology": stored}, {"topology": {**stored, "acls": {}}}],
            "trace_packet": [
                {"source": "client:eth0", "to": "web:eth0", "protocol": "tcp", "port": 80},
                {"source": "client:eth0", "to": "10.1.0.11"},
            ],
        }
        asker = Asker(document, http, known(http, stored), bodies, WITHOUT_LIBVIRT)
        seen = {
            operation: answers(asker, operation)
            for method, operation in operations(document)
            if method == "get" or operation in POSTS
        }
        # A test that only ever meets errors would prove little.
        silent = {name for name, statuses in seen.items() if 200 not in statuses}
        assert silent <= WITHOUT_LIBVIRT | NOT_ALONE, seen
        assert stack.in_sync("web-acl") and stack.in_sync("routed")


def answers(asker: Asker, operation: str) -> set[int]:
    """The statuses that were met."""
    seen: set[int] = set()

    # Derandomized: the same calls each time, so that what fails here fails everywhere.
    @settings(
        max_examples=EXAMPLES_EACH, derandomize=True, database=None, deadline=None,
        suppress_health_check=list(HealthCheck), phases=[Phase.explicit, Phase.generate],
    )  # fmt: skip
    @given(asker.cases(operation))
    @called_with(asker.plain(operation))
    def each(made: Made) -> None:
        answer = asker.ask(made)
        seen.add(answer.status_code)
        asker.check(made, answer)

    each()
    return seen
