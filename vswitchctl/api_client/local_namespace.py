"""Find the namespace in which a user wants to run a command. The daemon never runs that command."""

from __future__ import annotations

from typing import Any, NamedTuple

from vswitchctl.api_client.client import Client
from vswitchctl.errors import NotFound, UserError
from vswitchctl.shell_words import shell_command

_KINDS = ("namespace", "tun")


class LocalNamespace(NamedTuple):
    topology: str
    addresses: dict[str, str]
    """The first IP address of each node of the topology that has one."""


def find_namespace(client: Client, name: str) -> LocalNamespace:
    """Return the namespace of this name on the local host, or raise UserError with what to use instead."""
    client.require_local()
    with client.tolerating_missing_hosts():
        nodes = client.get_json("/nodes")
    for node in client.get_json("/nodes", host="."):
        if node["name"] == name and node["kind"] in _KINDS:
            return LocalNamespace(node["topology"], _addresses(nodes, node["topology"]))
    named = [node for node in nodes if name and name in (node["name"], node["domain"])]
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
    raise UserError(f"the {named[0]['kind']} '{name}' has no namespace", "run the command on the host itself")


def _addresses(nodes: list[dict[str, Any]], topology: str) -> dict[str, str]:
    return {
        node["name"]: node["addresses"][0].partition("/")[0]
        for node in nodes
        if node["topology"] == topology and node["addresses"]
    }
