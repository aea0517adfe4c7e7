"""The JSON Schema of the topology file (draft 2020-12), for editors: completion, hints, checks while typing.

It derives from the model; this adds patterns and examples for what validators check. The loader is stricter:
no schema can express checks of the whole document.
"""

from __future__ import annotations

import json
import re
import sys
from typing import Any, Final

from vswitchctl.model.document.acl import PROTOCOLS
from vswitchctl.model.document.qos import DSCP
from vswitchctl.model.kernel_limits import IFNAME_MAX
from vswitchctl.model.topology import Topology
from vswitchctl.topology.loading.model_validation import EXTENSION
from vswitchctl.topology.short_forms.schema import add_short_forms

DIALECT: Final = "https://json-schema.org/draft/2020-12/schema"

_OCTETS = r"(25[0-5]|2[0-4]\d|1?\d?\d)(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}"
_IPV6 = r"[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*"
_ADDRESS: Final = {"type": "string", "pattern": f"^({_OCTETS}|{_IPV6})$"}
_PREFIXED: Final = {
    "type": "string",
    "pattern": rf"^({_OCTETS}/(3[0-2]|[12]?\d)|{_IPV6}/(12[0-8]|1[01]\d|\d?\d))$",
}
_BIT = "[kKmMgGtT]?[bB][iI][tT][sS]?"
_PER_SECOND = r"\s*(/\s*[sS]([eE][cC])?)?\s*"
_RATE: Final = {
    "type": "string",
    "pattern": rf"^\s*\d+(\.\d+)?\s*([kKmMgGtT]|{_BIT}){_PER_SECOND}$",
    "examples": ["100mbit", "1.5gbit"],
}
_BURST: Final = {
    "type": "string",
    "pattern": rf"^\s*\d+(\.\d+)?\s*({_BIT}|[kKmMgG]?[bB][yY][tT][eE][sS]?){_PER_SECOND}$",
    "examples": ["1mbit", "64kbyte"],
}
_PACKETS: Final = {
    "anyOf": [
        {"type": "integer", "minimum": 1, "maximum": 4294967295},
        {"type": "string", "pattern": r"^\s*\d+\s*([kKmM]?[pP][pP][sS])?\s*$"},
    ],
    "examples": ["100pps", "2kpps"],
}
_DSCP: Final = {
    "anyOf": [
        {"enum": list(DSCP)},
        {"type": "integer", "minimum": 0, "maximum": 63},
        {"type": "string", "pattern": r"^\d{1,2}$"},
    ],
    "examples": ["af41", "ef", 10],
}
_MAC: Final = {
    "type": "string",
    "pattern": "^[0-9A-Fa-f][02468aceACE]((:[0-9A-Fa-f]{2}){5}|(-[0-9A-Fa-f]{2}){5}|"
    r"[0-9A-Fa-f]{2}(\.[0-9A-Fa-f]{4}){2}|[0-9A-Fa-f]{10})$",
    "examples": ["02:00:00:00:00:01"],
}
_NAME: Final = {"type": "string", "pattern": "^[A-Za-z0-9][A-Za-z0-9_.-]*$", "maxLength": 63}
_HOST: Final = {**_ADDRESS, "not": {"pattern": r"^\d+\.\d+\.\d+\.0+$|::$|:0+$"}}
"""A host address without prefix length: one with a last part of 0 needs it."""
_CIDR: Final = {"anyOf": [_HOST, _PREFIXED]}
_RANGE: Final = {
    "anyOf": [
        {"type": "string", "pattern": r"^[0-9A-Fa-f.:/]+(\s*(-|\u2013|\u2014|\.\.+|to)\s*[0-9A-Fa-f.:]+)?$"},
        {"type": "object", "minProperties": 2, "maxProperties": 2},
    ]
}
"""A range of addresses, an address or a subnet; the loader reads it more strictly."""
_PORT: Final = {
    "anyOf": [
        {"type": "integer", "minimum": 0, "maximum": 65535},
        {"type": "string", "pattern": r"^\d{1,5}(-\d{1,5})?$"},
    ]
}
_IPV4: Final = {"type": "string", "pattern": r"^\s*\d{1,3}(\.\d{1,3}){3}\s*$"}
_POOL: Final = {
    "type": "string",
    "pattern": r"^\s*\d{1,3}(\.\d{1,3}){3}\s*(/\d{1,2}|-\s*\d{1,3}(\.\d{1,3}){0,3})?\s*$",
    "examples": ["198.51.100.10", "198.51.100.16/30", "198.51.100.10-19"],
}
_ANYWHERE: Final = {"enum": ["default", "0.0.0.0", "::"]}  # noqa: S104


def _any_case(*words: str) -> dict[str, Any]:
    """Words for completion, and the same in capitals."""
    spelled = ("".join(f"[{c}{c.upper()}]" if c.isalpha() else c for c in word) for word in words)
    return {"anyOf": [{"enum": list(words)}, {"type": "string", "pattern": f"^({'|'.join(spelled)})$"}]}


