"""Find the namespace in which a user wants to run a command. The daemon never runs that command."""

from typing import Any, NamedTuple

from vswitchctl.api_client.client import Client
from vswitchctl.api_client.endpoint_lookup import match_interfaces
from vswitchctl.errors import NotFound, UserError
from vswitchctl.shell_words import shell_command

_KINDS = ("namespace", "tun")


class LocalNamespace(NamedTuple):
    topology: str
    name: str
    addresses: dict[str, str]
    """The first IP address of each node of the topology that has one."""
    resolv_conf: str
    """The text of resolv.conf(5) for the namespace, or '' if none of its networks has `dhcp`."""
    hosts: list[str]
    """The lines of hosts(5) for the nodes whose short names the DNS service does not know."""


def find_namespace(client: Client, name: str) -> LocalNamespace:
    """Return the namespace of this name on the local host, or raise UserError with what to use instead."""
    client.require_local()
    with client.tolerating_missing_hosts():
        nodes = client.get_json("/nodes")
    if all(node["name"] != name for node in nodes):
        name = next((interface.node for interface in match_interfaces(client, name)), name)
    for node in client.get_json("/nodes", host="."):
        if node["name"] == name and node["kind"] in _KINDS:
            return _describe(client, node, nodes)
    named = [node for node in nodes if node["name"] == name]
    namespaces = [node for node in named if node["kind"] in _KINDS]
    if namespaces:
        raise UserError(
            f"the namespace '{name}' is on host '{namespaces[0]['host']}'",
            "run the command there, with ssh or with 'vswitchctl lab exec'",
        )
    if not named:
        raise NotFound(f"there is no node '{name}'", "to list the nodes, run: vswitchctl show nodes")
    if named[0]["kind"] == "vm":
        console = shell_command("virsh console", named[0]["domain"])
        raise UserError(f"'{name}' is a VM", f"use ssh, or on its host: {console}")
    if named[0]["kind"] == "wireguard":
        raise UserError(f"'{name}' is a VPN client", "run the command on that machine")
    raise UserError(f"the {named[0]['kind']} '{name}' has no namespace", "run the command on the host itself")


def _describe(client: Client, node: dict[str, Any], nodes: list[dict[str, Any]]) -> LocalNamespace:
    topology = node["topology"]
    interfaces = client.get_json("/interfaces", host=".", topology=topology)
    served = [one for one in interfaces if one["node"] == node["name"] and one.get("dns_servers")]
    # A resolver believes its first server, which knows the short names of its own network.
    unserved = [other for other in nodes if not served or served[0]["network"] not in other["networks"]]
    hosts = [f"{address} {name}" for name, address in _addresses(unserved, topology).items()]
    return LocalNamespace(topology, node["name"], _addresses(nodes, topology), _resolv_conf(served), hosts)


def _resolv_conf(interfaces: list[dict[str, Any]]) -> str:
    lines = []
    domains = dict[str, None]()
    for interface in interfaces:
        lines += [f"nameserver {server}\n" for server in interface["dns_servers"]]
        domains |= dict.fromkeys(interface["dns_search"])
    if domains:
        lines.append(f"search {' '.join(domains)}\n")
    return "".join(lines)


def _addresses(nodes: list[dict[str, Any]], topology: str) -> dict[str, str]:
    return {
        node["name"]: node["addresses"][0].partition("/")[0]
        for node in nodes
        if node["topology"] == topology and node["addresses"]
    }
