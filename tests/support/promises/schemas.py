"""Lists the objects of a JSON Schema by their paths, because users never see the names of the models."""

from collections.abc import Iterator
from typing import Any, NamedTuple

Schema = dict[str, Any]


class Found(NamedTuple):
    """An object at a path such as `nodes(vm).interfaces`. Lists and mappings add no step to the path."""

    path: str
    model: str
    schema: Schema

    @property
    def fields(self) -> list[str]:
        return list(self.schema["properties"])


def find_objects(schema: Schema, models: Schema, path: str, parents: tuple[str, ...] = ()) -> Iterator[Found]:
    """Yield each object that has fields. `parents` are the models on the way to `schema`, itself included."""
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        if name not in parents:
            yield from find_objects(models[name], models, path, (*parents, name))
        return
    for part in _parts(schema):
        yield from find_objects(part, models, path, parents)
    if "properties" not in schema:
        return
    if kind := schema["properties"].get("kind", {}).get("const"):
        path = f"{path}({kind})"
    yield Found(path, parents[-1] if parents else "", schema)
    for field, value in schema["properties"].items():
        yield from find_objects(value, models, f"{path}.{field}", parents)


def _parts(schema: Schema) -> list[Schema]:
    """Return the alternatives of a union, and the items of a list or a mapping."""
    parts = [schema.get("items"), schema.get("additionalProperties")]
    parts += schema.get("patternProperties", {}).values()
    for keyword in ("anyOf", "oneOf", "prefixItems"):
        parts += schema.get(keyword, ())
    return [part for part in parts if isinstance(part, dict)]
