"""Adds the shorthand syntax to the JSON Schema of topology files.

The schema is generated from the model, which does not include the shorthand syntax.
"""

from copy import deepcopy
from typing import Any, Final

from vswitchctl.model.document import patterns
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.runtime.differences import only_keys
from vswitchctl.topology.short_forms.host_bridges import MAX_PREFIX_LENGTH, SPANNING_KINDS
from vswitchctl.topology.short_forms.name_lists import ALL
from vswitchctl.topology.short_forms.vpn_clients import INTERFACE_KEYS

_NULL: Final = {"type": "null"}

_SECTIONS: Final = {
    "hosts": (
        "The hosts of the topology: a list of names, or a mapping from each name to the host's settings."
    ),
    "tenants": (
        "The tenants of the topology: a list of names, or a mapping from each name to the tenant's "
        "settings. Default: one tenant with the topology's name."
    ),
}
_TENANT: Final = (
    "The tenant that owns this object. You may omit this key if the file has only one tenant. If the tenant "
    "or its name changes, the object loses its tracked connections."
)
_NODE_BRIDGE: Final = (
    "The bridge that this node is linked to. If the node has interfaces, each interface is linked to this "
    "bridge, unless you specify another link for that interface."
)
_INTERFACE_BRIDGE: Final = (
    "The bridge that this interface is linked to. This key overrides the node's bridge."
)
_NODE_HOSTS: Final = (
    "The hosts that this node is connected to. Write 'all' or a list of host names. vswitchctl links the "
    "node to one bridge on each host. If the topology file declares no bridge for a host, vswitchctl adds "
    "a bridge named br-HOST."
)
_PREFIX: Final = (
    "vswitchctl can add a bridge for each host in the 'hosts' list. The names of these bridges start with "
    "this prefix. Default: 'br-'."
)
_THROUGH_HOST: Final = (
    "Connect the router to the outside behind the host's own address, without a NIC of its own. Write true, "
    "or the name of the exit host if the topology has several hosts. This key replaces 'outside', 'nat' and "
    "the default routes. Default: false."
)
_TRANSIT: Final = (
    "The subnets between a router with 'through_host' and its host. Default: a /30 from 198.19.0.0/16, and a "
    "/64 from fd76:7377:6974::/48."
)
_ROUTER_BRIDGE: Final = (
    "The bridge on which a router with 'through_host' meets its host. Default: the host's only bridge."
)


def add_short_forms(schema: dict[str, Any], name: dict[str, Any]) -> None:
    """Extend `schema` in place to accept the shorthand syntax. `name` is the JSON Schema for valid names."""
    definitions = schema["$defs"]
    name_list = {"type": "array", "items": name, "uniqueItems": True}
    _allow_names_as_sections(schema["properties"], name, name_list)
    _make_tenant_optional(definitions)
    _add_router_keys(definitions, name)
    _add_node_keys(definitions, name, name_list)
    interface_keys = only_keys(definitions["Interface"]["properties"], INTERFACE_KEYS)
    definitions["VpnClient"]["properties"] |= deepcopy(interface_keys)


def _allow_names_as_sections(
    sections: dict[str, Any], name: dict[str, Any], name_list: dict[str, Any]
) -> None:
    """Let `hosts` and `tenants` be one name, a list of names, or a mapping whose values may be empty."""
    for key, description in _SECTIONS.items():
        mapping = sections[key]
        title = mapping.pop("title")
        mapping["additionalProperties"] = {"anyOf": [mapping["additionalProperties"], _NULL]}
        one_name = {**name, "not": {"const": ALL}} if key == "hosts" else name
        sections[key] = _property_schema(title, description, mapping, name_list, one_name)


def _make_tenant_optional(definitions: dict[str, Any]) -> None:
    for definition in definitions.values():
        if "tenant" in definition.get("required", ()):
            definition["required"].remove("tenant")
            definition["properties"]["tenant"]["description"] = _TENANT
            if not definition["required"]:
                del definition["required"]


def _add_router_keys(definitions: dict[str, Any], name: dict[str, Any]) -> None:
    subnets = {"type": "array", "items": patterns.PREFIXED}
    definitions["Router"]["properties"] |= {
        "through_host": _property_schema("Through Host", _THROUGH_HOST, patterns.BOOLEAN, name, _NULL),
        "transit": _property_schema("Transit", _TRANSIT, subnets, patterns.PREFIXED, _NULL),
        "bridge": _property_schema("Bridge", _ROUTER_BRIDGE, name, _NULL),
    }
    definitions["RouterRoute"]["required"].remove("via")


def _add_node_keys(definitions: dict[str, Any], name: dict[str, Any], name_list: dict[str, Any]) -> None:
    definitions["Interface"]["properties"]["bridge"] = _property_schema(
        "Bridge", _INTERFACE_BRIDGE, name, _NULL
    )
    for kind, model in NODE_KINDS.items():
        keys = definitions[model.__name__]["properties"]
        keys["bridge"] = _property_schema("Bridge", _NODE_BRIDGE, name, _NULL)
        if kind in SPANNING_KINDS:
            keys["hosts"] = _property_schema("Hosts", _NODE_HOSTS, {"const": ALL}, name_list, name, _NULL)
            prefix = {**name, "maxLength": MAX_PREFIX_LENGTH}
            keys["bridge_prefix"] = _property_schema("Bridge Prefix", _PREFIX, prefix, _NULL)


def _property_schema(title: str, description: str, *forms: dict[str, Any]) -> dict[str, Any]:
    return {"title": title, "description": description, "anyOf": list(forms)}
