"""Show which OpenFlow port numbers a new link gets on the bridges of a user's controller."""

from vswitchctl.model.document.links import link_id
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.plan import DeclaredChange


def with_port_numbers(changes: tuple[DeclaredChange, ...], new: Stored | None) -> tuple[DeclaredChange, ...]:
    """Give each added link the numbers that the file does not state, as its context."""
    if new is None or not new.port_numbers:
        return changes
    contexts: dict[str, str] = {}
    for link in new.topology.links:
        ports = []
        for bridge, peer in link.ways:
            number = new.port_numbers.get(bridge, {}).get(peer)
            if number is not None and bridge not in link.ofports:
                ports.append(f"port {number} of {bridge}")
        contexts[link_id(link)] = ", ".join(ports)
    return tuple(
        change.model_copy(update={"context": contexts[change.entity]})
        if change.action == "add" and change.entity in contexts
        else change
        for change in changes
    )
