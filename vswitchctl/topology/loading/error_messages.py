"""Translates each pydantic validation error to a readable message and a suggested fix."""

import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from pydantic_core import ErrorDetails

from vswitchctl.model.document.declaration import Model
from vswitchctl.model.document.invalid_value import InvalidValue, NotARange, NotASubnet
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.topology.loading.key_paths import declarations_at, written_examples
from vswitchctl.topology.loading.marked_data import Path, shown
from vswitchctl.topology.loading.unknown_keys import unknown_key_remedy
from vswitchctl.topology.similar_names import nearest, suggest_name

ErrorExplanation = tuple[str, str, Path]
"""A readable validation error, as (message, suggested fix, extra path).

The extra path makes pydantic's error location more precise. For example, ('kind',) points to a node's `kind`
key instead of the whole node.
"""

KINDS: Final[tuple[tuple[type, str], ...]] = (
    (bool, "a boolean"),
    (str, "a string"),
    (int, "a number"),
    (float, "a number"),
    (Mapping, "a mapping"),
    (list, "a list"),
    (tuple, "a list"),
)

_NUMBER_OR_ADDRESS: Final = re.compile(r"[0-9A-Fa-f:][0-9A-Fa-f.:/-]*")


def kind_of(value: Any) -> str:
    if value is None:
        return "nothing"
    return next((words for kind, words in KINDS if isinstance(value, kind)), type(value).__name__)


def explain_validation_error(details: ErrorDetails) -> ErrorExplanation:
    """Return a readable message and a suggested fix for a pydantic error.

    The third value lists any nested keys that locate the error more precisely.
    """
    if _is_list_in_braces(details):
        items = ", ".join(shown(str(item), quoted=False) for item in details["input"])
        return "braces make a mapping, but this key takes a list", f"write [{items}]", ()
    explain = _EXPLAINERS.get(details["type"])
    if explain:
        return explain(details)
    message = details["msg"]
    return message[:1].lower() + message[1:], "", ()


def _is_list_in_braces(details: ErrorDetails) -> bool:
    """Check for a value such as {22, 80}, which YAML reads as keys without values."""
    value = details["input"]
    if not isinstance(value, Mapping) or len(value) < 2 or any(item is not None for item in value.values()):
        return False
    loc = details["loc"]
    key = loc[:-1] if loc and isinstance(loc[-1], int) else loc
    return any(tuple in declared.containers and not declared.models for declared in declarations_at(key).keys)


def _explain_unknown_key(details: ErrorDetails) -> ErrorExplanation:
    *parent_path, key = details["loc"]
    return f"unknown key {shown(str(key))}", unknown_key_remedy(tuple(parent_path), str(key)), ()


def _example(loc: Path) -> str:
    """Return an example such as 'port: 8080' that shows how to write a missing or invalid key."""
    keys = declarations_at(loc).keys
    return f"{loc[-1]}: {keys[0].options.placeholder if keys else '...'}"


def _explain_missing_key(details: ErrorDetails) -> ErrorExplanation:
    key = details["loc"][-1]
    if isinstance(key, int):
        return (
            "a link needs two endpoints, but one endpoint is missing",
            'list both endpoints, as in ends: ["web1:eth0", br-a]',
            (),
        )
    example = _example(details["loc"])
    return f"key {shown(key)} is missing", f"add the key, as in '{example}'", ()


def _explain_not_string(details: ErrorDetails) -> ErrorExplanation:
    value = details["input"]
    remedy = ""
    if isinstance(value, int | float):
        remedy = f'put the value in quotes: "{value}"'
    elif isinstance(value, Mapping) and len(value) == 1 and "ends" in details["loc"]:
        # YAML has read 'web1: eth0' as a mapping with one entry.
        node, interface = next(iter(value.items()))
        end = f"{shown(node, quoted=False)}:{shown(interface, quoted=False)}"
        remedy = f'to name an interface, write "{end}" without a space after the colon'
    return f"expected a string, but found {kind_of(value)}", remedy, ()


def _explain_invalid_name(details: ErrorDetails) -> ErrorExplanation:
    return (
        f"{shown(details['input'])} is not a valid name",
        "use only the letters a to z, digits, '_', '.' and '-', and start the name with a letter or a digit",
        (),
    )


