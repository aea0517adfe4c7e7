"""Add tags, error statuses, security, idempotency keys and examples to the OpenAPI document."""

from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any, Final

from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.middleware.idempotency import IDEMPOTENCY_HEADER, MAX_KEY_LENGTH
from vswitchctl.api.pagination import NDJSON
from vswitchctl.api.roles import Calls
from vswitchctl.model.views.api_requests import READ_ONLY_POST_SUFFIXES
from vswitchctl.model.views.common import PROBLEM_MEDIA_TYPE
from vswitchctl.model.views.tokens import Role
lazy from vswitchctl.api.examples import EXAMPLES

TAGS: Final = {
    "map": "The network map, which shows all topologies together.",
    "topologies": "Validate, plan, apply, read and destroy topologies.",
    "history": "List the earlier generations of a topology, and roll back to an earlier generation.",
    "operations": "Follow the progress of an apply, a rollback or a destroy operation.",
    "hosts": "The hosts, with the state of Open vSwitch and of the topologies on each host.",
    "bridges": "The bridges that vswitchctl created for the topologies.",
    "ports": "The ports of the bridges that vswitchctl created.",
    "links": "Links between nodes.",
    "vpn": "The laptops and offices that connect with WireGuard.",
    "nodes": (
        "Nodes and their interfaces. You can add, replace or remove one node (a namespace or VM) at a "
        "time. The request includes the links of that node."
    ),
    "networks": "Networks of tenants, with their port groups, subnets and IP addresses.",
    "tenants": "The tenants and the objects that belong to each tenant.",
    "routers": "Routers between networks, with their routes and NAT.",
    "acls": "Read ACL rules, their hit counters and the ACL log, and change a single ACL or group.",
    "groups": "The groups of endpoints or addresses that ACL rules refer to.",
    "qos": "QoS profiles, which define rate limits.",
    "flows": "OpenFlow flows, each with the object and the line of the topology file that produced the flow.",
    "trace": "Trace the path of a packet, find the rule that allows or drops it, or send real pings.",
    "captures": "Capture the packets of a VM or namespace on any host.",
    "vms": "The VMs that libvirt manages.",
    "migrations": (
        "The history of VM migrations, including the connection tracking entries that were copied to the "
        "destination host."
    ),
    "macs": "The MAC address tables of the switches.",
    "connections": "The tracked connections of the interfaces that have ACLs.",
    "meters": "Meters (rate limits) and queues, with their counters.",
    "events": "Read recent events, or follow new events as a stream.",
    "metrics": "Metrics for Prometheus, and the busiest ports, rules, tenants and bridges.",
    "health": "The health of each part of the network, and the overall status of all hosts and topologies.",
    "doctor": "Diagnose problems that can prevent the networks of a host from working.",
    "tokens": "API tokens, which authenticate requests over TCP.",
}

ERROR_DESCRIPTIONS: Final = {
    400: "The daemon cannot carry out the request. The field `detail` gives the reason.",
    404: "The requested object does not exist.",
    409: (
        "The request conflicts with an object that belongs to another topology or that vswitchctl does not "
        "manage."
    ),
    412: "The current generation of the topology does not meet the condition in If-Match or If-None-Match.",
    413: "The request body is too large.",
    422: "The topology document has errors, or the request does not match the schema.",
    500: "The request failed because of a bug in vswitchctl.",
    502: (
        "The operation failed on a host. This status is returned only if the request has the parameter "
        "`wait`."
    ),
    503: "A switch or a database is temporarily unavailable.",
}
"""The description of each HTTP error status. The body of each error is a problem document."""

IDEMPOTENCY_KEY_PARAMETER: Final = {
    "name": IDEMPOTENCY_HEADER,
    "in": "header",
    "required": False,
    "description": (
        "A unique key that makes the request safe to retry. If you repeat a request with the same key, the "
        "daemon does not execute the request again and returns the same operation."
    ),
    "schema": {"type": "string", "minLength": 1, "maxLength": MAX_KEY_LENGTH},
}


HOST_PARAMETER: Final = {
    "name": "host",
    "in": "query",
    "required": False,
    "description": (
        "The name of the host to query. `.` means the host that receives the request. Without this "
        "parameter, lists cover all hosts."
    ),
    "schema": {"type": "string"},
}

SCHEME: Final = "bearer"

REFUSALS: Final = {
    "401": "The request came over TCP without a token, or with a token that is unknown, revoked or expired.",
    "403": (
        "The role or the tenant of the token does not permit this request. The field `detail` names the "
        "required role."
    ),
    "429": (
        "Too many requests were sent with this token or from this client. The header `Retry-After` "
        "gives the number of seconds to wait."
    ),
}


