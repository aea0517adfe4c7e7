"""End the open connections that the ACLs or NAT rules no longer allow.

The switch checks a connection again only when the client sends a packet. A UDP client may never do so, so
this module blocks forbidden UDP connections directly.

For NAT, see `features/nat/outdated_connections.py`.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache, partial

from vswitchctl.drivers.conntrack.dump import dump_connections
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.features.nat.outdated_connections import changed_translations
from vswitchctl.logs import about
from vswitchctl.memo import Latest
from vswitchctl.model.state.conntrack import ENDED, FROM_PORT, IP_PROTOCOL_NUMBERS, Connection
from vswitchctl.model.state.intent import Intent, Stored, nodes_at, zone_parts
from vswitchctl.model.state.members import Member
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.reused_zones import bridge_by_datapath
from vswitchctl.topology.queries.acl_verdicts import Acls, Rulings, parse_ip_address
from vswitchctl.topology.queries.number_holders import HostZones
from vswitchctl.topology.queries.traffic_classes import Traffic
from vswitchctl.topology.queries.vm_references import parse_reference, peer_ends, peer_members
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)


ZonesByAcls = Mapping[Acls, Mapping[int, str]]
"""Interfaces grouped by their list of ACLs, as {ACL names: {conntrack zone: interface name}}."""


def zones_by_acls(stored: Stored, host: str) -> ZonesByAcls:
    """Return the conntrack zones and names of a host's interfaces, grouped by their list of ACLs."""
    zones = defaultdict[Acls, dict[int, str]](dict)
    for zone, (holder, *rivals) in HostZones({stored.topology.name: stored}, host).present.items():
        interface = stored.topology.interface(holder.interface)
        if interface is not None and interface.enforced_acls and not rivals:
            zones[interface.acls][zone] = holder.interface
    return zones


def find_tightened_zones(before: Topology | None, now: Topology, zones: ZonesByAcls) -> dict[int, str]:
    """Return the interfaces whose ACLs may have become stricter, keyed by conntrack zone.

    `before` is the previous topology, or None if the previous topology is unknown.
    """
    same_peers = before is not None and _peer_sections(before) == _peer_sections(now)
    changed = {
        name
        for name, rules in now.acls.items()
        if before is None
        or before.acls.get(name) != rules
        or (not same_peers and any(rule.peer.named.keys() - {"cidr"} for rule in rules))
    }
    affected = dict[int, str]()
    for acls, ends in zones.items():
        if before is None or not changed.isdisjoint(acls):
            affected.update(ends)
        elif not same_peers:
            old_interfaces = ((zone, end, before.interface(end)) for zone, end in ends.items())
            affected.update(
                (zone, end) for zone, end, old in old_interfaces if old is None or old.enforced_acls != acls
            )
    return affected


def _peer_sections(topology: Topology) -> tuple[object, ...]:
    """Return the sections of a topology that determine which addresses its ACL rules match.

    Comparing two results is fast, because unchanged objects are shared.
    """
    return topology.groups, topology.networks, topology.nodes


def find_revoked_connections(
    topology: Topology, ends: Mapping[int, str], connections: Iterable[Connection]
) -> Iterator[Connection]:
    """Yield the existing connections that the current ACLs no longer allow.

    `ends` maps each conntrack zone to the name of its interface.
    """
    # Evaluate the ACLs lazily, because most changes affect no open UDP connection.
    rulings_of, by_mac = cache(partial(Rulings, topology)), cache(partial(_has_mac_peers, topology))
    for connection in connections:
        end = ends.get(connection.zone)
        interface = None if end is None else topology.interface(end)
        if interface is None or connection.mark & ENDED or by_mac(interface.acls):
            continue
        rulings = rulings_of()
        inward = not connection.mark & FROM_PORT
        version, peer = parse_ip_address(
            connection.original.source if inward else connection.original.destination
        )
        traffic = Traffic(
            "", version, IP_PROTOCOL_NUMBERS[connection.protocol], connection.original.destination_port
        )
        ruling = rulings.opens(interface.acls, traffic, inward=inward, peer=rulings.bits(version, peer))
        if not ruling.passes:
            yield connection


def _has_mac_peers(topology: Topology, acls: Acls) -> bool:
    """Check whether any rule of the given ACLs matches on a MAC address.

    These rules cannot be applied to conntrack entries, which contain no MAC addresses.
    """
    for rule in (rule for acl in acls for rule in topology.acls[acl]):
        interfaces = map(topology.interface, peer_ends(topology, rule.peer))
        if any(interface is None or not interface.ip for interface in interfaces):
            return True
    return False


