"""The IPv4 addresses from which a host sends ARP requests that must not attract any traffic.

They lie in 169.254.255.0/24, from which no machine may choose its link-local address (RFC 3927 section 2.1).
Two hosts can get the same one, which does no harm, because a reply goes to the MAC address in the request.
"""

from ipaddress import IPv4Network
from typing import Final

_STANDBYS: Final = IPv4Network("169.254.255.0/25")
_PROBERS: Final = IPv4Network("169.254.255.128/25")

# These are pairs of an address and a mask, as a flow matches them.
STANDBY_SENDERS: Final = (int(_STANDBYS.network_address), int(_STANDBYS.netmask))
PROBING_SENDERS: Final = (int(_PROBERS.network_address), int(_PROBERS.netmask))


def standby_sender(mac: int) -> int:
    """Return the address from which the gateway with this MAC address on the LAN asks while on standby."""
    return _choose(_STANDBYS, mac)


def probing_sender(station: int) -> int:
    """Return the address from which an uplink checks that a next hop replies."""
    return _choose(_PROBERS, station)


def _choose(senders: IPv4Network, number: int) -> int:
    return int(senders[1 + number % (senders.num_addresses - 2)])
