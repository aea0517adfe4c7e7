"""Describe the stations that are treated alike both before and after a change.

An endpoint stays the same when its address changes, so the sets of a plan contain *places* instead of
addresses. The place of a primary address is the number of its station in the group, and any other address is
its own place. The numbers of the stations begin behind the last IPv6 address.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from enum import IntEnum
from functools import cached_property
from typing import Final

from vswitchctl.diagnostics.verification.assertions.addresses import (
    EVERY_ADDRESS,
    LINK_LOCAL,
    MULTICAST,
    ROUTABLE,
    single_addresses,
)
from vswitchctl.diagnostics.verification.assertions.attachments import Attachment, find_attachment
from vswitchctl.diagnostics.verification.assertions.parties import Party
from vswitchctl.diagnostics.verification.assertions.ranges import Ranges
from vswitchctl.diagnostics.verification.assertions.services import FILTERED
from vswitchctl.diagnostics.verification.assertions.stations import Station

FIRST_STATION: Final = EVERY_ADDRESS.edges[-1]

_BROADCAST: Final = single_addresses(["255.255.255.255"])


class AddressKind(IntEnum):
    """The kind of an address. A packet has the higher kind of its two addresses."""

    PRIMARY = 0
    OTHER = 1
    MULTICAST = 2
    LINK_LOCAL = 3


Places = list[tuple[AddressKind, Ranges]]


class Role(Party):
    """The stations of a group in one version of the topology."""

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

    def primary_of(self, index: int) -> Ranges:
        station = self.members[index]
        return primary_addresses(station, find_attachment(station, self.site.attachments))

    def numbers_of(self, addresses: Ranges) -> Ranges:
        """Return the places of the endpoints that have one of these primary addresses."""
        numbers = []
        for address in addresses.numbers():
            numbers += self._numbers[address]
        self.site.work.spend(len(numbers) // 16)  # Collecting 16 numbers counts as one step of work.
        return Ranges.of((number, number + 1) for number in numbers)

    @cached_property
    def _numbers(self) -> Mapping[int, list[int]]:
        numbers = defaultdict[int, list[int]](list)
        for index in range(len(self.members)):
            for address in self.primary_of(index).numbers():
                numbers[address].append(FIRST_STATION + index)
        return numbers


def primary_addresses(station: Station, attachment: Attachment | None) -> Ranges:
    return station.addresses if attachment is None or station.is_stand_in else attachment.primary


class Group:
    """The same stations before and after a change. A role is None if the stations do not exist then."""

    def __init__(
        self,
        before: Role | None,
        after: Role | None,
        *,
        may_send_otherwise: bool,
        may_receive_otherwise: bool,
    ) -> None:
        self.before = before
        self.after = after
        self.may_send_otherwise = may_send_otherwise
        self.may_receive_otherwise = may_receive_otherwise
        self.roles = [role for role in (before, after) if role is not None]
        """The existing roles, oldest first. `roles[0]` and `roles[-1]` are the same if only one exists."""
        self.stations = self.roles[-1].members
        self.port = self.roles[-1].port
        self.is_future = self.stations[0].is_stand_in
        self.is_endpoint = not self.is_future and not self.port.is_uplink
        self.everyone = Ranges((FIRST_STATION, FIRST_STATION + len(self.stations)))
        self._places: dict[tuple[Role, Ranges, Ranges], Places] = {}

    @cached_property
    def primary(self) -> Ranges:
        """Return the addresses that are primary before or after the change."""
        return self.roles[0].primary | self.roles[-1].primary

    @cached_property
    def lasting(self) -> Ranges:
        """Return the addresses that are primary whenever the stations exist."""
        return self.roles[0].primary & self.roles[-1].primary

    def places(self, role: Role, addresses: Ranges, hidden: Ranges) -> Places:
        """Return the places of some addresses by their kinds, without the `hidden` addresses."""
        key = (role, addresses, hidden)
        if key not in self._places:
            found = self._find_places(role, addresses - hidden)
            self._places[key] = [(kind, some) for kind, some in found if some]
        return self._places[key]

    def _find_places(self, role: Role, addresses: Ranges) -> Iterator[tuple[AddressKind, Ranges]]:
        own = addresses & role.primary
        if own:
            yield AddressKind.PRIMARY, self._primary_places(role, own)
        rest = addresses - self.primary
        multicast = rest & role.site.ways.multicast_addresses(role.port.network)
        yield AddressKind.OTHER, rest - multicast - LINK_LOCAL
        yield AddressKind.LINK_LOCAL, rest & LINK_LOCAL
        # The broadcast address of a subnet changes with the subnet, so 255.255.255.255 stands for it.
        if multicast - MULTICAST:
            multicast = (multicast & MULTICAST) | _BROADCAST
        yield AddressKind.MULTICAST, multicast

    def _primary_places(self, role: Role, own: Ranges) -> Ranges:
        if self.is_endpoint:
            return role.numbers_of(own)
        if self.is_future:  # The numbers mean 'with some address', which survives a change of the subnet.
            return (own & self.lasting) | self.everyone
        return own

    def users_of(self, places: Ranges) -> Ranges:
        """Return the numbers of the stations that the places name, or of all stations if they name none."""
        return (places & self.everyone) or self.everyone

    def list_stations(self, numbers: Ranges) -> Iterator[Station]:
        for start, stop in numbers.pairs():
            yield from self.stations[start - FIRST_STATION : stop - FIRST_STATION]
