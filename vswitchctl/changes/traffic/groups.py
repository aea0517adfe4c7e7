"""Describe the groups of stations that are treated alike both before and after a change.

A station is anything that sends or receives, as in IEEE 802: an interface, the systems behind an uplink, or a
stand-in for the VMs that may join a port group later. A plan compares the traffic between whole groups.

An endpoint stays the same when its address changes, so the sets of a plan contain IDs instead of addresses:

- The primary addresses of an endpoint all have one ID, which is `FIRST_STATION` plus its index in the group.
- Any other address is its own ID, such as one of multicast, behind an uplink or in an owned subnet.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from enum import IntEnum
from functools import cached_property
from typing import Final

from vswitchctl.reachability.addresses import (
    EVERY_ADDRESS,
    LINK_LOCAL,
    MULTICAST,
    ROUTABLE,
    single_addresses,
    subnets,
)
from vswitchctl.reachability.attachments import Attachment, find_attachment
from vswitchctl.reachability.parties import Party
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import FILTERED
from vswitchctl.reachability.stations import Station
from vswitchctl.topology.queries.hairpin import find_tenants

FIRST_STATION: Final = EVERY_ADDRESS.edges[-1]
"""The IDs of the stations begin behind the last IPv6 address, so that one set can hold both kinds."""

_BROADCAST: Final = single_addresses(["255.255.255.255"])


class AddressKind(IntEnum):
    """The kind of an address. A packet has the higher kind of its two addresses."""

    PRIMARY = 0
    OTHER = 1
    MULTICAST = 2
    LINK_LOCAL = 3


IdsByKind = list[tuple[AddressKind, Ranges]]


class GroupState(Party):
    """The stations of a group with their addresses and ACLs, either before or after the change."""

    @cached_property
    def is_attached(self) -> bool:
        """Check whether the file determines the links and routes of the stations."""
        return find_attachment(self.members[0], self.site.attachments) is not None

    @cached_property
    def possible_sources(self) -> Ranges:
        return self.site.ways.possible_sources(self.terminal)

    @cached_property
    def admitted_sources(self) -> Ranges:
        return self.inbound.possible_peers(FILTERED)

    @cached_property
    def primary(self) -> Ranges:
        """Return the primary addresses. The outside and a future VM can have any of their addresses."""
        if self.port.is_uplink:
            return ROUTABLE
        return Ranges.union({self.primary_of(index) for index in range(len(self.members))})

    @cached_property
    def is_leased(self) -> bool:
        """Check whether the stations are declared, but get their addresses from another DHCP server."""
        port = self.port
        if port.has_address or port.is_uplink or self.members[0].is_stand_in:
            return False
        return self.site.topology.networks[port.network].external_dhcp

    def primary_of(self, index: int) -> Ranges:
        station = self.members[index]
        if self.is_leased:
            return subnets(self.site.topology.networks[station.port.network].subnets) or ROUTABLE
        return primary_addresses(station, find_attachment(station, self.site.attachments))

    def endpoint_ids(self, addresses: Ranges) -> Ranges:
        """Return the IDs of the endpoints that have one of these primary addresses."""
        ids = []
        for address in addresses.numbers():
            ids += self._ids_by_address[address]
        self.site.work.spend(len(ids) // 16)  # Collecting 16 IDs counts as one step of work.
        return Ranges.of((number, number + 1) for number in ids)

    @cached_property
    def _ids_by_address(self) -> Mapping[int, list[int]]:
        ids = defaultdict[int, list[int]](list)
        for index in range(len(self.members)):
            for address in self.primary_of(index).numbers():
                ids[address].append(FIRST_STATION + index)
        return ids


def primary_addresses(station: Station, attachment: Attachment | None) -> Ranges:
    if attachment is None or station.is_stand_in:
        return station.addresses - station.owned
    return attachment.primary


class Group:
    """The same stations before and after a change. A state is None if the stations do not exist then."""

    def __init__(
        self,
        before: GroupState | None,
        after: GroupState | None,
        *,
        may_send_otherwise: bool,
        may_receive_otherwise: bool,
    ) -> None:
        self.before = before
        self.after = after
        self.may_send_otherwise = may_send_otherwise
        self.may_receive_otherwise = may_receive_otherwise
        self.states = [state for state in (before, after) if state is not None]
        """The existing states, oldest first. `states[0]` and `states[-1]` are the same if only one exists."""
        self.stations = self.states[-1].members
        self.port = self.states[-1].port
        self.is_future = self.stations[0].is_stand_in
        """True if the group stands for VMs that may join later."""
        self.is_endpoint = not self.is_future and not self.port.is_uplink
        self.everyone = Ranges((FIRST_STATION, FIRST_STATION + len(self.stations)))
        """The IDs of all stations of the group."""
        self._ids: dict[tuple[GroupState, Ranges, Ranges], IdsByKind] = {}
        self._owners: dict[Ranges, Ranges] = {}

    @cached_property
    def primary(self) -> Ranges:
        """Return the addresses that are primary before or after the change."""
        return self.states[0].primary | self.states[-1].primary

    @cached_property
    def always_primary(self) -> Ranges:
        """Return the addresses that are primary whenever the stations exist."""
        return self.states[0].primary & self.states[-1].primary

    @cached_property
    def tenants(self) -> set[str]:
        """Return the tenants whose rules can name the stations behind NAT, before or after the change."""
        return set[str]().union(*(find_tenants(one.site.topology, one.port.network) for one in self.states))

    def ids_of(self, state: GroupState, addresses: Ranges, hidden: Ranges) -> IdsByKind:
        """Return the IDs of some addresses by their kinds, without the `hidden` addresses."""
        key = (state, addresses, hidden)
        if key not in self._ids:
            found = self._find_ids(state, addresses - hidden)
            self._ids[key] = [(kind, some) for kind, some in found if some]
        return self._ids[key]

    def _find_ids(self, state: GroupState, addresses: Ranges) -> Iterator[tuple[AddressKind, Ranges]]:
        own = addresses & state.primary
        if own:
            yield AddressKind.PRIMARY, self._primary_ids(state, own)
        rest = addresses - self.primary
        multicast = rest & state.site.ways.multicast_addresses(state.port.network)
        yield AddressKind.OTHER, rest - multicast - LINK_LOCAL
        yield AddressKind.LINK_LOCAL, rest & LINK_LOCAL
        # The broadcast address of a subnet changes with the subnet, so 255.255.255.255 stands for it.
        if multicast - MULTICAST:
            multicast = (multicast & MULTICAST) | _BROADCAST
        yield AddressKind.MULTICAST, multicast

    def _primary_ids(self, state: GroupState, own: Ranges) -> Ranges:
        if state.is_leased:
            return self.everyone
        if self.is_endpoint:
            return state.endpoint_ids(own)
        if self.is_future:  # The IDs mean 'with some address', which survives a change of the subnet.
            return (own & self.always_primary) | self.everyone
        return own

    def users_of(self, ids: Ranges) -> Ranges:
        """Return the IDs of the stations that `ids` names or whose subnets it has, or else of all of them."""
        return (ids & self.everyone | self._find_owners(ids & self.owned)) or self.everyone

    def split_addresses(self, ids: Ranges) -> list[Ranges]:
        """Return the addresses among `ids` for each station, without those that only the others own."""
        common = (ids & EVERY_ADDRESS) - self.owned
        return [common | (ids & owned) for owned in self._owned_by_station]

    def _find_owners(self, addresses: Ranges) -> Ranges:
        if not addresses:
            return NOTHING
        if addresses not in self._owners:
            numbered = enumerate(self._owned_by_station, FIRST_STATION)
            owners = (number for number, owned in numbered if owned & addresses)
            self._owners[addresses] = Ranges.of((number, number + 1) for number in owners)
        return self._owners[addresses]

    @cached_property
    def _owned_by_station(self) -> list[Ranges]:
        return [was.owned | now.owned for was, now in zip(self.states[0].members, self.stations, strict=True)]

    @cached_property
    def owned(self) -> Ranges:
        """Return the subnets and prefixes that the stations own before or after the change."""
        return Ranges.union(self._owned_by_station)

    def list_stations(self, ids: Ranges) -> Iterator[Station]:
        for start, stop in ids.pairs():
            yield from self.stations[start - FIRST_STATION : stop - FIRST_STATION]