class RevokedConnections(Worker, Watcher):
    """A thread-safe worker that ends the connections which a topology no longer allows.

    The worker runs after a topology was edited, and after VMs have joined or left its networks.
    """

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, appctl: Unixctl) -> None:
        super().__init__("revoked connections", self._look)
        self._read = read
        self._loop = loop
        self._appctl = appctl
        self._seen: dict[str, Stored] = {}
        self._zones = defaultdict[str, Latest[ZonesByAcls]](
            lambda: Latest(zones_by_acls, lambda stored, _: zone_parts(stored))
        )

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker if the reconcile pass has applied a new version of a topology."""
        if _versions(before) != _versions(after):
            self.wake()

    def _look(self) -> None:
        """End denied UDP connections, and connections with an outdated NAT translation.

        The worker tries again if this method raises Unreachable or ApplyError.
        """
        applied = _versions(self._loop.snapshot().last_pass)
        intent = {
            name: stored
            for name, stored in self._read().items()
            if applied.get(name) == (stored.generation, stored.members)
        }
        for name, stored in intent.items():
            previous = self._seen.get(name)
            is_edited = previous is None or previous.generation != stored.generation
            if is_edited or (previous is not None and previous.members != stored.members):
                before = None if previous is None else previous.topology
                if is_edited or _has_joining_peers(stored.topology):
                    zones = self._zones[name](stored, self._loop.host)
                    self._end(stored, find_tightened_zones(before, stored.topology, zones))
                self._end_translated(stored, before)
            self._seen[name] = stored
        for name in self._seen.keys() - applied.keys():
            del self._seen[name], self._zones[name]

    def _end(self, stored: Stored, zones: Mapping[int, str]) -> None:
        if not zones:
            return
        for datapath, bridge in bridge_by_datapath(
            self._loop.snapshot().last_pass.desired.ovs.bridges
        ).items():
            table = Conntrack(datapath, bridge, self._loop.openflow, self._appctl)
            ended = defaultdict[int, list[Connection]](list)
            for connection in find_revoked_connections(
                stored.topology, zones, dump_connections(zones, datapath, self._appctl, "udp")
            ):
                ended[connection.zone].append(connection._replace(mark=connection.mark | ENDED))
            for zone, connections in ended.items():
                table.inject(zone, connections)
                log_context = about(Owner(stored.topology.name, f"interfaces/{zones[zone]}"))
                LOG.info(
                    "ended %d UDP connections that the ACLs no longer allow",
                    len(connections),
                    extra=log_context,
                )

    def _end_translated(self, stored: Stored, before: Topology | None) -> None:
        changed = changed_translations(before, stored.topology)
        routers = {stored.zones[f"routers/{name}"]: (name, translations) for name, translations in changed}
        if not routers or not nodes_at(stored, self._loop.host):
            return
        for datapath, bridge in bridge_by_datapath(
            self._loop.snapshot().last_pass.desired.ovs.bridges
        ).items():
            table = Conntrack(datapath, bridge, self._loop.openflow, self._appctl)
            ended = defaultdict[int, list[Connection]](list)
            for connection in dump_connections(routers, datapath, self._appctl):
                if connection.zone in routers and not routers[connection.zone][1].has(connection):
                    ended[connection.zone].append(connection)
            for zone, connections in ended.items():
                table.end(zone, connections)
                log_context = about(Owner(stored.topology.name, f"routers/{routers[zone][0]}"))
                LOG.info(
                    "ended %d connections that used an outdated NAT translation",
                    len(connections),
                    extra=log_context,
                )


def _has_joining_peers(topology: Topology) -> bool:
    """Check whether an ACL rule refers to VMs that join a network through libvirt."""
    peers = {rule.peer for rules in topology.acls.values() for rule in rules}
    return any(peer.portgroup or any(map(parse_reference, peer_members(topology, peer))) for peer in peers)


def _versions(last: Pass) -> dict[str, tuple[int, tuple[Member, ...]]]:
    """Return the version of each successfully applied topology, keyed by name.

    The version changes after an edit, and when a VM joins or leaves a network.
    """
    return {
        name: (outcome.generation, outcome.members)
        for name, outcome in last.outcomes.items()
        if outcome.verified and not outcome.gone
    }
