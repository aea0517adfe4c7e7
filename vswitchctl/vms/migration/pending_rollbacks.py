"""Check whether the automatic rollback of an unconfirmed change would take a destination away."""

from collections.abc import Callable, Iterable

from vswitchctl.model.state.intent import Stored, Unconfirmed
from vswitchctl.topology.queries.current_hosts import find_destination_hosts


class PendingRollbacks:
    """The unconfirmed changes at one moment. Each earlier generation is read once, when it is needed."""

    def __init__(self, changes: Iterable[Unconfirmed], propose: Callable[[Unconfirmed], Stored]) -> None:
        """`propose` returns the topology that the rollback of a change would store, with its joined VMs."""
        # The rollback of a new topology unplugs its VMs on every host, so their host makes no difference.
        self._changes = {change.topology: change for change in changes if change.back}
        self._propose = propose
        self._restored: dict[str, Stored] = {}

    def find_fault(self, topology: str, node: str, source: str, destination: str) -> str:
        """Say why a node must not move to `destination` yet, or return ''. Raises VswitchctlError."""
        change = self._changes.get(topology)
        if change is None:
            return ""
        if topology not in self._restored:
            self._restored[topology] = self._propose(change)
        if _keeps_place(self._restored[topology], node, source, destination):
            return ""
        return f"only an unconfirmed change connects it on host {destination}: {change.describe()}"


def _keeps_place(restored: Stored, node: str, source: str, destination: str) -> bool:
    if destination not in restored.hosts:
        return False
    if node not in restored.topology.nodes:
        return True
    # If the rollback unplugs the node on its present host too, the migration makes nothing worse.
    places = find_destination_hosts(restored.topology, node)
    return destination in places or source not in places
