"""Define what a router has learned about the machines in its networks."""

from typing import NamedTuple


class LearnedNeighbour(NamedTuple):
    """An IP address, without a prefix length, that a MAC address has claimed in a network of a topology."""

    topology: str
    network: str
    address: str
    mac: str
