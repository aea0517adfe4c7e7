"""Know the query parameters and the body fields of each route, and suggest a remedy for any other name."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, NewType, get_args, get_origin

from fastapi.dependencies.models import Dependant
from fastapi.routing import APIRoute, RouteContext
from pydantic import BaseModel

from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.topology_parsing import TOPOLOGY_REQUEST_BODY
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.similar_names import nearest

Place = tuple[str | int, ...]
"""The place of a name in a request, such as ('query', 'bridge') or ('body', 'edits', 0, 'op')."""

PLAN_ROUTES: Final = {
    f"PUT {PREFIX}/topologies/{{name}}": "/topologies:plan",
    f"DELETE {PREFIX}/topologies/{{name}}": "/topologies/{name}:plan-destroy",
    f"PUT {PREFIX}/topologies/{{topology}}/nodes/{{name}}": "/topologies/{topology}/nodes/{name}:plan",
    f"DELETE {PREFIX}/topologies/{{topology}}/nodes/{{name}}": (
        "/topologies/{topology}/nodes/{name}:plan-delete"
    ),
}
"""The route that previews each write."""

DRY_RUN: Final = re.compile(r"dry[-_]?run", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class RouteInputs:
    """The query parameters of a route, and the type of its body, which is None if it takes no body.

    `repeatable` has the parameters that take a list of values.
    """

    parameters: frozenset[str]
    repeatable: frozenset[str]
    body: Any

    def unknown_fields(self, data: object) -> Iterator[Place]:
        """Yield the unknown fields of a decoded JSON body, except those that its models refuse themselves."""
        if self.body is not None:
            yield from _ignored_fields(data, self.body, ("body",))
        elif isinstance(data, dict):
            yield from (("body", name) for name in data)

    def remedy(self, route: str, place: Place) -> str:
        """Say what to send instead of an unknown name. `route` is the method and the path of the route."""
        name = str(place[-1])
        if DRY_RUN.fullmatch(name):
            return _dry_run_remedy(route)
        request_part = place[0]
        parents = place[1:-1]
        is_parameter = request_part == "query"
        known = sorted(self.parameters if is_parameter else _fields_at(self.body, parents))
        is_top_level_field = not is_parameter and len(place) == 2
        if is_top_level_field and name in self.parameters:
            return f"send '{name}' as a query parameter"
        suggestion = nearest(name, known)
        if suggestion:
            return f"did you mean '{suggestion}'?"
        if not known:
            return "send the request without a body"
        return f"the valid {'parameters' if is_parameter else 'fields'} are {', '.join(known)}"


def read_inputs(route: RouteContext) -> RouteInputs:
    """Return what a route declares. Every route also takes `host`, which `host_proxy.py` handles."""
    types: dict[str, Any] = {"host": str}
    if not isinstance(route.original_route, APIRoute):  # This is the route of the OpenAPI document.
        return RouteInputs(frozenset(types), frozenset(), None)
    types.update(_query_parameters(route.dependant))
    repeatable = frozenset(name for name, annotation in types.items() if _is_list(annotation))
    return RouteInputs(frozenset(types), repeatable, _body_type(route))


def _query_parameters(dependant: Dependant) -> Iterator[tuple[str, Any]]:
    yield from ((parameter.alias, parameter.field_info.annotation) for parameter in dependant.query_params)
    for dependency in dependant.dependencies:
        yield from _query_parameters(dependency)


def _is_list(annotation: Any) -> bool:
    return get_origin(annotation) in (list, tuple) or any(map(_is_list, get_args(annotation)))


def _body_type(route: RouteContext) -> Any:
    if route.openapi_extra == TOPOLOGY_REQUEST_BODY:
        return TopologyDocument
    field = route.body_field
    return None if field is None else field.field_info.annotation


def _dry_run_remedy(route: str) -> str:
    if route in PLAN_ROUTES:
        return f"to see the changes without making them, send POST {PREFIX}{PLAN_ROUTES[route]}"
    return (
        "this route has no dry run. To preview a change of a topology, send its new document to "
        f"POST {PREFIX}/topologies:plan"
    )


def _is_model(annotation: Any) -> bool:
    return isinstance(annotation, type) and issubclass(annotation, BaseModel)


def _field_types(model: type[BaseModel]) -> dict[str, Any]:
    types = {field.alias or name: field.annotation for name, field in model.model_fields.items()}
    return {name: one.__supertype__ if isinstance(one, NewType) else one for name, one in types.items()}


def _ignored_fields(data: object, annotation: Any, place: Place) -> Iterator[Place]:
    """Yield the places of the fields that pydantic would drop from `data` without an error."""
    origin = get_origin(annotation)
    if origin in (tuple, list):
        if isinstance(data, list):
            for index, item in enumerate(data):
                item_type = get_args(annotation)[0]
                yield from _ignored_fields(item, item_type, (*place, index))
    elif origin in (dict, Mapping):
        if isinstance(data, dict):
            for name, value in data.items():
                value_type = get_args(annotation)[1]
                yield from _ignored_fields(value, value_type, (*place, name))
    elif origin is not None:  # The type wraps others, as a union does.
        for alternative in get_args(annotation):
            yield from _ignored_fields(data, alternative, place)
    elif _is_model(annotation) and isinstance(data, dict):
        yield from _ignored_model_fields(data, annotation, place)


def _ignored_model_fields(data: dict[str, Any], model: type[BaseModel], place: Place) -> Iterator[Place]:
    if model.model_config.get("extra") == "forbid":
        return  # Pydantic itself reports the unknown fields of such a model.
    types = _field_types(model)
    for name, value in data.items():
        if name in types:
            yield from _ignored_fields(value, types[name], (*place, name))
        else:
            yield (*place, name)


def models_in(annotation: Any) -> list[type[BaseModel]]:
    if _is_model(annotation):
        return [annotation]
    return [model for argument in get_args(annotation) for model in models_in(argument)]


def _fields_at(annotation: Any, place: Place) -> set[str]:
    """Return the fields of the object at a place in a body.

    A step of `place` that names a field descends into it, and a step that names a kind of node selects that
    model. Other steps, such as list positions and the keys of mappings, are skipped.
    """
    models = models_in(annotation)
    for step in map(str, place):
        models_of_field: list[type[BaseModel]] = []
        models_of_kind: list[type[BaseModel]] = []
        for model in models:
            types = _field_types(model)
            models_of_field += models_in(types.get(step))
            if step in get_args(types.get("kind")):
                models_of_kind.append(model)
        if models_of_field:
            models = models_of_field
        elif models_of_kind:
            models = models_of_kind
    return {name for model in models for name in _field_types(model)}
