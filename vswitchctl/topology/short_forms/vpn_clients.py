"""Give each `wireguard` node its interface, its link, and the ACL that applies unless it names others."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from vswitchctl.model.document.placement import HOME
from vswitchctl.model.document.vpn import DEVICE
from vswitchctl.topology.editing.matching import as_list
from vswitchctl.topology.loading.empty_values import is_empty
from vswitchctl.topology.loading.marked_data import MarkedDict, mark
from vswitchctl.topology.queries.vpn import default_acl
from vswitchctl.topology.short_forms.expansion import Expansion, Origin, copy_of, is_name
from vswitchctl.topology.short_forms.host_bridges import HostBridges
from vswitchctl.topology.similar_names import list_some

INTERFACE_KEYS: Final = ("network", "ip", "subnets", "acls", "qos", "mtu")
"""The keys of the interface that may stand in the node itself."""

_EXIT_KEYS: Final = ("through_host", "outside", "routes", "connects")
"""The keys with which a router passes packets beyond its tenant's networks."""


class _User(NamedTuple):
    """A client that has the default ACL. Its network has not been validated yet."""

    network: object
    origin: Origin


def _clients(expansion: Expansion) -> list[tuple[str, MarkedDict]]:
    return [(name, node) for name, node in expansion.entries("nodes") if node.get("kind") == "wireguard"]


def expand_vpn_clients(expansion: Expansion, *, partial: bool) -> None:
    """Move the keys of each client's interface into `interfaces`, and fill in its address and its ACL.

    A fragment (`partial=True`) cannot add an ACL to its topology, so the default one must exist there.
    """
    users = defaultdict[str, list[_User]](list)
    for name, node in _clients(expansion):
        place = expansion.data["nodes"].places[name]
        interfaces = node.get("interfaces") or MarkedDict(place)
        written = (
            (interfaces.get(DEVICE) or MarkedDict(place)) if isinstance(interfaces, MarkedDict) else None
        )
        if not isinstance(written, MarkedDict):
            continue  # Validation reports the wrong type.
        interface = copy_of(written)
        expanded = copy_of(node)
        for key in INTERFACE_KEYS:
            if key not in node:
                continue
            origin = Origin(("nodes", name, key), node.places[key])
            if key in written:
                expansion.report(origin, f"interface {DEVICE} has '{key}' too", "remove one of the two")
            interface.put(key, node[key], origin.place)
            expanded = expanded.without(key)
        if is_empty(interface.get("ip")):
            interface.put("ip", "auto", place)
        tenant = node.get("tenant")
        if is_name(tenant):
            if not interface.get("acls"):
                interface.put("acls", default_acl(tenant), place)
            if not partial and default_acl(tenant) in as_list(interface["acls"]):
                users[tenant].append(_User(interface.get("network"), Origin(("nodes", name), place)))
        expanded.put("interfaces", copy_of(interfaces), node.places.get("interfaces", place))
        expanded["interfaces"].put(DEVICE, interface, interfaces.places.get(DEVICE, place))
        if not written:
            expansion.origins["nodes", name, "interfaces", DEVICE] = ("nodes", name)
        expansion.replace("nodes", name, expanded)
    for tenant, of_tenant in users.items():
        _define_acl(expansion, tenant, of_tenant)


def shorten_client(node: dict[str, Any], written_interfaces: dict[str, Any]) -> None:
    """Move the keys of a client's interface into its node, except those that the file has in `interfaces`."""
    interface = node.get("interfaces", {}).get(DEVICE, {})
    defaults = {"ip": ["auto"], "acls": [default_acl(node["tenant"])]}
    for key in INTERFACE_KEYS:
        if key in interface and key not in (written_interfaces.get(DEVICE) or ()):
            value = interface.pop(key)
            if value != defaults.get(key):
                node[key] = value
    if not interface:
        node.pop("interfaces", None)


