"""Refuse to declare a joined VM by accident, with a node that was copied from the running topology."""

from collections.abc import Iterator

from vswitchctl.intent.topologies.prepared import Basis
from vswitchctl.model.document.nodes import Vm
from vswitchctl.shell_words import shell_word
from vswitchctl.topology.change_set import ChangeSet
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.joined_nics import with_joined_nics


def joined_copy_errors(change: ChangeSet, basis: Basis) -> Iterator[Issue]:
    """Yield an error for each new node that has the domain and the generated description of a joined VM."""
    declared = basis.stored.topology
    nics = basis.joined_nics.get(declared.name, ())
    changed = change.entities.get("nodes", {})
    added = {
        name: node for name, node in changed.items() if isinstance(node, Vm) and name not in declared.nodes
    }
    if not {node.domain for node in added.values()}.intersection(nic.domain for nic in nics):
        return
    running = with_joined_nics(basis.stored, nics).topology
    joined = {
        (node.domain, node.description)
        for name, node in running.nodes.items()
        if isinstance(node, Vm) and name not in declared.nodes
    }
    for name, node in added.items():
        if (node.domain, node.description) in joined:
            yield Issue(
                ("nodes", name),
                f"node '{name}' is a copy of a VM that has joined through libvirt. Declaring it would "
                "take it out of its port group",
                "remove the node and its links, or start from "
                f"'vswitchctl export {shell_word(declared.name)}'. To declare the VM on purpose, remove the "
                "node's 'description'",
            )
