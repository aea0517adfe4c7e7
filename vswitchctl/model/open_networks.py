"""The data from which a bridge gets the flows that resolve a router's undeclared neighbours."""

from enum import IntEnum
from typing import Final, NamedTuple

from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import FloatingRange, Prefix

OPEN_NETWORKS: Final = "open_networks"
"""The key in `Switch.features`."""


class Origin(IntEnum):
    """The origin of a routed packet. Only an endpoint has a port on which ACLs can judge the packet.

    `LAN` is an uplink or a Linux bridge of a network without ACLs, and for IPv6 also the outside network.
    """

    ENDPOINT = 0
    LAN = 1
    LAN_WITH_ACLS = 2
    NAT = 3


class LanPolicy(NamedTuple):
    """The effect of the ACLs of a network's interfaces and port groups on the machines on its LAN.

    No rule can be applied between such a machine and another system without a port. If a rule might be meant
    for that traffic, the router drops it.
    """

    has_acls: bool = False
    limits_outbound: bool = False

    @property
    def origin(self) -> Origin:
        """Return the origin of the packets that these machines send."""
        return Origin.LAN_WITH_ACLS if self.has_acls else Origin.LAN

    def refuses(self, origin: Origin) -> bool:
        """Check whether the router drops the packets from an origin to these machines."""
        if origin is Origin.NAT:  # NAT leads only replies to an undeclared address.
            return self.limits_outbound
        return origin is Origin.LAN_WITH_ACLS or (origin is Origin.LAN and self.has_acls)


class OpenNetwork(NamedTuple):
    """A routed network in which machines can have addresses that the topology does not declare.

    - `gateway` is the router's MAC address, and `subnets` has the routed subnets with their gateways.
    - `unanswerable` has the addresses that the router never resolves, as (IP version, prefix).
    - `macs` has the declared MAC addresses that may answer for an undeclared address.
    """

    tag: int
    owner: Owner
    gateway: int
    subnets: tuple[FloatingRange, ...]
    unanswerable: tuple[tuple[int, Prefix], ...]
    macs: tuple[tuple[int, Owner], ...]
    policy: LanPolicy
