"""These types describe a host's own part in the election of gateways on physical LANs."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from operator import not_
from typing import Final


class Standing(IntEnum):
    """How willing a host is to run gateways. The value is part of the ID of its heartbeats."""

    READY = 0
    CUT_OFF = 1
    """The host lacks a network of a router, or has regained it only recently."""
    RETURNING = 2
    """The host or its Open vSwitch has started recently, or its uplink has not had a carrier for long.

    A host also reports this while it cannot serve a router without NAT, for which heartbeats have no bits.
    """
    MAINTENANCE = 3


@dataclass(frozen=True, slots=True)
class UplinkElection:
    """The state of one local uplink in the election.

    - `heartbeat_networks` lists the networks in which the uplink sends its heartbeats.
    - `unreached` holds a (network, uplink) pair for each live peer that does not count in that network,
      because the LAN does not carry the network between the two hosts.
    - `stopped` holds such a pair for each standby host that cannot take over, because its daemon is stopped.
    - `active` lists the networks whose gateway runs on this uplink.
    - `is_pinned` makes the uplink run exactly those gateways, whatever it hears.
    - `unfit` lists the outside networks whose NAT this uplink leaves to others, because it lacks a network.
    - `remembered` holds an (outside network, heartbeat ID) pair for each ID that still counts in that network
      when it is no longer heard, because only the VLAN of the heartbeats may have failed.
    - `unusable` lists the networks that the uplink cannot carry, so that it runs no gateway in them.
    - `isolated` lists the outside networks in which neither a peer nor a next hop replies.
    - `lost` lists the networks behind the gateways in which the uplink reaches no other host.
    - `is_outdone` is true while such a loss makes the uplink leave all its gateways to a peer.
    """

    standing: Standing = Standing.READY
    heartbeat_networks: frozenset[str] = frozenset()
    unreached: frozenset[tuple[str, str]] = frozenset()
    stopped: frozenset[tuple[str, str]] = frozenset()
    active: frozenset[str] = frozenset()
    is_pinned: bool = False
    unfit: frozenset[str] = frozenset()
    remembered: frozenset[tuple[str, int]] = frozenset()
    unusable: frozenset[str] = frozenset()
    # pydantic reads the metadata, and so saves the state of a healthy host as earlier releases did.
    isolated: frozenset[str] = field(default=frozenset(), metadata={"exclude_if": not_})
    lost: frozenset[str] = field(default=frozenset(), metadata={"exclude_if": not_})
    is_outdone: bool = field(default=False, metadata={"exclude_if": not_})


@dataclass(frozen=True, slots=True)
class Election:
    """The state of this host in the election of one topology's gateways.

    `is_new` is true if the host has only just got its part in it, and so knows nothing about its peers.
    """

    uplinks: Mapping[str, UplinkElection] = field(default_factory=dict)
    is_new: bool = False

    def of(self, uplink: str) -> UplinkElection:
        """Return the state of an uplink. One that was just renamed has heard no peer yet, and is pinned."""
        if uplink in self.uplinks:
            return self.uplinks[uplink]
        if self.is_new:
            return UplinkElection(Standing.RETURNING, is_pinned=True)
        standings = [known.standing for known in self.uplinks.values()]
        active = frozenset[str]().union(*(known.active for known in self.uplinks.values()))
        standing = max(standings, default=Standing.READY)
        unfit = frozenset[str]().union(*(known.unfit for known in self.uplinks.values()))
        return UplinkElection(standing, active=active, is_pinned=bool(self.uplinks), unfit=unfit)


_OTHER_TOPOLOGIES: Final = "*"

LISTEN_FIRST: Final[Mapping[str, Election]] = {_OTHER_TOPOLOGIES: Election(is_new=True)}
"""The daemon adds this entry to its elections, so that the first pass of a topology claims no gateway.

Without a daemon, nothing would end that wait, so a topology without an election follows the failover order.
"""


def find_election(elections: Mapping[str, Election], topology: str) -> Election:
    return elections.get(topology) or elections.get(_OTHER_TOPOLOGIES, Election())
