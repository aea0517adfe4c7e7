"""The addresses and the ports on which the generator, the outside and the packets agree.

Every prefix and every port range has an edge between two of the addresses or ports that `packets` tries.
"""

from typing import NamedTuple

PORTS = range(20, 25)
PORT_RANGES = (21, 22, 23, "21-22", "22-23", "21-23")

CLIENTS = ("192.0.2.127", "192.0.2.128", "2001:db8:ffff::5")
HOST_ADDRESS = "203.0.113.10"
HOST_IPV6_ADDRESS = "2001:db8:d::10"

SECOND_SUBNET = "10.20.0.0/24"
"""The host has this network besides that of its default route."""
HOST_SECOND_ADDRESS = "10.20.0.10"
SECOND_NEIGHBOUR = "10.20.0.77"
HOST_ADDRESSES = (HOST_ADDRESS, HOST_SECOND_ADDRESS)

LAN_NEIGHBOUR = "192.168.7.200"
"""This system is in the network `lan`, which only a physical router serves."""

OFFICE_GATEWAY = "192.168.8.1"
OFFICE_NEIGHBOUR = "192.168.8.200"
"""This system is in the network `office`, whose gateway is a router of the topology."""
OFFICE_PRINTER = "192.168.8.78"
"""No file mentions this address of the office, whereas the neighbour can be a next hop."""
BRANCH_SUBNET = "172.16.9.0/24"
BRANCH_CLIENT = "172.16.9.5"
"""This address lies behind the neighbour in the office."""

NEXT_HOP_MAC = "02:00:00:00:99:01"
EXTERNAL_NAMESPACE = "box"
CONTROLLER_SOCKET = "/run/openvswitch/random-controller.sock"
"""`scripts/isolated` gives each run its own copy of this folder."""


class Outer(NamedTuple):
    """An outside network, or the way through the host, with the prefixes of its addresses."""

    name: str
    ipv4: str
    ipv6: str


WANS = (Outer("wan0", "198.51.100", "2001:db8:a"), Outer("wan1", "198.51.101", "2001:db8:b"))
TAGGED = {"wan1": 101}
"""The uplinks of these outside networks are trunks with this VLAN."""
THROUGH_HOST = Outer("", "198.51.102", "2001:db8:c")

ROUTED_BY_INTERNET = (*(f"{outer.ipv6}::/48" for outer in (*WANS, THROUGH_HOST)), "192.168.7.0/24")
"""The internet can answer these inside addresses without NAT."""

PEER_PREFIXES = (
    "0.0.0.0/0",
    "::/0",
    "192.0.2.0/25",
    "192.0.2.128/25",
    "198.51.100.0/24",
    "198.51.100.0/28",
    "198.51.102.0/24",
    "192.168.7.128/25",
    "192.168.8.128/25",
    "10.0.0.0/8",
    "10.1.0.12/30",
    "2001:db8:ffff::/48",
    "fe80::/10",
)
ROUTED_PREFIXES = ("192.0.2.0/25", "192.0.2.0/24", "198.51.100.16/28", "198.51.102.0/24", "10.2.0.12/30")