_PROTOCOL: Final = {
    "anyOf": [_any_case(*PROTOCOLS), {"type": "integer", "minimum": 0, "maximum": 255}],
    "examples": ["tcp", 47],
}
_PEER: Final = {
    "anyOf": [_any_case("any"), _HOST, _PREFIXED, {"$ref": "#/$defs/Peer"}],
    "examples": [
        "any",
        "10.1.0.0/24",
        {"network": "red-web"},
        {"group": "clients"},
        {"interface": "web1:eth0"},
    ],
}


def _list_of(item: dict[str, Any], *examples: Any) -> dict[str, Any]:
    """A list, or a single item."""
    several = {"type": "array", "items": item}
    return {"anyOf": [item, several], **({"examples": list(examples)} if examples else {})}


def _ways(one: dict[str, Any], definition: str) -> dict[str, Any]:
    """One value for both directions, or one for each."""
    return {"anyOf": [one, {"$ref": f"#/$defs/{definition}"}]}


_DEVICES: Final = _list_of(
    {"type": "string", "minLength": 1, "maxLength": IFNAME_MAX}, "eth1", ["eth1", "eth2"]
)

_KEYS: Final[dict[tuple[str, str], dict[str, Any]]] = {
    ("Network", "subnets"): _list_of(_PREFIXED, ["10.1.0.0/24"], ["10.1.0.0/24", "fd00:1::/64"]),
    ("Network", "gateway"): {
        **_list_of(_ADDRESS),
        "examples": ["10.1.0.1", ["10.1.0.1", "fd00:1::1"]],
    },
    ("Network", "range"): _list_of(_RANGE, "10.1.0.100-10.1.0.199"),
    ("Network", "reserved"): _list_of(_RANGE, ["10.1.0.2-10.1.0.9", "10.1.0.50"]),
    ("Network", "dhcp"): {
        "anyOf": [{"type": "boolean"}, {"$ref": "#/$defs/Dhcp"}],
        "examples": [True, {"domain": "web.example.org"}],
    },
    ("Dhcp", "address"): _ADDRESS,
    ("Dhcp", "gateway"): _ADDRESS,
    ("Dhcp", "boot_server"): _ADDRESS,
    ("ClientDhcp", "boot_server"): _ADDRESS,
    **{
        (model, "lease_time"): {"anyOf": [{"type": "integer"}, {"type": "string"}], "examples": ["10m", 600]}
        for model in ("Dhcp", "ClientDhcp")
    },
    ("Dhcp", "ntp"): _list_of(_ADDRESS, "192.0.2.123"),
    ("Dhcp", "resolvers"): _list_of({"anyOf": [{"const": "host"}, _ADDRESS]}, "host", ["192.0.2.53"]),
    ("DhcpRoute", "to"): {"anyOf": [_ANYWHERE, _HOST, _PREFIXED], "examples": ["10.9.0.0/16"]},
    ("DhcpRoute", "via"): _ADDRESS,
    ("Interface", "ip"): {
        **_list_of({"anyOf": [_any_case("auto"), _PREFIXED]}),
        "examples": ["auto", "10.1.0.11/24", ["10.1.0.11/24", "fd00:1::11/64"]],
    },
    ("Interface", "chosen"): {"type": "array", "items": _PREFIXED},
    ("Interface", "mac"): _MAC,
    ("AllowedPair", "mac"): _MAC,
    ("AllowedPair", "ip"): {
        "anyOf": [_HOST, _PREFIXED],
        "examples": ["10.1.0.100", "10.1.0.0/28"],
    },
    ("Interface", "acls"): _list_of(_NAME, "web", ["web", "closed"]),
    ("PortGroup", "acls"): _list_of(_NAME, "web", ["web", "closed"]),
    ("Uplink", "interface"): _DEVICES,
    ("Lan", "interface"): _DEVICES,
    ("Group", "addresses"): _list_of(_CIDR, ["10.9.0.0/16", "192.0.2.7"]),
    ("Rule", "ports"): _list_of(_PORT, [80, 443, "8000-8100"]),
    ("Rule", "protocol"): _PROTOCOL,
    ("Rule", "direction"): _any_case("in", "out"),
    ("Rule", "action"): _any_case("allow", "deny", "reject"),
    ("Rule", "from"): _PEER,
    ("Rule", "to"): _PEER,
    ("Rule", "log"): {
        "anyOf": [{"type": "boolean"}, {"$ref": "#/$defs/Log"}],
        "examples": [True, {"rate": 10}],
    },
    ("Peer", "cidr"): {"anyOf": [_CIDR, {"type": "null"}]},
    ("Route", "to"): {"anyOf": [_ANYWHERE, _HOST, _PREFIXED], "examples": ["default", "10.2.0.0/24"]},
    ("Route", "via"): {**_ADDRESS, "examples": ["10.1.0.1"]},
    ("Qos", "max_rate"): _ways(_RATE, "RateBothWays"),
    ("Qos", "burst"): _ways(_BURST, "BurstBothWays"),
    ("Router", "networks"): _list_of(_NAME, ["red-web", "red-db"]),
    ("Router", "connects"): _list_of(_NAME, "blue", ["blue", "green"]),
    ("RouterRoute", "to"): {"anyOf": [_ANYWHERE, _HOST, _PREFIXED], "examples": ["default", "::/0"]},
    ("RouterRoute", "via"): {**_ADDRESS, "examples": ["192.0.2.1"]},
    ("RouterRoute", "mac"): _MAC,
    ("Router", "nat"): _POOL,
    ("Router", "floating"): {
        "type": "object",
        "propertyNames": _IPV4,
        "additionalProperties": {"type": "string", "minLength": 1},
        "examples": [{"198.51.100.11": "web1"}],
    },
    ("Forward", "port"): {**_PORT, "examples": [8080, "8000-8100"]},
    ("Forward", "protocol"): _any_case("tcp", "udp", "sctp"),
    ("Forward", "address"): _IPV4,
    ("Forward", "to"): _list_of({"type": "string", "minLength": 1}, "web1:80", ["web1", "web2"]),
    ("Qos", "min_rate"): _RATE,
    ("Qos", "max_pps"): _ways(_PACKETS, "PacketsBothWays"),
    ("Qos", "dscp"): _DSCP,
    **{("RateBothWays", way): _RATE for way in ("in", "out")},
    **{("BurstBothWays", way): _BURST for way in ("in", "out")},
    **{("PacketsBothWays", way): _PACKETS for way in ("in", "out")},
    **{("Storm", kind): _PACKETS for kind in ("broadcast", "multicast", "unknown_unicast")},
}
"""What the model's validators check, as patterns: (definition, key) -> schema."""