def _define_acl(expansion: Expansion, tenant: str, users: Sequence[_User]) -> None:
    """Add the default ACL of a tenant's clients, unless the file defines it."""
    name = default_acl(tenant)
    data = expansion.data
    written = data.get("acls")
    if not isinstance(written, MarkedDict | None) or name in (written or ()):
        return
    origin = users[0].origin
    peers = list(_peers_of(expansion, tenant, [user.network for user in users]))
    _refuse_detours(expansion, name, users, [peer["network"] for peer in peers if "network" in peer])
    rules: list[dict[str, Any]] = [{"direction": "out", "action": "allow", "to": peer} for peer in peers]
    rules.append({"direction": "out", "action": "deny", "description": "A client stays in its tenant."})
    rules.append({"direction": "in", "action": "deny", "description": "A client receives only replies."})
    acls = MarkedDict(origin.place) if written is None else copy_of(written)
    acls.put(name, mark(rules, origin.place), origin.place)
    data.put("acls", acls, data.places.get("acls", origin.place))
    expansion.origins["acls", name] = origin.path


def _refuse_detours(expansion: Expansion, acl: str, users: Sequence[_User], allowed: Sequence[str]) -> None:
    """Refuse an ACL that allows a network for one client, whose addresses another would reach outside."""
    for name, router in expansion.entries("routers"):
        networks = as_list(router.get("networks"))
        user = next((user for user in users if user.network in networks), None)
        foreign = [network for network in allowed if network not in networks]
        if user is not None and foreign and any(router.get(key) for key in _EXIT_KEYS):
            message = (
                f"the ACL '{acl}' allows {list_some(foreign)} for other clients, and router '{name}' could "
                "send this client's packets for those addresses out of the tenant"
            )
            remedy = f"give the clients of one of these networks ACLs of their own, without '{acl}'"
            expansion.report(user.origin, message, remedy)


def _peers_of(expansion: Expansion, tenant: str, own: Sequence[object]) -> Iterator[dict[str, str]]:
    """Yield the peers for the inside networks of a tenant that its clients reach from their `own` ones.

    A rule matches a network by its addresses. For a router that lacks the network, these lie outside, or in
    another tenant.
    """
    routers = [router for _, router in expansion.entries("routers")]
    reached = list(own)
    for router in routers:
        networks = as_list(router.get("networks"))
        if any(network in own for network in networks):
            reached += networks
    inner = [name for router in routers for name in as_list(router.get("networks"))]
    outer = [router.get("outside") for router in routers]
    for name, network in expansion.entries("networks"):
        if network.get("tenant") != tenant or (name in outer and name not in inner):
            continue
        if network.get("adopted") not in (None, False):
            # The host has an address in this network, so name only its VMs.
            groups = network.get("portgroups")
            for group in dict.fromkeys(("default", *(groups if isinstance(groups, MarkedDict) else ()))):
                yield {"portgroup": f"{name}/{group}"}
        elif network.get("subnets") and name in reached:
            yield {"network": name}


def link_vpn_clients(expansion: Expansion, bridges: HostBridges) -> None:
    """Link each client that names no bridge to the only bridge of its hub's host."""
    clients = _clients(expansion)
    if not clients:
        return
    linked = {end for end, _ in expansion.linked_ends()}
    tenants = dict(expansion.entries("tenants"))
    for name, node in clients:
        end = f"{name}:{DEVICE}"
        if end in linked or "links/omitted" in expansion.broken:
            continue
        match tenants.get(str(node.get("tenant"))):
            case {"vpn": {"host": str(host)}}:
                hosts = [host]
            case _:
                hosts = [node["host"]] if is_name(node.get("host")) else list(bridges.hosts) or [HOME]
        candidates = [bridge for host in hosts for bridge in bridges.bridges_of(host)]
        origin = Origin(("nodes", name), expansion.data["nodes"].places[name])
        if len(candidates) == 1:
            expansion.add_link(end, candidates[0], origin)
            continue
        message = (
            f"client '{name}' needs exactly one bridge, and could use: {list_some(candidates) or 'none'}"
        )
        remedy = "give it the key 'bridge', or name the host of its tenant's hub, as in 'vpn: {host: hv1}'"
        expansion.report(origin, message, remedy)
        expansion.omit_link()
