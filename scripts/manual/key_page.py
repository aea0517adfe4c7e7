"""Generate the reference of the topology file's keys from its JSON Schema."""

import json
from collections.abc import Iterator
from typing import Any

from markup import escape, page, table

from vswitchctl.topology.schema import json_schema

Schema = dict[str, Any]

INTRODUCTION = """\
This page lists every key of a topology file. [The topology file](topology.md) explains the syntax of
the file, its short forms, and the rules that concern several keys.

This page shows the position of a key as a dotted path, such as `nodes.NAME`. In a dotted path, `NAME` means
a name that you choose, and `[]` means an item of a YAML list."""

TITLES = {
    "AllowedPair": "Allowed address",
    "BurstBothWays": "Burst size for each direction",
    "ClientDhcp": "DHCP options of an endpoint",
    "Dhcp": "DHCP service",
    "DhcpRoute": "DHCP route",
    "Expect": "Expected reachability",
    "Assertion": "Assertion",
    "Selector": "Senders or receivers of an assertion",
    "Service": "Exception of an assertion",
    "Forward": "Port forward",
    "Log": "Log of a rule",
    "PacketsBothWays": "Packet rate for each direction",
    "Peer": "Peer of a rule",
    "PortGroup": "Port group",
    "Qos": "QoS profile",
    "RateBothWays": "Rate for each direction",
    "RouterRoute": "Route of a router",
    "Rule": "ACL rule",
    "Sflow": "sFlow",
    "Storm": "Storm control",
}
"""The headings of the definitions whose names in the schema would not be understood."""


def key_page() -> str:
    schema = json_schema()
    definitions = schema["$defs"]
    paths: dict[str, list[str]] = {}
    for name, path in _references(schema, definitions, ""):
        paths.setdefault(name, []).append(path)
    paragraphs = [INTRODUCTION, "## Top level", _key_table(schema)]
    for name, its_paths in paths.items():
        paragraphs += [
            f"## {_title(name, definitions[name])}",
            escape(definitions[name]["description"]),
            _describe_places(list(dict.fromkeys(its_paths))),
            _key_table(definitions[name]),
        ]
    return page("Keys of the topology file", "the descriptions in vswitchctl/model/", paragraphs)


def _describe_places(paths: list[str]) -> str:
    """Return the text that says where in the file the keys of a definition belong."""
    if len(paths) == 1:
        return f"Write the following keys under `{paths[0]}`."
    items = "\n".join(f"- `{path}`" for path in paths)
    return f"You can write the keys of this section in any of these places:\n\n{items}"


def _title(name: str, definition: Schema) -> str:
    kind = definition["properties"].get("kind", {}).get("const")
    return f"Node of kind {kind}" if kind else TITLES.get(name, name)


def _references(schema: Schema, definitions: Schema, path: str) -> Iterator[tuple[str, str]]:
    """Yield each definition that a schema uses, with the path in the file at which it is used."""
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        yield name, path
        yield from _references(definitions[name], definitions, path)
    for key, value in schema.get("properties", {}).items():
        yield from _references(value, definitions, f"{path}.{key}".lstrip("."))
    if isinstance(schema.get("additionalProperties"), dict):
        yield from _references(schema["additionalProperties"], definitions, f"{path}.NAME")
    if "items" in schema:
        yield from _references(schema["items"], definitions, f"{path}[]")
    alternatives = _alternatives(schema)
    list_items = [alternative.get("items") for alternative in alternatives]
    for alternative in alternatives:
        # A list with a single item may be written as that item. The path of the list covers this form.
        if alternative not in list_items:
            yield from _references(alternative, definitions, path)


def _alternatives(schema: Schema) -> list[Schema]:
    return [*schema.get("anyOf", ()), *schema.get("oneOf", ())]


def _key_table(definition: Schema) -> str:
    rows = [
        (f"`{key}`", _describe(value, is_required=key in definition.get("required", ())))
        for key, value in definition["properties"].items()
    ]
    return table(("key", "description"), rows)


def _describe(schema: Schema, *, is_required: bool) -> str:
    """Return the description of a key. Add the default and an example if the description lacks them."""
    if "const" in schema:
        return f"Required. Write `{schema['const']}`."
    description = schema["description"]
    sentences = ["Required."] if is_required else []
    sentences.append(escape(description))
    default = schema.get("default")
    if "Default:" not in description and default not in (None, "", []) and not isinstance(default, dict):
        sentences.append(f"Default: `{_as_yaml(default)}`.")
    examples = [
        example for source in (schema, *_alternatives(schema)) for example in source.get("examples", ())
    ]
    if "such as" not in description and examples:
        sentences.append(f"Example: `{_as_yaml(examples[0])}`.")
    return " ".join(sentences)


def _as_yaml(value: Any) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_as_yaml, value))}]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {_as_yaml(item)}" for key, item in value.items()) + "}"
    # YAML may read an unquoted text with a colon as a number or a mapping, and one with a star as an alias.
    return value if isinstance(value, str) and not {":", "*"} & set(value) else json.dumps(value)