def describe(document: dict[str, Any], calls: Calls) -> None:
    """Add error replies, shared parameters, roles and examples to FastAPI's OpenAPI document."""
    # Import the OpenAPI examples on demand, because they load all data models and are rarely needed.
    responses = document["components"].setdefault("responses", {})
    for status, text in ERROR_DESCRIPTIONS.items():
        responses[_response_name(status)] = {
            "description": text,
            "content": {PROBLEM_MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}},
        }
    for path, method, operation in _operations(document):
        _add_error_replies(path, method, operation)
        _drop_json_from_stream(operation)
        if method != "get" and not path.endswith(READ_ONLY_POST_SUFFIXES):
            operation.setdefault("parameters", []).append(IDEMPOTENCY_KEY_PARAMETER)
        _add_examples(operation, EXAMPLES)
    _describe_access(document, calls)
    for name, schema in document["components"]["schemas"].items():
        example = EXAMPLES.get(_model_name(name))
        if example is not None:
            schema["examples"] = [example]


def _add_error_replies(path: str, method: str, operation: dict[str, Any]) -> None:
    # FastAPI documents the default reply as plain JSON, but errors have the media type of problem documents.
    default_content = operation["responses"]["default"]["content"]
    default_content[PROBLEM_MEDIA_TYPE] = default_content.pop("application/json")
    for status in _error_statuses(path, method, operation):
        _refer_to_error_reply(operation, status)


def _refer_to_error_reply(operation: dict[str, Any], status: int) -> None:
    """Refer to the shared description of an error status, unless the operation has its own."""
    reference = {"$ref": f"#/components/responses/{_response_name(status)}"}
    operation["responses"].setdefault(str(status), reference)


def _describe_access(document: dict[str, Any], calls: Calls) -> None:
    """Add the required role of each route to the OpenAPI document (OpenAPI 3.1 section 4.8.30).

    Also add the field `x-tenants`, which says whether tenants may use the route.
    """
    components = document.setdefault("components", {})
    components.setdefault("securitySchemes", {})[SCHEME] = {
        "type": "http",
        "scheme": "bearer",
        "description": (
            "Requests over TCP need a bearer token. On the Unix socket, the daemon checks the user ID of "
            "the caller and ignores tokens."
        ),
    }
    problem = {"content": {PROBLEM_MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}}}
    for call in calls:
        operation = document["paths"].get(call.path, {}).get(call.method.lower())
        if operation is None:
            continue
        operation["security"] = [{SCHEME: [call.role.value]}]
        operation["x-tenants"] = call.access.tenants
        # A viewer's routes only read, so `?host=` can forward them. It may name an unknown host.
        if call.role is Role.VIEWER and call.path.startswith(PREFIX):
            operation.setdefault("parameters", []).append(HOST_PARAMETER)
            _refer_to_error_reply(operation, HTTPStatus.NOT_FOUND.value)
        for status, description in REFUSALS.items():
            operation["responses"].setdefault(status, {"description": description, **problem})


def _operations(document: dict[str, Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield path, method, operation


def _response_name(status: int) -> str:
    """Return the name of a status in the shared replies, such as 'NotFound' for 404."""
    return HTTPStatus(status).phrase.title().replace(" ", "").replace("-", "")


def _error_statuses(path: str, method: str, operation: dict[str, Any]) -> Iterator[int]:
    """Yield the HTTP error statuses that an API operation can return."""
    parameters = {parameter["name"] for parameter in operation.get("parameters", ())}
    yield from (400, 422, 500, 503)
    names_an_object = "{" in path or "topology" in parameters
    if names_an_object or path.endswith(READ_ONLY_POST_SUFFIXES):
        yield 404
    if method != "get":
        yield from (409, 413)
    if "if-match" in parameters:
        yield 412
    if "wait" in parameters and method != "get":
        yield 502


def _drop_json_from_stream(operation: dict[str, Any]) -> None:
    """Remove application/json from the OpenAPI description of a route that only streams NDJSON.

    FastAPI wrongly documents these routes as returning JSON too.
    """
    content = operation["responses"].get("200", {}).get("content", {})
    line_schema = content.get(NDJSON, {}).get("schema")
    if line_schema is not None and content.get("application/json", {}).get("schema") == line_schema:
        del content["application/json"]


def _add_examples(operation: dict[str, Any], examples: Mapping[str, Any]) -> None:
    """Add examples to request bodies and responses."""
    bodies = [operation.get("requestBody", {})]
    bodies += [
        response for status, response in operation["responses"].items() if status in ("200", "201", "202")
    ]
    for body in bodies:
        for media_type, content in body.get("content", {}).items():
            example = _find_example(content.get("schema", {}), examples)
            if example is not None and media_type.endswith("json"):
                content.setdefault("example", example)


def _model_name(schema_name: str) -> str:
    """Remove the suffix "-Input" or "-Output", which FastAPI adds if a model has two schemas."""
    return schema_name.partition("-")[0]


def _find_example(schema: dict[str, Any], examples: Mapping[str, Any]) -> Any:
    """Return the example for a reference to a model or for an array of models, or else None."""
    if "$ref" in schema:
        schema_name = schema["$ref"].rpartition("/")[2]
        return examples.get(_model_name(schema_name))
    if "items" not in schema:
        return None
    item = _find_example(schema["items"], examples)
    return None if item is None else [item]
