"""The keys that each mapping of a topology file may have, and hints for unknown keys."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pydantic import BaseModel

from vswitchctl.model.document.acl import Log, Peer, Rule
from vswitchctl.model.document.dhcp import ClientDhcp, Dhcp, DhcpRoute
from vswitchctl.model.document.nat import Forward
from vswitchctl.model.document.qos import RateBothWays, Storm
from vswitchctl.model.topology import (
    AllowedPair,
    Bond,
    Bridge,
    Expect,
    Group,
    Host,
    Interface,
    Lan,
    Link,
    LinuxBridge,
    Namespace,
    Network,
    Overlay,
    PortGroup,
    Qos,
    Route,
    Router,
    RouterRoute,
    Tenant,
    Topology,
    Tun,
    Uplink,
    Vm,
)
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.nearest import nearest

NODES: Final[Mapping[str, type[BaseModel]]] = {
    "bridge": Bridge,
    "linux-bridge": LinuxBridge,
    "namespace": Namespace,
    "tun": Tun,
    "vm": Vm,
    "uplink": Uplink,
    "overlay": Overlay,
    "lan": Lan,
}

_ENTRIES: Final[Mapping[str, type[BaseModel]]] = {
    "hosts": Host,
    "tenants": Tenant,
    "networks": Network,
    "links": Link,
    "qos": Qos,
    "groups": Group,
    "routers": Router,
}
"""The model of each section whose entries are all of one kind."""

_INSIDE: Final[Mapping[str, type[BaseModel]]] = {"storm": Storm, "bond": Bond}
"""The models of keys inside a node."""

_DNS_SERVERS: Final = (
    "list the upstream DNS servers under 'resolvers', because the network's DHCP service also acts as the "
    "DNS server"
)
_OF_NETWORK: Final = "move the key '{key}' out of 'dhcp' and into the network, as in '{key}: {example}'"
_RANGE: Final = _OF_NETWORK.format(key="range", example="10.1.0.100-10.1.0.199")
_NODE_HOSTS: Final = (
    "use the key 'host' (singular) for this node. The key 'hosts' is valid only for a node of kind 'lan' "
    "or 'overlay'"
)

_HINTS: Final[Mapping[tuple[type[BaseModel] | None, str], str]] = {
    **{(Dhcp, key): _DNS_SERVERS for key in ("dns", "dns_servers", "nameserver", "nameservers")},
    **{(Dhcp, key): _RANGE for key in ("range", "ranges", "pool", "start", "end")},
    (Dhcp, "reserved"): _OF_NETWORK.format(key="reserved", example="10.1.0.2-10.1.0.9"),
    (Dhcp, "mtu"): _OF_NETWORK.format(key="mtu", example="9000"),
    **{
        (model, key): "did you mean 'lease_time'?"
        for model in (Dhcp, ClientDhcp)
        for key in ("lease", "expiry", "lease_duration", "default_lease_time")
    },
    **{(ClientDhcp, key): "to send no router, write 'default_route: false'" for key in ("gateway", "router")},
    **{
        (model, key): f"move the key into 'dhcp', as in 'dhcp: {{{key}: {example}}}'"
        for model in (Network, PortGroup, Interface)
        for key, example in (("lease_time", "10m"), ("default_route", "false"))
    },
    (Dhcp, "router"): "did you mean 'gateway'?",
    (
        Network,
        "dns",
    ): (
        "to enable DNS, write 'dhcp: true' or 'dhcp: {resolvers: 192.0.2.53}', because the DHCP service is "
        "also the DNS server"
    ),
    (
        Network,
        "nat",
    ): (
        "configure NAT on a router: under 'routers', add a router with the keys 'networks', 'outside' and "
        "'nat'"
    ),
    (Group, "tenant"): "remove the key, because a group belongs to the tenant of its members",
    **{(model, "hosts"): _NODE_HOSTS for model in NODES.values() if "host" in model.model_fields},
}
"""Remedies for keys that users expect from other programs, or write in the wrong place."""


def keys_at(loc: Path) -> tuple[str, ...] | None:
    """Return the valid keys of the mapping at a pydantic error location.

    The result is None if the keys of that mapping are names that the user chooses.
    """
    model = _model_at(loc)
    return None if model is None else (*model.model_fields, *short_keys(model))


def short_keys(model: type[BaseModel]) -> tuple[str, ...]:
    """Return the keys that a file may have in addition to the model's fields. See `short_forms`."""
    if model in (Lan, Overlay):
        return "hosts", "bridge_prefix", "bridge"
    return ("bridge",) if model is Interface or model in NODES.values() else ()


def unknown_key_remedy(loc: Path, key: str) -> str:
    """Return the remedy for an unknown key of the mapping at pydantic's location."""
    hint = _HINTS.get((_model_at(loc), key))
    if hint is not None:
        return hint
    known = keys_at(loc) or ()
    near = nearest(key, known)
    return f"did you mean '{near}'?" if near else f"the valid keys are {', '.join(known)}" if known else ""


def _model_at(loc: Path) -> type[BaseModel] | None:
    model: type[BaseModel] | None = None
    match loc:
        case ():
            model = Topology
        case (str(section), _) if section in _ENTRIES:
            model = _ENTRIES[section]
        case ("networks", _, *inside):
            model = _of_network(tuple(inside))
        case ("qos", _, "max_rate" | "burst" | "max_pps"):
            model = RateBothWays
        case ("routers", _, "routes" | "forwards" as key, _):
            model = RouterRoute if key == "routes" else Forward
        case ("hosts", _, "routes", _):
            model = Route
        case ("nodes", _, *inside):
            model = _of_node(tuple(inside))
        case ("acls", _, _):
            model = Rule
        case ("acls", _, _, "from" | "to"):
            model = Peer
        case ("acls", _, _, "log"):
            model = Log
        case ("expect",):
            model = Expect
    return model


def _of_network(inside: Path) -> type[BaseModel] | None:
    """Return the model at a path inside a network."""
    match inside:
        case ("storm",) | ("portgroups", _, "storm"):
            return Storm
        case ("portgroups", _):
            return PortGroup
        case ("portgroups", _, "allowed", _):
            return AllowedPair
        case ("dhcp",) | ("portgroups", _, "dhcp"):
            return Dhcp if len(inside) == 1 else ClientDhcp
        case ("dhcp", "routes", _):
            return DhcpRoute
    return None


def _of_node(inside: Path) -> type[BaseModel] | None:
    """Return the model at a path inside a node. The path begins with the node's kind."""
    model: type[BaseModel] | None = None
    match inside:
        case (_, "interfaces", _):
            model = Interface
        case (*_, "storm" | "bond" as key):
            model = _INSIDE[key]
        case (_, "interfaces", _, "allowed", _):
            model = AllowedPair
        case (_, "interfaces", _, "dhcp"):
            model = ClientDhcp
        case (_, "routes", _):
            model = Route
        case (str(kind),):
            model = NODES.get(kind)
    return model
