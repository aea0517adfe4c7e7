"""Find the open connections that a change denies by the address of a client before NAT."""

from functools import cached_property

from vswitchctl.changes.rewiring import Rewiring, addresses_of
from vswitchctl.features.conntrack.open_connections import OpenConnection
from vswitchctl.features.conntrack.stricter_rules import find_tightened
from vswitchctl.model.document.topology import Topology
from vswitchctl.reachability.rulings import Rulings
from vswitchctl.topology.queries.hairpin import find_tenants, tenants_of
from vswitchctl.topology.queries.nat import outer_owner
from vswitchctl.topology.queries.through_host import find_exits
from vswitchctl.topology.resolved.nat import Receiver, find_nat_entry


class HiddenDenials:
    """Judges a connection by its entry in the router that has its floating IP or its port forward."""

    def __init__(self, rewiring: Rewiring) -> None:
        self._rewiring = rewiring

    @cached_property
    def _old_rulings(self) -> Rulings:
        return Rulings(self._rewiring.old)

    @cached_property
    def _new_rulings(self) -> Rulings:
        return Rulings(self._rewiring.new)

    @cached_property
    def _tightened(self) -> set[str]:
        tightened, _ = find_tightened(self._rewiring)
        return tightened

    @cached_property
    def _exit_hosts(self) -> set[str]:
        return {str(found.transits[0].host) for found in find_exits(self._rewiring.old)}

    def cuts(self, connection: OpenConnection) -> bool:
        """Check whether the client is known, and a receiver begins to deny it."""
        if not connection.hidden_client or not self._has_stricter_receiver(connection):
            return False
        old = self._rewiring.old
        client = self._rewiring.interfaces.get(connection.hidden_client)
        if client is None:
            return False
        if find_tenants(old, client.network).isdisjoint(tenants_of(old.routers[connection.router])):
            return False
        addresses = {connection.first_leg.source} if connection.first_leg else addresses_of(client)
        for address in addresses:
            if ":" in address or _is_denied(old, self._old_rulings, connection, address):
                continue
            if _is_denied(self._rewiring.new, self._new_rulings, connection, address):
                return True
        return False

    def may_cut(self, connection: OpenConnection) -> bool:
        """Check whether NAT hides an unknown client from a receiver that may begin to deny it."""
        if connection.client or connection.hidden_client or not self._has_stricter_receiver(connection):
            return False
        source = connection.sockets.source
        return source in self._exit_hosts or outer_owner(self._rewiring.old, source) is not None

    def _has_stricter_receiver(self, connection: OpenConnection) -> bool:
        if not connection.router or "dst" not in connection.entry.translated or not self._tightened:
            return False
        new = self._rewiring.new
        for end, _ in _list_receivers(new, connection):
            if end in self._tightened and self._new_rulings.policy.filter(_acls(new, end), "in").denies_peers:
                return True
        return False


def _list_receivers(topology: Topology, connection: OpenConnection) -> tuple[Receiver, ...]:
    """Return all targets of a connection's floating IP or port forward, because each of them can deny it."""
    entrance = connection.entry.original
    entry = find_nat_entry(
        topology, entrance.destination, connection.sockets.protocol, entrance.destination_port
    )
    return entry.receivers if entry else ()


def _acls(topology: Topology, end: str) -> tuple[str, ...]:
    interface = topology.interface(end)
    return () if interface is None else interface.enforced_acls


def _is_denied(topology: Topology, rulings: Rulings, connection: OpenConnection, client: str) -> bool:
    outer_port = connection.entry.original.destination_port
    for end, port in _list_receivers(topology, connection):
        if rulings.denies_by_name(
            _acls(topology, end), client, connection.sockets.protocol, port or outer_port
        ):
            return True
    return False
