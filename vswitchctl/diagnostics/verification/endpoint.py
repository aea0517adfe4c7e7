"""Describe one end of the connections that `verify` tests."""

from typing import NamedTuple

from vswitchctl.reachability.parties import Party
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.stations import Station


class Endpoint(NamedTuple):
    """A declared interface.

    `station` and `party` describe it for the evaluation of ACLs and routes. A party is a group of interfaces
    that are treated alike, and here it has only this member. `primary` and `link_local` are IP addresses.
    """

    end: str
    node: str
    network: str
    tenant: str
    switch: str
    station: Station
    primary: Ranges
    link_local: Ranges
    party: Party
