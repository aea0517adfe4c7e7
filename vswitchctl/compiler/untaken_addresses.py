"""Find the interfaces whose guests have not taken their IPv6 addresses. See `features/untaken_addresses/`."""

from collections.abc import Mapping

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.inputs import HOME_HOST, UNTAKEN
from vswitchctl.compiler.layout_parts import host_view
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.placement import is_here, placement
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.host_guard import Untaken


@step(host_view, HOME_HOST, UNTAKEN, compare=True)
def untaken_interfaces(layout: Topology, home: str, reports: frozenset[Untaken]) -> Mapping[str, Interface]:
    """Return the reported interfaces by their names. A report counts only if it is from the VM's own host."""
    found = {}
    for host, topology, end in reports:
        interface = layout.interface(end) if topology == layout.name else None
        if interface is None or all(":" in address for address in interface.ip):
            continue
        node, _, _ = end.partition(":")
        if is_here(placement(layout).get(node, ""), host, home):
            found[end] = interface
    return found
