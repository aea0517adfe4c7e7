"""Additions to FastAPI's OpenAPI document: tags, statuses, security, idempotency keys, examples."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any, Final

from vswitchctl.api.access import PREFIX
from vswitchctl.api.http.idempotency import ASKING, HEADER, LONGEST
from vswitchctl.api.lists import NDJSON
from vswitchctl.api.problems import MEDIA_TYPE
from vswitchctl.api.roles import Calls
from vswitchctl.model.access import Role

TAGS: Final = {
    "map": "All topologies as one picture.",
    "topologies": "Documents: validate, plan, apply, read, destroy.",
    "history": "Former generations of a topology, and the way back to one.",
    "operations": "An apply, roll-back or destroy under way.",
    "hosts": "Hosts, their Open vSwitch and what is on them.",
    "bridges": "Bridges that topologies made.",
    "ports": "Ports of these bridges.",
    "links": "Links between nodes.",
    "nodes": "Nodes and their interfaces. A namespace or VM can be changed by itself, with its links.",
    "networks": "Networks of tenants, with their port groups, subnets and IP addresses.",
    "tenants": "Tenants and what they have.",
    "routers": "Routers between networks, with their routes and NAT.",
    "acls": "Rules, what hit them, and their log; ACLs and groups by name.",
    "groups": "Groups that rules name.",
    "qos": "Profiles of limits.",
    "flows": "Flows, with the entity and line that each came from.",
    "trace": "What becomes of a packet, and which rule decides.",
    "vms": "Virtual machines of libvirt's.",
    "migrations": "Migrations of guests, and what went with them.",
    "macs": "MACs that switches know.",
    "connections": "Connections of interfaces with ACLs.",
    "meters": "Limits and queues, and what they counted.",
    "events": "What happens.",
    "metrics": "Metrics for Prometheus, and the busiest ports, rules, tenants and bridges.",
    "health": "Whether the parts of the network work, and the status of the whole site.",
    "doctor": "What would keep a host's networks from working.",
    "tokens": "API tokens, for calls by TCP.",
}

STATUSES: Final = {
    400: "it cannot be done as asked",
    404: "there is no such thing",
    409: "something belongs to another topology, or is not of vswitchctl",
    412: "it is at another generation than If-Match says",
    413: "the body is too large",
    422: "a document with errors, or a request of another shape",
    500: "a defect of vswitchctl",
    502: "The operation failed on a host. Only a request with `wait` gets this status.",
    503: "a switch or database does not answer now",
}
"""Each is a problem document."""

KEY: Final = {
    "name": HEADER,
    "in": "header",
    "required": False,
    "description": "the same key with the same request is done once, and answers with the same operation",
    "schema": {"type": "string", "minLength": 1, "maxLength": LONGEST},
}


HOST: Final = {
    "name": "host",
    "in": "query",
    "required": False,
    "description": "the host that answers; `.`: the one that is called. Lists are of all hosts without",
    "schema": {"type": "string"},
}

SCHEME: Final = "bearer"

REFUSALS: Final = {
    "401": "by TCP: there is no token, or it is not known, was revoked or has expired",
    "403": "the token's role or tenant does not go so far; `detail` names the role that does",
    "429": "more calls than one token or peer may make; `Retry-After` says when the next may be made",
}


def describe(document: dict[str, Any], calls: Calls) -> None:
    """Complete the document that FastAPI made of the routes."""
    from vswitchctl.api.examples import EXAMPLES  # models of everything, and the document is rarely read

    responses = document["components"].setdefault("responses", {})
    for status, text in STATUSES.items():
        responses[_name(status)] = {
            "description": text,
            "content": {MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}},
        }
    for path, method, operation in _operations(document):
        default = operation["responses"]["default"]["content"]
        default[MEDIA_TYPE] = default.pop("application/json")
        for status in _statuses(path, method, operation):
            operation["responses"].setdefault(
                str(status), {"$ref": f"#/components/responses/{_name(status)}"}
            )
        _drop_models_of_lines(operation)
        if method != "get" and not path.endswith(ASKING):
            operation.setdefault("parameters", []).append(KEY)
        _show(operation, EXAMPLES)
    _describe_access(document, calls)
    for name, schema in document["components"]["schemas"].items():
        example = EXAMPLES.get(name.partition("-")[0])
        if example is not None:
            schema["examples"] = [example]


def _describe_access(document: dict[str, Any], calls: Calls) -> None:
    """Add the security scheme, and to each operation the role that it needs.

    A scheme of type http may have the roles that an operation needs in place of scopes: OpenAPI 3.1, section
    4.8.30. `x-tenants` says whether tokens of one tenant may call.
    """
    components = document.setdefault("components", {})
    components.setdefault("securitySchemes", {})[SCHEME] = {
        "type": "http",
        "scheme": "bearer",
        "description": "By TCP. At the unix socket the caller's user id is enough; no token is looked at.",
    }
    problem = {"content": {MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}}}
    for call in calls:
        operation = document["paths"].get(call.path, {}).get(call.method.lower())
        if operation is not None:
            operation["security"] = [{SCHEME: [call.role.value]}]
            operation["x-tenants"] = call.access.tenants
            if call.role is Role.VIEWER and call.path.startswith(PREFIX):
                operation.setdefault("parameters", []).append(HOST)
                missing = {"$ref": f"#/components/responses/{_name(HTTPStatus.NOT_FOUND)}"}
                operation["responses"].setdefault(str(HTTPStatus.NOT_FOUND.value), missing)
            for status, description in REFUSALS.items():
                operation["responses"].setdefault(status, {"description": description, **problem})


def _operations(document: dict[str, Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield path, method, operation


def _name(status: int) -> str:
    return HTTPStatus(status).phrase.title().replace(" ", "").replace("-", "")


def _statuses(path: str, method: str, operation: dict[str, Any]) -> Iterator[int]:
    """The error statuses of such a call."""
    parameters = {parameter["name"] for parameter in operation.get("parameters", ())}
    yield from (400, 422, 500, 503)
    if "{" in path or "topology" in parameters or path.endswith(ASKING):
        yield 404
    if method != "get":
        yield from (409, 413)
    if "if-match" in parameters:
        yield 412
    if "wait" in parameters and method != "get":
        yield 502


def _drop_models_of_lines(operation: dict[str, Any]) -> None:
    """Drop application/json, which FastAPI adds, where its model is that of the NDJSON lines."""
    content = operation["responses"].get("200", {}).get("content", {})
    lines = content.get(NDJSON, {}).get("schema")
    if lines is not None and content.get("application/json", {}).get("schema") == lines:
        del content["application/json"]


def _show(operation: dict[str, Any], examples: Mapping[str, Any]) -> None:
    """Add examples to request bodies and responses."""
    places = [operation.get("requestBody", {})]
    places += [answer for status, answer in operation["responses"].items() if status in ("200", "201", "202")]
    for place in places:
        for media_type, content in place.get("content", {}).items():
            example = _example(content.get("schema", {}), examples)
            if example is not None and media_type.endswith("json"):
                content.setdefault("example", example)


def _example(schema: dict[str, Any], examples: Mapping[str, Any]) -> Any:
    if "$ref" in schema:
        return examples.get(schema["$ref"].rpartition("/")[2].partition("-")[0])
    item = _example(schema["items"], examples) if "items" in schema else None
    return None if item is None else [item]
