"""JSON Schemas that let text editors check values in a topology file, such as IP addresses.

vswitchctl's own validation may be stricter.
"""

from collections.abc import Mapping
from typing import Any, Final

from vswitchctl.model.document.device_names import IFNAME_MAX

_OCTETS = r"(25[0-5]|2[0-4]\d|1?\d?\d)(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}"
_IPV6 = r"[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*"
ADDRESS: Final = {"type": "string", "pattern": f"^({_OCTETS}|{_IPV6})$"}
PREFIXED: Final = {
    "type": "string",
    "pattern": rf"^({_OCTETS}/(3[0-2]|[12]?\d)|{_IPV6}/(12[0-8]|1[01]\d|\d?\d))$",
}
_BIT = "[kKmMgGtT]?[bB][iI][tT][sS]?"
_PER_SECOND = r"\s*(/\s*[sS]([eE][cC])?)?\s*"
RATE: Final = {
    "type": "string",
    "pattern": rf"^\s*\d*\.?\d+\s*([kKmMgGtT]|{_BIT}){_PER_SECOND}$",
    "examples": ["100mbit", "1.5gbit"],
}
BURST: Final = {
    "type": "string",
    "pattern": rf"^\s*\d*\.?\d+\s*({_BIT}|[kKmMgG]?[bB][yY][tT][eE][sS]?){_PER_SECOND}$",
    "examples": ["1mbit", "64kbyte"],
}
PACKETS: Final = {
    "anyOf": [
        {"type": "integer", "minimum": 1, "maximum": 4294967295},
        {"type": "string", "pattern": r"^\s*\d+\s*([kKmM]?[pP][pP][sS])?\s*$"},
    ],
    "examples": ["100pps", "2kpps"],
}
MAC: Final = {
    "type": "string",
    "pattern": "^[0-9A-Fa-f][02468aceACE]((:[0-9A-Fa-f]{2}){5}|(-[0-9A-Fa-f]{2}){5}|"
    r"[0-9A-Fa-f]{2}(\.[0-9A-Fa-f]{4}){2}|[0-9A-Fa-f]{10})$",
    "examples": ["02:00:00:00:00:01"],
}
HEXADECIMAL_DPID: Final = {"type": "string", "pattern": "^([0-9A-Fa-f]{16}|0[xX][0-9A-Fa-f]{1,16})$"}
NAME: Final = {"type": "string", "pattern": "^[A-Za-z0-9][A-Za-z0-9_.-]*$", "maxLength": 63}
_HOST: Final = {**ADDRESS, "not": {"pattern": r"^\d+\.\d+\.\d+\.0+$|::$|:0+$"}}
"""The JSON Schema of an IP address without a prefix length.

An address that ends in 0 is rejected, because the user may have meant a subnet.
"""
CIDR: Final = {"anyOf": [_HOST, PREFIXED]}
RANGE: Final = {
    "anyOf": [
        {"type": "string", "pattern": r"^[0-9A-Fa-f.:/]+(\s*(-|\u2013|\u2014|\.\.+|to)\s*[0-9A-Fa-f.:]+)?$"},
        {"type": "object", "minProperties": 2, "maxProperties": 2},
    ]
}
"""The JSON Schema of an address range, which also accepts a single address or a subnet."""
PORT: Final = {
    "anyOf": [
        {"type": "integer", "minimum": 0, "maximum": 65535},
        {"type": "string", "pattern": r"^\d{1,5}(-\d{1,5})?$"},
    ]
}
IPV4: Final = {"type": "string", "pattern": r"^\s*\d{1,3}(\.\d{1,3}){3}\s*$"}
POOL: Final = {
    "type": "string",
    "pattern": r"^\s*\d{1,3}(\.\d{1,3}){3}\s*(/\d{1,2}|-\s*\d{1,3}(\.\d{1,3}){0,3})?\s*$",
    "examples": ["198.51.100.10", "198.51.100.16/30", "198.51.100.10-19"],
}
_ANYWHERE: Final = {"enum": ["default", "0.0.0.0", "::"]}  # noqa: S104


def any_case(*words: str) -> dict[str, Any]:
    """Return a JSON Schema for case-insensitive keywords, which editors can autocomplete."""
    alternatives = "|".join(_any_case_pattern(word) for word in words)
    return {"anyOf": [{"enum": list(words)}, {"type": "string", "pattern": f"^({alternatives})$"}]}


def _any_case_pattern(word: str) -> str:
    """Return a regular expression such as '[iI][nN]' for 'in'."""
    return "".join(f"[{letter}{letter.upper()}]" if letter.isalpha() else letter for letter in word)


PEER: Final = {
    "anyOf": [any_case("any", "outside"), _HOST, PREFIXED, {"$ref": "#/$defs/Peer"}],
    "examples": [
        "any",
        "outside",
        "10.1.0.0/24",
        {"network": "red-web"},
        {"group": "clients"},
        {"interface": "web1:eth0"},
    ],
}


def either(*schemas: Mapping[str, Any]) -> dict[str, Any]:
    """Combine JSON Schemas with `anyOf`, so that a value must match at least one of them."""
    return {"anyOf": list(schemas)}


def one_or_many(item: Mapping[str, Any]) -> dict[str, Any]:
    """Return a schema that accepts a list, or a single item instead of the list."""
    return either(item, {"type": "array", "items": item})


def mapping_of(item: Mapping[str, Any]) -> dict[str, Any]:
    """Return the schema of a mapping in which each value is a list, or a single item instead of the list."""
    return {"type": "object", "additionalProperties": one_or_many(item)}


def or_model(short_form: Mapping[str, Any], model_name: str) -> dict[str, Any]:
    """Return a JSON Schema for a setting that has both a short form and a full mapping form.

    For example, an ACL rule accepts both `log: true` and `log: {rate: 10}`.
    """
    return either(short_form, {"$ref": f"#/$defs/{model_name}"})


def integer(minimum: int, maximum: int) -> dict[str, Any]:
    """Return a schema that accepts the integers in a range."""
    return {"type": "integer", "minimum": minimum, "maximum": maximum}


BOOLEAN: Final = {"type": "boolean"}
TEXT: Final = {"type": "string", "minLength": 1}
ROUTE_TARGET: Final = either(_ANYWHERE, _HOST, PREFIXED)
DEVICES: Final = {**one_or_many({**TEXT, "maxLength": IFNAME_MAX}), "examples": ["eth1", ["eth1", "eth2"]]}
