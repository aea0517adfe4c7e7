"""Resolve the ends of links and the interfaces of VMs and namespaces."""

from collections.abc import Iterator
from dataclasses import dataclass

from vswitchctl.model.document.interfaces import Interface, JoinedInterface
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import Namespace, Node, Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import split_end


@dataclass(frozen=True, slots=True, eq=False)
class End:
    """The object behind a name such as 'web1:eth0' or 'br-a'. `node` is None if the topology lacks it.

    `device` is the name of the interface, which for a VM begins with the MAC address of its NIC. It is empty
    if the name has only a node.
    """

    topology: Topology
    name: str
    node_name: str
    device: str
    node: Node | None

    @property
    def path(self) -> tuple[str, str, str, str]:
        """Return the place of the interface in the topology file."""
        return "nodes", self.node_name, "interfaces", self.device

    @property
    def is_vm(self) -> bool:
        return type(self.node) is Vm


@dataclass(frozen=True, slots=True, eq=False)
class Endpoint(End):
    """An interface of a VM or a namespace.

    `interface` has the addresses, ACLs, limits and port security that apply, whether they come from the file,
    from a port group or from libvirt.
    """

    node: Namespace | Vm
    interface: Interface

    @property
    def mac(self) -> str:
        return self.topology.endpoint_mac(self.name)

    @property
    def domain(self) -> str:
        """Return the name by which NETWORK/DOMAIN refers to the endpoint's VM, or '' if there is none."""
        if isinstance(self.interface, JoinedInterface):
            return self.interface.held_name
        return self.node.domain if isinstance(self.node, Vm) else ""

    @property
    def portgroup(self) -> str:
        """Return the port group that gives a joined NIC its settings, or '' if the file declares the NIC."""
        return self.interface.portgroup if isinstance(self.interface, JoinedInterface) else ""


def resolve_end(topology: Topology, name: str) -> End:
    node_name, device = split_end(name)
    return End(topology, name, node_name, device, topology.nodes.get(node_name))


def resolve_endpoint(topology: Topology, name: str) -> Endpoint | None:
    """Return the interface 'node:interface', or None if the topology has none of that name."""
    node_name, device = split_end(name)
    node = topology.nodes.get(node_name)
    if not isinstance(node, (Namespace, Vm)) or device not in node.interfaces:
        return None
    return Endpoint(topology, name, node_name, device, node, node.interfaces[device])


def endpoint_at(topology: Topology, name: str) -> Endpoint:
    """Return an interface that is known to exist. Raises KeyError."""
    endpoint = resolve_endpoint(topology, name)
    if endpoint is None:
        raise KeyError(name)
    return endpoint


def endpoints_of(topology: Topology, node_name: str) -> Iterator[Endpoint]:
    """Yield the interfaces of a node. Only a VM or a namespace has any."""
    node = topology.nodes.get(node_name)
    if isinstance(node, (Namespace, Vm)):
        for device, interface in node.interfaces.items():
            yield Endpoint(topology, f"{node_name}:{device}", node_name, device, node, interface)


def list_endpoints(topology: Topology) -> Iterator[Endpoint]:
    """Yield all interfaces, in the order of the file."""
    for node_name in topology.nodes:
        yield from endpoints_of(topology, node_name)


def endpoints_in(topology: Topology, network: str) -> Iterator[Endpoint]:
    """Yield the interfaces of one network, without visiting the others."""
    for node_name, device, node in index_nodes(topology).members.get(network, ()):
        yield Endpoint(topology, f"{node_name}:{device}", node_name, device, node, node.interfaces[device])
