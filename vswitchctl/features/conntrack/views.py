"""Query and flush the conntrack entries of the interfaces that vswitchctl manages.

The daemon reads connections with `dpctl/dump-conntrack`, which both datapaths support, and parses the output
strictly. It reads zone by zone only if a query selects few interfaces, because the userspace datapath scans
its whole table for each zone. The conntrack mark shows whether an ACL denied a connection, but not which rule
allowed it, so the list names the interface's ACLs instead of a rule.

To delete a connection, the daemon sends `NXT_CT_FLUSH` with its exact tuple. It never sends a partial or an
ICMPv6 tuple, because these crash the userspace datapath of Open vSwitch 3.1. Flushing a whole zone does
delete its ICMPv6 connections.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import asdict
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.path import Appctl
from vswitchctl.drivers.conntrack.dump import dump_connections
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.errors import UserError
from vswitchctl.features.conntrack.zone_users import Translates, ZoneUser, translating_routers, zone_users
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.conntrack import ENDED, Connection, Ends
from vswitchctl.model.views.connections import ConnectionQuery, ConnectionView, EndsView, FlushView
from vswitchctl.reconcile.reused_zones import bridge_by_datapath

MAX_CONNECTIONS = 20_000
"""An API reply contains at most this many connections. Each connection needs about 2 KiB of memory."""

PROTOCOLS_WITH_PORTS = frozenset({"tcp", "udp", "udplite", "sctp", "dccp"})


class ConnectionFilter:
    """Tests whether a connection has the protocol, state, port and address that a query selects.

    The constructor raises UserError if the address in the query is invalid.
    """

    def __init__(self, query: ConnectionQuery) -> None:
        self._protocol = query.protocol.lower() if query.protocol else None
        self._state = query.state.upper() if query.state else None
        self._port = query.port
        self._network = _network(query.address) if query.address else None

    def __call__(self, connection: Connection) -> bool:
        if self._protocol is not None and connection.protocol != self._protocol:
            return False
        if self._state is not None and self._state not in connection.state.split("/"):
            return False
        sides = connection.original, connection.reply
        if self._port is not None:
            if connection.protocol not in PROTOCOLS_WITH_PORTS:
                return False
            if not any(self._port in (side.source_port, side.destination_port) for side in sides):
                return False
        network = self._network
        if network is None:
            return True
        return any(
            ip_address(side.source) in network or ip_address(side.destination) in network for side in sides
        )


def _network(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text, strict=False)
    except ValueError as error:
        raise UserError(
            f"'{text}' is neither an IP address nor a subnet",
            "write an address such as 10.1.0.5, or a subnet such as 10.1.0.0/24",
        ) from error


def _ends_view(ends: Ends, protocol: str) -> EndsView:
    has_ports = protocol in PROTOCOLS_WITH_PORTS
    identifier, kind, code = ends.icmp or (None, None, None)
    return EndsView(
        source=ends.source,
        destination=ends.destination,
        source_port=ends.source_port if has_ports else None,
        destination_port=ends.destination_port if has_ports else None,
        icmp_id=identifier,
        icmp_type=kind,
        icmp_code=code,
        packets=ends.packets,
        bytes=ends.octets,
    )


def connection_view(user: ZoneUser, entry: Connection) -> ConnectionView:
    return ConnectionView(
        topology=user.stored.topology.name,
        tenant=user.tenant,
        network=user.network,
        entity=Section.INTERFACES.id(user.end),
        interface=user.end,
        direction=user.direction(entry),
        protocol=entry.protocol,
        original=_ends_view(entry.original, entry.protocol),
        reply=_ends_view(entry.reply, entry.protocol),
        state=entry.state,
        timeout=entry.timeout,
        zone=entry.zone,
        mark=entry.mark,
        labels=hex(entry.labels),
        denied=bool(entry.mark & ENDED),
        acls=user.acls,
        router=user.router,
        source=user.source,
    )


InterfaceConnection = tuple[str, ZoneUser, Connection]
"""A tracked connection and its owner, as (datapath type, interface, connection)."""


class ConnectionService:
    """Lists and flushes tracked connections for the API. The class is thread-safe.

    The constructor takes two callbacks:
    - `names` returns a lookup from numeric IDs, such as conntrack zones, to names in the topology.
    - `translates` checks whether this host is the active NAT gateway of a network.
    """

    def __init__(
        self,
        names: Callable[[], HostNames],
        openflow: OpenFlowDriver,
        appctl: Appctl,
        translates: Translates = lambda topology, network: True,
    ) -> None:
        self._names = names
        self._openflow = openflow
        self._appctl = appctl
        self._translates = translates

    @without_collecting
    def connections(self, query: ConnectionQuery) -> tuple[ConnectionView, ...]:
        """Return the matching connections, sorted by topology, interface, protocol and addresses.

        Raise NotFound for an unknown name, UserError for an invalid or too broad query, and Unreachable if
        the connections cannot be read.
        """
        matches = sorted(self._find_connections(self._names(), query), key=_sort_key)
        return tuple(connection_view(user, connection.opened) for _, user, connection in matches)

    def flush(self, query: ConnectionQuery) -> FlushView:
        """Delete the connections that match a query.

        If the query selects whole conntrack zones, flush these zones. Otherwise, delete each connection
        individually.
        """
        for name, value in asdict(query).items():
            if value == "":
                raise UserError(
                    f"the filter '{name}' is empty, so it would select every connection",
                    "give it a value, or leave it out",
                )
        if query.everything:
            raise UserError(
                "cannot flush all connections of all topologies at once",
                "select the connections with a filter, such as a topology, tenant, interface or address",
            )
        names = self._names()
        matches = list(self._find_connections(names, query))
        bridges = bridge_by_datapath(names.bridges)
        zones = sorted(zone_users(names, query)) if query.whole_zones else []
        if zones:
            for bridge in bridges.values():
                self._openflow.flush_zones(bridge, zones)
        by_datapath: dict[str, list[Connection]] = defaultdict(list)
        for datapath, _, connection in matches:
            if connection.endable and connection.zone not in zones:
                by_datapath[datapath].append(connection)
        for datapath, connections in by_datapath.items():
            self._openflow.flush_connections(bridges[datapath], connections)
        flushed_individually = sum(len(connections) for connections in by_datapath.values())
        flushed_with_zone = sum(connection.zone in zones for _, _, connection in matches)
        flushed = flushed_individually + flushed_with_zone
        remaining = len(matches) - flushed
        reason = (
            "Open vSwitch cannot flush these connections individually. Wait until the connections time "
            "out, or flush all connections of the interface at once"
        )
        return FlushView(flushed=flushed, left=remaining, reason=reason if remaining else "")

    def _find_connections(self, names: HostNames, query: ConnectionQuery) -> Iterator[InterfaceConnection]:
        """Yield the connections that match a query. Raise UserError if more than MAX_CONNECTIONS match."""
        users = zone_users(names, query)
        matches_filter = ConnectionFilter(query)
        routers = translating_routers(names, query, self._translates)
        count = 0
        for datapath, topologies in _topologies_by_datapath(names).items():
            stored_by_zone = {zone: user.stored for zone, user in users.items()}
            stored_by_zone |= {zone: router.stored for zone, router in routers.items()}
            zones = {zone for zone, stored in stored_by_zone.items() if stored.topology.name in topologies}
            for connection in dump_connections(zones, datapath, self._appctl):
                router = routers.get(connection.zone)
                user = users.get(connection.zone) if router is None else router.user(connection)
                if connection.zone in zones and user is not None and matches_filter(connection):
                    count += 1
                    if count > MAX_CONNECTIONS:
                        raise UserError(
                            f"more than {MAX_CONNECTIONS} connections match the query",
                            "select fewer connections with a filter, such as an interface, tenant or address",
                        )
                    yield datapath, user, connection


def _topologies_by_datapath(names: HostNames) -> dict[str, set[str]]:
    """Map each datapath type to the topologies that use it. Each datapath has its own conntrack table."""
    topologies: dict[str, set[str]] = defaultdict(set)
    for spec in names.bridges.values():
        if not spec.far:
            topologies[spec.datapath_type].add(spec.owner.topology)
    return dict(sorted(topologies.items()))


def _sort_key(match: InterfaceConnection) -> tuple[object, ...]:
    _, user, connection = match
    ends = connection.original
    without_counters = ends.source, ends.destination, ends.source_port, ends.destination_port, ends.icmp
    return user.stored.topology.name, user.end, connection.protocol, tuple(map(str, without_counters))
