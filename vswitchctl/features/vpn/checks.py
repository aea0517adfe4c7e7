"""Validate the `wireguard` nodes and the hubs of their tenants."""

from collections.abc import Iterator
from typing import Final

from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.nodes import Bridge, VpnClient, is_managed_bridge
from vswitchctl.model.document.placement import placement
from vswitchctl.model.document.vpn import DEVICE
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.encryption import WIREGUARD_PORT
from vswitchctl.topology.queries.vpn import default_acl, vpn_clients

_FIXED_KEYS: Final = ("port_security", "allowed", "dhcp_server", "router", "trunk", "bypass", "dhcp")
"""The keys of an interface that need Ethernet, or that would let a client use other addresses."""


def check_clients(subject: Subject) -> Iterator[Issue]:
    holders = dict[str, str]()
    for name, node in vpn_clients(subject.topology).items():
        path = "nodes", name
        if node.key is None:
            command = shell_command("vswitchctl vpn add", name)
            message = f"client '{name}' has no key, so it cannot connect"
            remedy = f"remove the node, or give it a key: {command}"
            yield Issue(path, message, remedy, "warning", concerning("vpn-no-key"))
        elif holders.setdefault(node.key, name) != name:
            message = f"client '{holders[node.key]}' has the same key"
            yield Issue((*path, "key"), message, "give each device a key of its own")
        if list(node.interfaces) == [DEVICE]:
            yield from _check_interface(name, node.interfaces[DEVICE])
        else:
            message = f"a client has exactly one interface, named {DEVICE}"
            yield Issue((*path, "interfaces"), message, "write 'network: NAME' in place of 'interfaces'")


def _check_interface(name: str, interface: Interface) -> Iterator[Issue]:
    path = "nodes", name, "interfaces", DEVICE
    if not interface.ip and interface.chosen is None:
        yield Issue(path, f"client '{name}' has no address", "add 'ip: auto'")
    for key in _FIXED_KEYS:
        if getattr(interface, key) != Interface.model_fields[key].default:
            remedy = "remove it. For the machines behind a client, use 'subnets'"
            yield Issue((*path, key), f"a WireGuard client cannot have the key '{key}'", remedy)


def check_links(subject: Subject) -> Iterator[Issue]:
    """Refuse a client on a switch that enforces no ACLs, or that has no daemon to run the hub."""
    for wired in subject.wired:
        for node, peer in ((wired.a, wired.b), (wired.b, wired.a)):
            is_local = isinstance(peer, Bridge) and peer.switch is None
            if isinstance(node, VpnClient) and not (is_local and is_managed_bridge(peer)):
                message = "a WireGuard client needs a local Open vSwitch bridge without a controller"
                yield Issue(wired.path, message, "link it to such a bridge")


def check_hubs(subject: Subject) -> Iterator[Issue]:
    """Require one host for all clients of a tenant, and a port of that host for each tenant."""
    topology = subject.topology
    hosts = dict[str, str]()
    for name, tenant in topology.tenants.items():
        if tenant.vpn.port == WIREGUARD_PORT:
            message = f"UDP port {WIREGUARD_PORT} is reserved for the encrypted tunnels between hosts"
            yield Issue(("tenants", name, "vpn", "port"), message, "choose another port")
        if tenant.vpn.host in topology.hosts:
            hosts[name] = tenant.vpn.host
        elif tenant.vpn.host is not None and not subject.lacks("hosts"):
            message = f"unknown host '{tenant.vpn.host}'"
            yield Issue(("tenants", name, "vpn", "host"), message, "name one of the topology's 'hosts'")
    users = dict[tuple[str, int], str]()
    for name, node in vpn_clients(topology).items():
        place = placement(topology).get(name)
        if place is None or node.tenant not in topology.tenants:
            continue
        host = hosts.setdefault(node.tenant, place)
        port = topology.tenants[node.tenant].vpn.port
        if place != host:
            message = f"client '{name}' is on host '{place}', but the hub of its tenant is on '{host}'"
            yield Issue(("nodes", name), message, f"link it to a bridge of host '{host}'")
        elif users.setdefault((host, port), node.tenant) != node.tenant:
            message = f"the hub of tenant '{users[host, port]}' already uses UDP port {port}"
            remedy = f"give tenant '{node.tenant}' another port, as in 'vpn: {{port: {port + 10}}}'"
            yield Issue(("nodes", name), message, remedy)


def check_directions(subject: Subject) -> Iterator[Issue]:
    """Require rules for both directions, because a direction without rules allows everything."""
    acls = subject.topology.acls
    for name, node in vpn_clients(subject.topology).items():
        interface = node.interfaces.get(DEVICE)
        if interface is None or not acls.keys() >= set(interface.acls):
            continue
        ruled = {rule.direction for acl in interface.acls for rule in acls[acl]}
        for direction in sorted({"in", "out"} - ruled):
            yield Issue(
                ("nodes", name, "interfaces", DEVICE, "acls"),
                f"client '{name}' has no rule with 'direction: {direction}', so that direction is open",
                f"end its 'acls' with the default one, '{default_acl(node.tenant)}', or add a rule such as "
                f"{{direction: {direction}, action: deny}}",
            )


HOOKS = CheckHooks(layout=(check_clients, check_links, check_hubs), policy=(check_directions,))
