"""Compare the filters of an interface in two versions of a topology, for every peer and service."""

from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from vswitchctl.model.document.topology import Topology
from vswitchctl.reachability.addresses import EVERY_ADDRESS, LINK_LOCAL, subnets
from vswitchctl.reachability.filters import Filter, Remote
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.rulings import rulings_of
from vswitchctl.reachability.stations import declared_stations
from vswitchctl.topology.queries.dns_names import closed_subnets


class Narrowing(NamedTuple):
    """The traffic that the rules of an interface allow before a change, but not after it.

    - `loses_tracked` and `loses_untracked` say whether conntrack knows the connections that lose a rule.
    - `peers` and `dropped` have the addresses and the services that a stateless rule begins to drop, which
      it does even to replies.
    - `denies_senders` is true if a sender is newly denied by name, which also holds behind NAT.
    """

    loses_tracked: bool = False
    loses_untracked: bool = False
    peers: Ranges = NOTHING
    dropped: Ranges = NOTHING
    denies_senders: bool = False


class _Peer(NamedTuple):
    """Some addresses, with the further bits that a DNS name or a MAC address gives them in each version."""

    addresses: Ranges
    old_bits: int
    new_bits: int


class RuleComparison:
    def __init__(self, old: Topology, new: Topology) -> None:
        self._old = old
        self._new = new
        self._old_policy = rulings_of(old).policy
        self._new_policy = rulings_of(new).policy

    def compare(self, old_acls: tuple[str, ...], new_acls: tuple[str, ...]) -> Narrowing:
        found = Narrowing()
        for direction in ("in", "out"):
            old = self._old_policy.filter(old_acls, direction)
            new = self._new_policy.filter(new_acls, direction)
            if not new.entries:
                continue
            if not old.entries:  # Its connections may have begun without conntrack.
                found = found._replace(loses_untracked=True)
            for peer in self._split_peers(old, new):
                found = _add_losses(found, old, new, peer)
                if direction == "in" and _list_denied(new, peer.new_bits) - _list_denied(old, peer.old_bits):
                    found = found._replace(denies_senders=True)
        return found

    def _split_peers(self, old: Filter, new: Filter) -> Iterator[_Peer]:
        """Yield the peers that both filters treat alike, with all their bits."""
        distinct = {(some, before & old.mask, after & new.mask) for some, before, after in self._peers}
        for addresses, old_bits, new_bits in distinct:
            # The first variant is the one without a DNS lookup.
            for old_piece in old.split(Remote(addresses, (old_bits,))):
                for piece in new.split(Remote(old_piece.addresses, (new_bits,))):
                    yield _Peer(piece.addresses, old_piece.variants[0], piece.variants[0])

    @cached_property
    def _peers(self) -> set[_Peer]:
        return {_Peer(EVERY_ADDRESS, 0, 0), *self._list_looked_up(), *self._list_known_by_mac()}

    def _list_looked_up(self) -> Iterator[_Peer]:
        opened = EVERY_ADDRESS - subnets(closed_subnets(self._old))
        closed = subnets(closed_subnets(self._new))
        for name in {*self._old_policy.pattern_bits(), *self._new_policy.pattern_bits()}:
            old_bits = self._old_policy.name_bits(name)
            yield _Peer(opened - closed, old_bits, self._new_policy.name_bits(name))
            yield _Peer(opened & closed, old_bits, 0)

    def _list_known_by_mac(self) -> Iterator[_Peer]:
        """Yield the interfaces without an address, and the link-local traffic of all interfaces."""
        old_policy = self._old_policy
        new_policy = self._new_policy
        for network in self._old.networks:
            old_bits = old_policy.link_local_bits(network)
            new_bits = new_policy.link_local_bits(network)
            yield _Peer(LINK_LOCAL, old_bits, new_bits)
            was_covered = old_policy.link_addresses(network) - LINK_LOCAL
            is_covered = new_policy.link_addresses(network) - LINK_LOCAL
            if (was_covered and old_bits) or (is_covered and new_bits):
                yield _Peer(
                    was_covered or is_covered, old_bits if was_covered else 0, new_bits if is_covered else 0
                )
        successors = {station.name: station for station in declared_stations(self._new)}
        for station in declared_stations(self._old):
            successor = successors.get(station.name)
            if successor is None:
                continue
            before = old_policy.identity(station)
            after = new_policy.identity(successor)
            if not station.port.has_address:
                yield _Peer(EVERY_ADDRESS, before, after)
            if before or after:
                network = station.port.network
                old_bits = before << 1 | old_policy.link_local_bits(network)
                yield _Peer(LINK_LOCAL, old_bits, after << 1 | new_policy.link_local_bits(network))


def _add_losses(found: Narrowing, old: Filter, new: Filter, peer: _Peer) -> Narrowing:
    before = old.verdicts(peer.old_bits)
    after = new.verdicts(peer.new_bits)
    if before.tracked - after.tracked:
        found = found._replace(loses_tracked=True)
    if (before.allowed - before.tracked) - (after.allowed - after.tracked):
        found = found._replace(loses_untracked=True)
    dropped = (after.stateless - after.allowed) - (before.stateless - before.allowed)
    if dropped:
        found = found._replace(peers=found.peers | peer.addresses, dropped=found.dropped | dropped)
    return found


def _list_denied(rules: Filter, bits: int) -> Ranges:
    if not rules.denies_peers:
        return NOTHING
    return Ranges.union(denied for _, denied in rules.denials_by_name(bits))
