"""Ends connections (conntrack entries) that a change leaves without a rule or translation that allows them.

Packets from the side that opened a connection are checked against the current rules, and mark the connection
where these deny it (`openflow_apps/acl/`). With TCP that side always sends, for it acknowledges; with UDP
it may be silent for ever. So after a change of policy these streams are looked up in conntrack, and marked
here. Translated ones (NAT) are deleted: see `outdated_translations`.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache, partial

from vswitchctl.drivers.conntrack.dump import connections_in
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.features.nat.outdated_connections import changed_translations
from vswitchctl.logs import about
from vswitchctl.memo import Latest
from vswitchctl.model.state.conntrack import ENDED, FROM_PORT, NUMBERS, Connection
from vswitchctl.model.state.intent import Intent, Stored, nodes_at, zone_parts
from vswitchctl.model.state.members import Member
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology, split_end
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.reused_zones import bridge_of_each
from vswitchctl.topology.queries.acl_verdicts import Acls, Rulings, parsed
from vswitchctl.topology.queries.traffic_classes import Traffic
from vswitchctl.topology.queries.vm_references import parse_reference, peer_ends, peer_members
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)


ZonesByAcls = Mapping[Acls, Mapping[int, str]]
"""List of ACLs -> conntrack zone -> the endpoint that has them."""


def zones_by_acls(stored: Stored, host: str) -> ZonesByAcls:
    """Of the endpoints on a host."""
    here, found = nodes_at(stored, host), defaultdict[Acls, dict[int, str]](dict)
    for end, zone in stored.zones.items():
        interface = stored.topology.interface(end)
        if interface is not None and interface.acls and split_end(end)[0] in here:
            found[interface.acls][zone] = end
    return found


def tightened(before: Topology | None, now: Topology, zones: ZonesByAcls) -> dict[int, str]:
    """Zone -> endpoint with rules that may allow less than before. before: None where that is not known."""
    same = before is not None and _peers(before) == _peers(now)
    changed = {
        name
        for name, rules in now.acls.items()
        if before is None
        or before.acls.get(name) != rules
        or (not same and any(rule.peer.named.keys() - {"cidr"} for rule in rules))
    }
    found = dict[int, str]()
    for acls, ends in zones.items():
        if before is None or not changed.isdisjoint(acls):
            found.update(ends)
        elif not same:
            had = ((zone, end, before.interface(end)) for zone, end in ends.items())
            found.update((zone, end) for zone, end, former in had if former is None or former.acls != acls)
    return found


def _peers(topology: Topology) -> tuple[object, ...]:
    """What a rule's peer can name. Tuples compare the same objects without looking into them."""
    return topology.groups, topology.networks, topology.nodes


def revoked(
    topology: Topology, ends: Mapping[int, str], connections: Iterable[Connection]
) -> Iterator[Connection]:
    """Connections that an endpoint's current rules would not let begin. ends: conntrack zone -> endpoint."""
    # Both on demand: most changes meet no stream.
    rulings_of, by_mac = cache(partial(Rulings, topology)), cache(partial(_knows_macs, topology))
    for one in connections:
        end = ends.get(one.zone)
        interface = None if end is None else topology.interface(end)
        if interface is None or one.mark & ENDED or by_mac(interface.acls):
            continue
        rulings = rulings_of()
        inward = not one.mark & FROM_PORT
        version, peer = parsed(one.original.source if inward else one.original.destination)
        traffic = Traffic("", version, NUMBERS[one.protocol], one.original.destination_port)
        ruling = rulings.opens(interface.acls, traffic, inward=inward, peer=rulings.bits(version, peer))
        if not ruling.passes:
            yield one


def _knows_macs(topology: Topology, acls: Acls) -> bool:
    """Whether a rule of them has a peer without addresses: flows match the MAC, which conntrack lacks."""
    for rule in (rule for acl in acls for rule in topology.acls[acl]):
        found = map(topology.interface, peer_ends(topology, rule.peer))
        if any(one is None or not one.ip for one in found):
            return True
    return False


class RevokedConnections(Worker, Watcher):
    """Checks connections after each pass that changed a topology's generation or members. Thread-safe."""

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
        """See `Watcher.passed`."""
        if _versions(before) != _versions(after):
            self.wake()

    def _look(self) -> None:
        """End denied streams and outdated translations. Raises Unreachable, ApplyError to be retried."""
        made = _versions(self._loop.snapshot().last_pass)
        intent = {
            name: one for name, one in self._read().items() if made.get(name) == (one.generation, one.members)
        }
        for name, stored in intent.items():
            former = self._seen.get(name)
            is_edited = former is None or former.generation != stored.generation
            if is_edited or (former is not None and former.members != stored.members):
                before = None if former is None else former.topology
                if is_edited or _has_joining_peers(stored.topology):
                    zones = self._zones[name](stored, self._loop.host)
                    self._end(stored, tightened(before, stored.topology, zones))
                self._end_translated(stored, before)
            self._seen[name] = stored
        for name in self._seen.keys() - made.keys():
            del self._seen[name], self._zones[name]

    def _end(self, stored: Stored, zones: Mapping[int, str]) -> None:
        if not zones:
            return
        for kind, bridge in bridge_of_each(self._loop.snapshot().last_pass.desired.ovs.bridges).items():
            table = Conntrack(kind, bridge, self._loop.openflow, self._appctl)
            found = defaultdict[int, list[Connection]](list)
            for one in revoked(stored.topology, zones, connections_in(zones, kind, self._appctl, "udp")):
                found[one.zone].append(one._replace(mark=one.mark | ENDED))
            for zone, some in found.items():
                table.inject(zone, some)
                about_end = about(Owner(stored.topology.name, f"interfaces/{zones[zone]}"))
                LOG.info("ended %d UDP connections that the ACLs no longer allow", len(some), extra=about_end)

    def _end_translated(self, stored: Stored, before: Topology | None) -> None:
        changed = changed_translations(before, stored.topology)
        routers = {stored.zones[f"routers/{name}"]: (name, found) for name, found in changed}
        if not routers or not nodes_at(stored, self._loop.host):
            return
        for kind, bridge in bridge_of_each(self._loop.snapshot().last_pass.desired.ovs.bridges).items():
            table = Conntrack(kind, bridge, self._loop.openflow, self._appctl)
            ended = defaultdict[int, list[Connection]](list)
            for one in connections_in(routers, kind, self._appctl):
                if one.zone in routers and not routers[one.zone][1].has(one):
                    ended[one.zone].append(one)
            for zone, some in ended.items():
                table.end(zone, some)
                router = about(Owner(stored.topology.name, f"routers/{routers[zone][0]}"))
                LOG.info(
                    "ended %d connections that used an outdated NAT translation", len(some), extra=router
                )


def _has_joining_peers(topology: Topology) -> bool:
    """Return whether the addresses of a rule's peer depend on the VMs that have joined by name."""
    peers = {rule.peer for rules in topology.acls.values() for rule in rules}
    return any(peer.portgroup or any(map(parse_reference, peer_members(topology, peer))) for peer in peers)


def _versions(last: Pass) -> dict[str, tuple[int, tuple[Member, ...]]]:
    """Return the generation and the members of each topology that the pass has verified."""
    return {
        name: (one.generation, one.members)
        for name, one in last.outcomes.items()
        if one.verified and not one.gone
    }