def _explain_too_long(details: ErrorDetails) -> ErrorExplanation:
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


def _explain_too_short(details: ErrorDetails) -> ErrorExplanation:
    needed = details.get("ctx", {}).get("min_length")
    example = f", for example {_example(details['loc'])}" if details["loc"][-1] == "to" else ""
    key = _last_key(details)
    count = details.get("ctx", {}).get("actual_length")
    if count == 1:
        return f"key {key} has 1 entry, but the minimum is {needed}", f"add an entry{example}", ()
    return f"key {key} has {count} entries, but the minimum is {needed}", f"add an entry{example}", ()


def _last_key(details: ErrorDetails) -> str:
    """Return the name of the key that has the invalid value, quoted for an error message."""
    return shown(next(step for step in reversed(details["loc"]) if isinstance(step, str)))


def _explain_empty_string(details: ErrorDetails) -> ErrorExplanation:
    if isinstance(details["loc"][-1], int):
        return "the value is an empty string", "write 'node' or 'node:interface'", ()
    return (
        "the value is an empty string",
        f"write a value, or remove the key {shown(str(details['loc'][-1]))}",
        (),
    )


def _explain_not_integer(details: ErrorDetails) -> ErrorExplanation:
    value = details["input"]
    text = shown(value) if isinstance(value, str | int | float) else kind_of(value)
    return f"expected an integer, but found {text}", _suggest_range(details["loc"]), ()


def _explain_not_boolean(details: ErrorDetails) -> ErrorExplanation:
    value = details["input"]
    text = shown(value) if isinstance(value, str | int | float) else kind_of(value)
    return f"expected true or false, but found {text}", "write true or false, without quotes", ()


def _suggest_range(loc: tuple[str | int, ...]) -> str:
    ranges = (declared.describe_range() for declared in declarations_at(loc).keys)
    return next((f"use {text}" for text in ranges if text), "")


def _explain_out_of_range(details: ErrorDetails) -> ErrorExplanation:
    return f"the value {details['input']} is out of range", _suggest_range(details["loc"]), ()


def _leading_keys(model: Model) -> list[str]:
    """Return the keys that a mapping needs, or else its first few keys."""
    required = [name for name, field in model.model_fields.items() if field.is_required()]
    return required or [name for name in model.model_fields if name != "description"][:3]


def _explain_not_mapping(details: ErrorDetails) -> ErrorExplanation:
    loc = details["loc"]
    example = "write indented 'key: value' lines below this key, or write {key: value}"
    declared = next(iter(declarations_at(loc).keys), None)
    if declared and declared.options.examples:
        example = f"write it like {written_examples(declared)}"
    elif loc[:1] == ("links",):
        example = 'write each link in the form {ends: ["web1:eth0", br-a]}'
    elif loc in (("hosts",), ("tenants",)):
        example = "write a list of names, as in [one, two], or a mapping from each name to its keys"
    elif (
        isinstance(details["input"], list) and details["type"] == "dict_type" and declared and declared.models
    ):
        example = "write each entry as a name and a colon, without a leading dash, as in 'web1: {...}'"
    elif len(models := declarations_at(loc).models) == 1:
        example += f", with keys such as {', '.join(_leading_keys(models[0]))}"
    return f"expected a mapping, but found {kind_of(details['input'])}", example, ()


def _explain_not_list(details: ErrorDetails) -> ErrorExplanation:
    value = details["input"]
    remedy = (
        f"write [{shown(value, quoted=False)}]"
        if isinstance(value, str | int)
        else "write the list as [one, two], or put each item on its own line after a dash"
    )
    return f"expected a list, but found {kind_of(value)}", remedy, ()


def _explain_invalid_choice(details: ErrorDetails) -> ErrorExplanation:
    expected = str(details.get("ctx", {}).get("expected", ""))  # For example: 'a', 'b' or 'c'
    allowed = tuple(expected.replace(" or ", ", ").replace("'", "").split(", "))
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
    last_step = details["loc"][-1]
    noun = "value" if isinstance(last_step, int) else last_step  # An item of a list has only an index.
    return (
        f"unknown {noun} {shown(value)}",
        suggest_name(str(value), allowed, "the valid values are"),
        (),
    )


