"""A client that openapi-python-client makes of the OpenAPI document, and a daemon that it works with."""

import asyncio
import importlib
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import httpx
import pytest
import yaml

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import example

stack = fresh_stack

GENERATOR = Path(sys.prefix, "generator/bin/python")

LINES_ONLY = [
    "GET /api/v1/trace/live within trace",
    "GET /api/v1/operations/{operation_id}/events within operations",
    "POST /api/v1/vms/{domain}/migration within vms",
    "POST /api/v1/evacuation within vms",
    "POST /api/v1/captures/{endpoint} within captures",
]
"""Streams of lines, which the generator does not know: of their answers it warns, and of nothing else."""

UNANSWERED = {"list_vms", "list_libvirt_networks"}
"""Where there is no libvirt, these may answer with a problem."""


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory of the package `made_client`, made of the document that the application serves."""
    from vswitchctl.api.app import create_app

    assert GENERATOR.exists(), "install the generator with: scripts/setup --test"
    directory = tmp_path_factory.mktemp("generated")
    document = create_app(None, None).openapi()  # type: ignore[arg-type]  # it asks neither
    (directory / "openapi.json").write_text(json.dumps(document))
    (directory / "config.json").write_text('{"post_hooks": []}')  # for people: it would format and lint
    done = subprocess.run(
        [
            *(GENERATOR, "-m", "openapi_python_client", "generate", "--meta", "none"),
            *("--path", "openapi.json", "--config", "config.json", "--output-path", "made_client"),
        ],
        cwd=directory,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    said = done.stdout + done.stderr
    assert done.returncode == 0, said
    warnings = [line for line in said.splitlines() if line.startswith(("WARNING", "ERROR", "Unable"))]
    assert warnings == [f"WARNING parsing {call}." for call in LINES_ONLY], said
    sys.path.insert(0, str(directory))
    try:
        yield directory / "made_client"
    finally:
        sys.path.remove(str(directory))
        for name in [name for name in sys.modules if name.partition(".")[0] == "made_client"]:
            del sys.modules[name]


class Generated:
    """The calls of the package by their operations' names, over a unix socket."""

    def __init__(self, package: Path, socket: Path) -> None:
        self.calls: dict[str, ModuleType] = {
            file.stem: importlib.import_module(f"made_client.api.{file.parent.name}.{file.stem}")
            for file in sorted(package.glob("api/*/*.py"))
            if file.stem != "__init__"
        }
        self.models = importlib.import_module("made_client.models")
        made = importlib.import_module("made_client").Client
        base: dict[str, Any] = {"base_url": "http://vswitchctl", "timeout": httpx.Timeout(60)}
        base["raise_on_unexpected_status"] = True
        self.client = made(**base, httpx_args={"transport": httpx.HTTPTransport(uds=str(socket))})
        self.in_loop = made(**base, httpx_args={"transport": httpx.AsyncHTTPTransport(uds=str(socket))})

    def __call__(self, operation: str, *arguments: Any, **given: Any) -> Any:
        """What the operation answers, as one of the package's models."""
        return self.calls[operation].sync(*arguments, client=self.client, **given)


def test_every_operation_has_a_method(package: Path) -> None:
    from vswitchctl.api.app import create_app

    document = create_app(None, None).openapi()  # type: ignore[arg-type]  # it asks neither
    named = {one["operationId"] for methods in document["paths"].values() for one in methods.values()}
    assert {file.stem for file in package.glob("api/*/*.py")} - {"__init__"} == named


def test_it_lists_applies_reads_flows_meets_a_problem_and_deletes(package: Path, stack: Stack) -> None:
    call = Generated(package, stack.run_dir / "api.sock")
    models = call.models
    assert call("list_topologies") == []
    document = models.TopologyDocument.from_dict({"topology": yaml.safe_load(example())})
    assert call("validate_topology", body=models.Draft.from_dict(document.to_dict())).valid
    assert len(call("plan_topology", body=document).changes) > 5

    operation = call("apply_topology", "web-acl", body=document, wait=60.0)
    assert isinstance(operation, models.OperationView)
    assert (operation.state, operation.topology, operation.errors) == (
        models.OperationState.DONE,
        "web-acl",
        [],
    )
    assert operation.impact == "/api/v1/topologies/web-acl/history/1/impact"
    assert call("get_operation", operation.id).to_dict() == {**operation.to_dict(), "impact": ""}
    assert [(view.name, view.status) for view in call("list_topologies")] == [
        ("web-acl", models.Status.IN_SYNC)
    ]
    lists = [name for name in call.calls if name.startswith("list_")]
    for name in sorted({*lists} - {"list_history", "list_topology_acls", "list_acl_users"}):
        found = call(name)
        assert isinstance(found, list) or name in UNANSWERED, (name, found)
    assert call("list_acl_users", "web-acl")
    assert {view.name for view in call("list_networks")} == set(yaml.safe_load(example())["networks"])

    flows = call("list_flows", acl="web", rule=1)
    assert flows and {(flow.entity, flow.rule) for flow in flows} == {("web-acl/acls/web", 1)}
    assert all(flow.bridge and flow.table and flow.words and flow.cookie for flow in flows)
    shown = call("get_topology", "web-acl")
    assert shown.document.to_dict()["name"] == "web-acl" and shown.view.generation == 1
    traced = call(
        "trace_packet",
        body=models.TraceRequest.from_dict(
            {"source": "client:eth0", "to": "web:eth0", "protocol": "tcp", "port": 80}
        ),
    )
    assert isinstance(traced, models.TraceView) and traced.delivered, traced

    problem = call("get_topology", "nothing")
    assert isinstance(problem, models.Problem)
    assert problem.status == 404 and "nothing" in problem.detail
    problem = call("delete_acl", "web-acl", "web", wait=60.0)
    assert isinstance(problem, models.Problem) and problem.status in (409, 422), problem

    in_loop = asyncio.run(call.calls["list_flows"].asyncio(client=call.in_loop, acl="web", rule=1))
    assert [flow.match for flow in in_loop] == [flow.match for flow in flows]

    gone = call("destroy_topology", "web-acl", wait=60.0)
    assert isinstance(gone, models.OperationView) and gone.state == models.OperationState.DONE, gone
    assert call("list_topologies") == [] and call("list_bridges") == []
