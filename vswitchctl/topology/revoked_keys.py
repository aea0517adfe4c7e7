"""Keep a rollback, or an edit of an old text, from giving a VPN client a removed key back."""

from collections.abc import Mapping

from vswitchctl.model.concerns import Concern
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.queries.vpn import vpn_clients


def list_keys(topology: Topology) -> dict[str, str]:
    return {name: node.key for name, node in vpn_clients(topology).items() if node.key}


def list_removed_keys(before: Topology, after: Topology) -> dict[str, str]:
    """Return the keys that only `before` has, by the names of their clients."""
    valid = set(list_keys(after).values())
    return {name: key for name, key in list_keys(before).items() if key not in valid}


def find_revoked(past: Mapping[str, str], present: Mapping[str, str]) -> dict[str, str | None]:
    """Return the clients whose past key is gone, each with the key that it gets instead.

    Both arguments map clients to keys. A client keeps its present key, unless another one had that before.
    """
    valid = set(present.values())
    taken = set(past.values())
    return {
        name: None if present.get(name) in taken else present.get(name)
        for name, key in past.items()
        if key not in valid
    }


def with_keys(topology: Topology, keys: Mapping[str, str | None]) -> Topology:
    changed = {name: topology.nodes[name].model_copy(update={"key": key}) for name, key in keys.items()}
    return topology.model_copy(update={"nodes": topology.nodes | changed})


def describe_left_out(topology: str, client: str, key: str) -> WarningView:
    command = shell_command("vswitchctl vpn add", client, topology=topology, key=key)
    return WarningView(
        code="vpn-key-left-out",
        entity=Section.NODES.id(client),
        message=f"VPN client '{client}' does not get the key {key} back, because it has been removed since",
        remedy=f"to admit that key again, run: {command}",
        concern=Concern(),
    )
