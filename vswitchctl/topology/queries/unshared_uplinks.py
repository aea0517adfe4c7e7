"""Find the uplinks whose NICs the file does not leave to the host."""

from vswitchctl.model.derived import derived
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import Uplink
from vswitchctl.model.document.placement import linked_nodes
from vswitchctl.model.document.topology import Topology


@derived("nodes", "links")
def unshared_uplinks(topology: Topology) -> tuple[tuple[str, Uplink, str], ...]:
    """Return each such uplink with its name and the name of the switch to which it is linked."""
    return tuple(
        (name, node, switch)
        for name, node in index_nodes(topology).infrastructure.items()
        if type(node) is Uplink and not node.shared_with_host and not node.through_host
        for switch in linked_nodes(topology, name)
    )
