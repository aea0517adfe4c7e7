"""Select the traffic between different tenants, for an assertion with `to: other_tenants`.

A station belongs to the tenant of its network, except that the systems behind the uplink of an outside
network belong to none. An address is *public* if NAT publishes it, or if the internet can have it and the
packet passes an outside network. A router that two tenants share is thus never a public way.

A sender is paired only with the networks that share a router with its own, and with the receivers that can be
entered from afar. The cost of isolated tenants therefore grows with their number, and not with its square.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from vswitchctl.reachability.outside import PUBLIC
from vswitchctl.reachability.parties import Party, Site
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.ways import Way
from vswitchctl.runtime.grouping import group_by


class Tenants:
    def __init__(self, site: Site, *, except_public: bool) -> None:
        self._site = site
        self._except_public = except_public
        routers = site.topology.routers.values()
        self._outside_networks = {router.outside for router in routers if router.outside}
        self._routed_networks = {network for router in routers for network in router.networks}
        self._neighbours = defaultdict[str, list[str]](list)
        for router in routers:
            for network in router.networks:
                self._neighbours[network] += router.networks
                if router.outside:
                    self._neighbours[network].append(router.outside)
                    self._neighbours[router.outside].append(network)

    def select_members(self, parties: Iterable[Party]) -> list[Party]:
        """Return the parties that belong to a tenant."""
        outside = self._outside_networks
        return [party for party in parties if not (party.port.is_uplink and party.port.network in outside)]

    def describe(self, sender: Party, receiver: Party) -> str:
        return f"tenant '{self._tenant_of(sender)}' reaches tenant '{self._tenant_of(receiver)}'"

    def _tenant_of(self, party: Party) -> str:
        return self._site.topology.networks[party.port.network].tenant

    def list_pairs(
        self, senders: Sequence[Party], receivers: Sequence[Party], wanted: Ranges
    ) -> Iterator[tuple[Party, Party]]:
        """Yield the parties of different tenants between which a packet might pass."""
        site = self._site
        admitted = {receiver: receiver.inbound.possible_peers(wanted) for receiver in receivers}
        candidates = [receiver for receiver in receivers if admitted[receiver]]
        by_network = group_by(candidates, lambda receiver: receiver.port.network)
        entries = {receiver: self._list_entries(receiver) for receiver in candidates}
        open_to_routed = [receiver for receiver, ways in entries.items() if ways]
        # A packet that passes no router of the topology stays in its own VLAN.
        open_to_all = [receiver for receiver, ways in entries.items() if any(way.entity for way in ways)]
        for sender in senders:
            network = sender.port.network
            reached = [one for name in self._neighbours[network] for one in by_network.get(name, ())]
            reached += open_to_routed if network in self._routed_networks else open_to_all
            site.work.spend(1 + len(reached) // 8)
            tenant = self._tenant_of(sender)
            others = [one for one in dict.fromkeys(reached) if self._tenant_of(one) != tenant]
            sources = site.ways.possible_sources(sender.terminal) if others else NOTHING
            for receiver in others:
                if admitted[receiver] & sources and site.ways.may_connect(network, receiver.port.network):
                    yield sender, receiver

    def _list_entries(self, receiver: Party) -> list[Way]:
        entries = self._site.ways.entries(receiver.terminal)
        return [way for way in map(self._without_public, entries) if way.destinations]

    def narrow(self, way: Way) -> Way:
        """Keep the packets of a way that the assertion forbids."""
        passes_outside = way.is_relayed or not self._outside_networks.isdisjoint(way.networks)
        return self._without_public(way) if passes_outside else way

    def _without_public(self, way: Way) -> Way:
        if not self._except_public:
            return way
        return way._replace(destinations=NOTHING if way.targets else way.destinations - PUBLIC)