_EXAMPLES: Final[dict[tuple[str, str], list[Any]]] = {
    ("Link", "ends"): [["web1:eth0", "br-a"], ["br-a", "br-b"]],
    ("Expect", "reachable"): [[["web1:eth0", "web2:eth0"]]],
    ("Uplink", "trunk"): [{"red-web": 101}],
}


_LISTS: Final = (
    ("Host", "routes"), ("Namespace", "routes"), ("Tun", "routes"), ("Router", "routes"),
    ("Interface", "allowed"), ("Group", "members"), ("Dhcp", "routes"),
    ("Router", "forwards"), ("PortGroup", "allowed"),
)  # fmt: skip
"""Lists that may be written as a single item."""


def json_schema() -> dict[str, Any]:
    """The schema, as plain data."""
    schema = Topology.model_json_schema()
    definitions = schema["$defs"]
    _names_checked(schema)
    for (definition, key), checked in _KEYS.items():
        _replace(definitions[definition]["properties"], key, checked)
    for (definition, key), examples in _EXAMPLES.items():
        definitions[definition]["properties"][key]["examples"] = examples
    for definition, key in _LISTS:
        one = definitions[definition]["properties"]
        _replace(one, key, _list_of(one[key]["items"]))
    groups = definitions["Expect"]["properties"]["reachable"]
    _replace(definitions["Expect"]["properties"], "reachable", _list_of(groups["items"]))
    rules = schema["properties"]["acls"]["additionalProperties"]
    schema["properties"]["acls"]["additionalProperties"] = _list_of(rules["items"])
    for section in schema["properties"].values():
        if section.get("type") in ("object", "array"):
            section["type"] = [section["type"], "null"]  # nothing after the colon: an empty section
    links = schema["properties"]["links"]
    _replace(
        schema["properties"],
        "links",
        {"anyOf": [links["items"], {"type": "array", "items": links["items"]}, {"type": "null"}]},
    )
    add_short_forms(schema, _NAME)
    schema["patternProperties"] = {f"^{EXTENSION}": {}}
    for described in (schema, *definitions.values()):
        described["description"] = re.sub(r"\s+", " ", described["description"])
    return {"$schema": DIALECT, **schema, "title": "vswitchctl topology"}


def json_schema_text() -> str:
    """What `python -m vswitchctl.topology.schema > docs/topology.schema.json` writes."""
    return json.dumps(json_schema(), indent=2) + "\n"


def _replace(properties: dict[str, Any], key: str, checked: dict[str, Any]) -> None:
    """Replace a key's schema by a stricter one, keeping its title, description and default."""
    old = properties[key]
    kept = {name: value for name, value in old.items() if name in ("title", "description", "default")}
    optional = "default" in old and old["default"] is None
    properties[key] = {**kept, **({"anyOf": [checked, {"type": "null"}]} if optional else checked)}


def _names_checked(schema: Any) -> None:
    """Require every key of a mapping to be a name: pydantic allows others beside its pattern."""
    for value in schema.values() if isinstance(schema, dict) else schema:
        if isinstance(value, dict | list):
            _names_checked(value)
    if isinstance(schema, dict) and isinstance(schema.get("patternProperties"), dict):
        ((pattern, item),) = schema.pop("patternProperties").items()
        schema["propertyNames"] = {**schema.get("propertyNames", {}), "pattern": pattern}
        schema["additionalProperties"] = item


if __name__ == "__main__":
    sys.stdout.write(json_schema_text())
