"""Translates each pydantic validation error to a readable message and a suggested fix."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Mapping
from typing import Any, Final

from pydantic_core import ErrorDetails

from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.topology.loading.key_paths import declarations_at
from vswitchctl.topology.loading.marked_data import Path, shown
from vswitchctl.topology.loading.unknown_keys import unknown_key_remedy
from vswitchctl.topology.nearest import nearest, one_of

Words = tuple[str, str, Path]
"""A tuple of the error message, the suggested fix, and the keys to append to the error's path."""

KINDS: Final[tuple[tuple[type, str], ...]] = (
    (bool, "a boolean"),
    (str, "a string"),
    (int, "a number"),
    (float, "a number"),
    (Mapping, "a mapping"),
    (list, "a list"),
    (tuple, "a list"),
)


def kind_of(value: Any) -> str:
    if value is None:
        return "nothing"
    return next((words for kind, words in KINDS if isinstance(value, kind)), type(value).__name__)


def in_words(details: ErrorDetails) -> Words:
    """Return a readable message, a suggested fix and a path suffix for a pydantic error."""
    explain = _SPEAKERS.get(details["type"])
    return explain(details) if explain else (details["msg"][:1].lower() + details["msg"][1:], "", ())


def _extra(details: ErrorDetails) -> Words:
    *parent_path, key = details["loc"]
    return f"unknown key {shown(str(key))}", unknown_key_remedy(tuple(parent_path), str(key)), ()


def _example(loc: Path) -> str:
    """Return the key at an error location with a sample value, such as 'port: 8080'."""
    keys = declarations_at(loc).keys
    return f"{loc[-1]}: {keys[0].options.placeholder if keys else '...'}"


def _missing(details: ErrorDetails) -> Words:
    key = details["loc"][-1]
    if isinstance(key, int):
        return (
            "a link needs two endpoints, but one endpoint is missing",
            'list both endpoints, as in ends: ["web1:eth0", br-a]',
            (),
        )
    example = _example(details["loc"])
    return f"key {shown(key)} is missing", f"add the key, as in '{example}'", ()


def _not_text(details: ErrorDetails) -> Words:
    value = details["input"]
    remedy = ""
    if isinstance(value, int | float):
        remedy = f'put the value in quotes: "{value}"'
    elif isinstance(value, Mapping) and len(value) == 1 and "ends" in details["loc"]:
        key, inner = (shown(part, quoted=False) for part in next(iter(value.items())))
        remedy = f'to name an interface, write "{key}:{inner}" without a space after the colon'
    return f"expected a string, but found {kind_of(value)}", remedy, ()


def _not_name(details: ErrorDetails) -> Words:
    return (
        f"{shown(details['input'])} is not a valid name",
        "use only the letters a to z, digits, '_', '.' and '-', and start the name with a letter or a digit",
        (),
    )


def _too_long(details: ErrorDetails) -> Words:
    limit = details.get("ctx", {}).get("max_length", 0)
    value = details["input"]
    if isinstance(value, str):
        return (
            f"the value {shown(value)} is too long: it has {len(value)} characters",
            f"use at most {limit} characters",
            (),
        )
    if details["loc"][-1] == "ends":
        return (
            f"a link needs exactly two endpoints, but this link has {len(value)}",
            "write one link for each pair of endpoints",
            (),
        )
    return (
        f"key {_last_key(details)} has {len(value)} entries, but the limit is {limit}",
        f"remove at least {len(value) - limit} of the entries",
        (),
    )


def _too_short(details: ErrorDetails) -> Words:
    needed = details.get("ctx", {}).get("min_length")
    example = f", for example {_example(details['loc'])}" if details["loc"][-1] == "to" else ""
    key, count = _last_key(details), details.get("ctx", {}).get("actual_length")
    if count == 1:
        return f"key {key} has 1 entry, but the minimum is {needed}", f"add an entry{example}", ()
    return f"key {key} has {count} entries, but the minimum is {needed}", f"add an entry{example}", ()


def _last_key(details: ErrorDetails) -> str:
    """Return the quoted key whose value has the error."""
    return shown(next(step for step in reversed(details["loc"]) if isinstance(step, str)))


def _empty(details: ErrorDetails) -> Words:
    if isinstance(details["loc"][-1], int):
        return "the value is an empty string", "write 'node' or 'node:interface'", ()
    return (
        "the value is an empty string",
        f"write a value, or remove the key {shown(str(details['loc'][-1]))}",
        (),
    )


def _not_integer(details: ErrorDetails) -> Words:
    value = details["input"]
    text = shown(value) if isinstance(value, str | int | float) else kind_of(value)
    return f"expected an integer, but found {text}", _range(details["loc"]), ()


def _not_boolean(details: ErrorDetails) -> Words:
    value = details["input"]
    text = shown(value) if isinstance(value, str | int | float) else kind_of(value)
    return f"expected true or false, but found {text}", "write true or false, without quotes", ()


def _range(loc: tuple[str | int, ...]) -> str:
    ranges = (declared.describe_range() for declared in declarations_at(loc).keys)
    return next((f"use {text}" for text in ranges if text), "")


def _out_of_range(details: ErrorDetails) -> Words:
    return f"the value {details['input']} is out of range", _range(details["loc"]), ()


