"""What is known of each interface by itself, kept over changes of the layout while its node is the same."""

from __future__ import annotations

from vswitchctl.compiler.endpoints import End, allows_strangers, host_range, mac_number
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Interface, Namespace, Node, Topology, Vm


class KeptEnds:
    """The interfaces of the present layout, by their nodes."""

    def __init__(self) -> None:
        self._topology = ""
        self._nodes: dict[str, tuple[Node, dict[str, End]]] = {}

    def __call__(self, topology: Topology) -> dict[str, End]:
        """Every 'node:interface' of a topology, in its order."""
        known = self._nodes if self._topology == topology.name else {}
        self._topology, self._nodes = topology.name, {}
        found: dict[str, End] = {}
        for name, node in topology.nodes.items():
            one = known.get(name)
            if one is None or one[0] is not node:
                one = node, _ends(topology, name, node)
            self._nodes[name] = one
            found.update(one[1])
        return found


def _ends(topology: Topology, name: str, node: Node) -> dict[str, End]:
    if not isinstance(node, (Namespace, Vm)):
        return {}
    return {
        end: _end(topology, end, interface)
        for end, interface in ((f"{name}:{one}", interface) for one, interface in node.interfaces.items())
    }


def _end(topology: Topology, end: str, interface: Interface) -> End:
    any_mac = allows_strangers(topology, end, interface)
    return End(
        interface,
        Owner(topology.name, f"interfaces/{end}"),
        mac_number(topology.endpoint_mac(end)),
        tuple([host_range(text) for text in interface.ip]),
        any_mac,
        interface.learn_limit if any_mac else 0,
    )