def _explain_unknown_kind(details: ErrorDetails) -> ErrorExplanation:
    tag = details["input"].get("kind")
    all_kinds = f"the kinds are {', '.join(NODE_KINDS)}"
    if not isinstance(tag, str):
        return f"the value of 'kind' must be a string, but found {kind_of(tag)}", all_kinds, ("kind",)
    if tag == "host":
        remedy = "write 'namespace' for a host as in Mininet, or 'host-port' to connect this computer itself"
        return f"unknown kind {shown(tag)}", remedy, ("kind",)
    similar = nearest(tag, NODE_KINDS)
    return f"unknown kind {shown(tag)}", f"did you mean '{similar}'?" if similar else all_kinds, ("kind",)


def _explain_missing_kind(details: ErrorDetails) -> ErrorExplanation:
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


NAT_REMEDY: Final = (
    "set 'nat' to the router's address in its 'outside' network, as in 'nat: 198.51.100.10', or to a pool "
    "such as 198.51.100.10-19"
)


def _validator_error(details: ErrorDetails) -> InvalidValue:
    error = details.get("ctx", {}).get("error", details["msg"])
    return error if isinstance(error, InvalidValue) else InvalidValue(str(error))


def _explain_value_error(details: ErrorDetails) -> ErrorExplanation:
    value = details["input"]
    loc = details["loc"]
    error = _validator_error(details)
    problem = error.problem
    remedy = error.remedy
    if isinstance(value, Mapping):
        return problem if remedy else str(error), remedy, ()
    if isinstance(error, NotARange) and loc[0] == "routers" and loc[2:] == ("nat",):
        remedy = NAT_REMEDY  # The usual example is a private range, which would mislead here.
    remedy = _suggest_list(value, loc) or remedy or _suggest_address(value, loc)
    if remedy and isinstance(error, NotASubnet):
        problem = "the subnet address has host bits set"
    if error.example and not remedy:
        remedy = f"write a value such as {error.example}"
    return f"{shown(value)}: {problem}", remedy, ()


def describe_expected(details: ErrorDetails) -> str:
    """Say what a key expects without quoting its value, or return '' if that is unknown."""
    if details["type"] == "value_error":
        return _validator_error(details).problem
    return "expected a list" if details["type"] == "tuple_type" else ""


def _suggest_list(value: Any, loc: Path) -> str:
    """Show the list for several numbers or addresses in one string, if the key takes a list."""
    if not isinstance(value, str) or not isinstance(loc[-1], int):
        return ""
    items = value.replace(",", " ").split()
    if len(items) < 2 or not all(map(_NUMBER_OR_ADDRESS.fullmatch, items)):
        return ""
    return f"write several values as a list: [{shown(', '.join(items), quoted=False)}]"


def _suggest_address(value: Any, loc: tuple[str | int, ...]) -> str:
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


_EXPLAINERS: Final[Mapping[str, Callable[[ErrorDetails], ErrorExplanation]]] = {
    "extra_forbidden": _explain_unknown_key,
    "missing": _explain_missing_key,
    "string_type": _explain_not_string,
    "string_pattern_mismatch": _explain_invalid_name,
    "string_too_long": _explain_too_long,
    "too_long": _explain_too_long,
    "too_short": _explain_too_short,
    "string_too_short": _explain_empty_string,
    "bool_type": _explain_not_boolean,
    "int_type": _explain_not_integer,
    "int_parsing": _explain_not_integer,
    "int_parsing_size": _explain_not_integer,
    "int_from_float": _explain_not_integer,
    "finite_number": _explain_not_integer,
    "greater_than_equal": _explain_out_of_range,
    "less_than_equal": _explain_out_of_range,
    "dict_type": _explain_not_mapping,
    "model_type": _explain_not_mapping,
    "model_attributes_type": _explain_not_mapping,
    "tuple_type": _explain_not_list,
    "literal_error": _explain_invalid_choice,
    "union_tag_invalid": _explain_unknown_kind,
    "union_tag_not_found": _explain_missing_kind,
    "value_error": _explain_value_error,
}