def _not_mapping(details: ErrorDetails) -> Words:
    loc = details["loc"]
    example = "write indented 'key: value' lines below this key, or write {key: value}"
    if loc[:1] == ("links",):
        example = 'write each link in the form {ends: ["web1:eth0", br-a]}'
    elif loc in (("hosts",), ("tenants",)):
        example = "write a list of names, as in [one, two], or a mapping from each name to its keys"
    elif loc[-1:] == ("log",):
        example = "write 'log: true', or 'log: {rate: 10}' to log at most ten lines per second"
    elif isinstance(details["input"], list):
        example = "write each entry as a name and a colon, without a leading dash, as in 'web1: {...}'"
    return f"expected a mapping, but found {kind_of(details['input'])}", example, ()


def _not_list(details: ErrorDetails) -> Words:
    value = details["input"]
    remedy = (
        f"write [{shown(value, quoted=False)}]"
        if isinstance(value, str | int)
        else "write the list as [one, two], or put each item on its own line after a dash"
    )
    return f"expected a list, but found {kind_of(value)}", remedy, ()


def _not_one_of(details: ErrorDetails) -> Words:
    allowed = tuple(
        str(details.get("ctx", {}).get("expected", "")).replace(" or ", ", ").replace("'", "").split(", ")
    )
    value = details["input"]
    if details["loc"][-1] == "trunk":
        message = (
            "on an interface, the key 'trunk' must have the value 'all'. Only the 'trunk' of an uplink "
            "or a LAN can list networks"
        )
        name = details["loc"][-2]
        return (
            message,
            f"add an interface for each VLAN, as in '{name}.101: {{network: red-db}}' for VLAN tag 101",
            (),
        )
    return (
        f"unknown {details['loc'][-1]} {shown(value)}",
        one_of(str(value), allowed, "the valid values are"),
        (),
    )


def _kind_unknown(details: ErrorDetails) -> Words:
    tag = details["input"].get("kind")
    if not isinstance(tag, str):
        return (
            f"the value of 'kind' must be a string, but found {kind_of(tag)}",
            f"the kinds are {', '.join(NODE_KINDS)}",
            ("kind",),
        )
    return f"unknown kind {shown(tag)}", one_of(tag, tuple(NODE_KINDS), "the kinds are"), ("kind",)


def _kind_missing(details: ErrorDetails) -> Words:
    node = details["input"]
    misspelt = nearest("kind", node) if isinstance(node, Mapping) else None
    if misspelt is not None:
        return f"unknown key {shown(misspelt)}", "did you mean 'kind'?", (misspelt,)
    first, *others = NODE_KINDS
    return (
        "key 'kind' is missing",
        f"add 'kind: {first}', or use one of the other kinds: {', '.join(others)}",
        (),
    )


_INSIDE_EXAMPLE: Final = "10.1.0.100"
"""Errors about address ranges contain this example of a private address.

The example would be misleading for a router's outside NAT address, so NAT_REMEDY is shown in that case.
"""

NAT_REMEDY: Final = (
    "set 'nat' to the router's address in its 'outside' network, as in 'nat: 198.51.100.10', or to a pool "
    "such as 198.51.100.10-19"
)


def _value(details: ErrorDetails) -> Words:
    value, error_text = details["input"], str(details.get("ctx", {}).get("error", details["msg"]))
    problem, _, remedy = error_text.partition("; ")
    if isinstance(value, Mapping):
        return problem, remedy, ()
    if details["loc"][0] == "routers" and details["loc"][2:] == ("nat",) and _INSIDE_EXAMPLE in error_text:
        return f"{shown(value)}: {problem}", NAT_REMEDY, ()
    if not remedy:
        problem, _, example = error_text.partition(", e.g. ")
        remedy = f"write a value such as {example.split(': ')[0]}" if example else ""
        problem = problem.split(": ")[0]
        corrected = _corrected(value, details["loc"])
        if corrected and problem.startswith(("not a subnet", "not an address or subnet")):
            problem = "the subnet address has host bits set"
        remedy = corrected or remedy
    return f"{shown(value)}: {problem}", remedy, ()


def _corrected(value: Any, loc: tuple[str | int, ...]) -> str:
    """Suggest a correction for an invalid address or subnet. Return '' if no correction is known."""
    try:
        if "subnets" in loc or loc[-1] == "to":
            return f"write {ipaddress.ip_network(value, strict=False)}"
        if "allowed" in loc or "addresses" in loc or loc[0] == "acls":
            return f"write {ipaddress.ip_network(value, strict=False)} or {ipaddress.ip_interface(value).ip}"
        if "ip" in loc:
            length = 64 if ":" in value else 24
            return f"add the prefix length of your subnet, as in {ipaddress.ip_address(value)}/{length}"
        if loc[-1] == "via" or "gateway" in loc:
            return f"write {ipaddress.ip_interface(value).ip}"
    except ValueError:
        return ""
    return ""


_SPEAKERS: Final[Mapping[str, Callable[[ErrorDetails], Words]]] = {
    "extra_forbidden": _extra,
    "missing": _missing,
    "string_type": _not_text,
    "string_pattern_mismatch": _not_name,
    "string_too_long": _too_long,
    "too_long": _too_long,
    "too_short": _too_short,
    "string_too_short": _empty,
    "bool_type": _not_boolean,
    "int_type": _not_integer,
    "int_parsing": _not_integer,
    "int_parsing_size": _not_integer,
    "int_from_float": _not_integer,
    "finite_number": _not_integer,
    "greater_than_equal": _out_of_range,
    "less_than_equal": _out_of_range,
    "dict_type": _not_mapping,
    "model_type": _not_mapping,
    "model_attributes_type": _not_mapping,
    "tuple_type": _not_list,
    "literal_error": _not_one_of,
    "union_tag_invalid": _kind_unknown,
    "union_tag_not_found": _kind_missing,
    "value_error": _value,
}
