"""The data types for the holder of a number, such as a conntrack zone, a VLAN tag or a meter ID."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, Literal, NamedTuple

from vswitchctl.model.entity_id import EntityId, split_entity
from vswitchctl.model.state.owner import Owner


class Holder(NamedTuple):
    """A topology object that holds a number, with the facts that tell it from a successor of the same name.

    An interface has a `network`, and `domain` names its VM, or has the key of its VPN client. For a
    router, `subnets` pairs each inside subnet with its network, which is written as 'TENANT/NETWORK'.
    """

    owner: Owner
    tenant: str = ""
    network: str = ""
    domain: str = ""
    subnets: tuple[tuple[str, str], ...] = ()

    @property
    def interface(self) -> str:
        """Return the holder's name as 'node:interface', or '' if the holder is not an interface."""
        section, name = split_entity(self.owner.entity)
        return name if section == "interfaces" else ""

    @property
    def identity(self) -> str:
        """Return a text that differs between two holders of the same name."""
        return f"{self.tenant}/{self.network}/{self.domain}"

    def continues(self, former: Holder | None) -> bool:
        """Check whether this holder may keep the state that `former` has left under a number.

        A router keeps its state when it is renamed, or gains or loses a network, but not when inside
        addresses pass from one network to another.
        """
        if former is None:
            return False
        if self == former:
            return True
        return self.is_same_object(former) and not self.reassigned_subnets(former)

    def is_same_object(self, former: Holder) -> bool:
        """Check whether this holder is the object `former`, possibly renamed or with other subnets."""
        if self.identity != former.identity:
            return False
        return self.owner == former.owner or self.renames(former)

    def renames(self, former: Holder) -> bool:
        """Check whether this is the router `former` under a new name: it has one of the same networks."""
        is_same_scope = (self.owner.topology, self.tenant) == (former.owner.topology, former.tenant)
        has_new_name = self.owner != former.owner
        shares_subnet = not set(self.subnets).isdisjoint(former.subnets)
        return is_same_scope and has_new_name and shares_subnet

    def reassigned_subnets(self, former: Holder) -> list[IPv4Network | IPv6Network]:
        """Return a router's former subnets whose addresses now belong to another of its networks.

        Check `is_same_object` first, because a different object may keep none of the state of `former`.
        """
        reassigned = []
        for subnet, network in set(self.subnets).difference(former.subnets):
            for former_subnet, former_network in former.subnets:
                if network != former_network and ip_network(subnet).overlaps(ip_network(former_subnet)):
                    reassigned.append(ip_network(former_subnet))
        return reassigned


NO_HOLDER: Final = Holder(Owner("", EntityId("")))
"""This placeholder stands for a holder that is absent or unknown.

For example, a conntrack zone has no holder from the moment that an interface loses it until it is flushed.
"""

NumberKind = Literal["tag", "port", "meter", "audit", "rules"]
"""The kinds of numbers under which a bridge keeps state.

The number of 'audit' is the cookie of an interface's audit entries, and the number of 'rules' is the cookie
of an ACL or a router.
"""

BridgeNumber = tuple[NumberKind, int]

BridgeHolders = Mapping[BridgeNumber, Holder]


@dataclass(frozen=True, slots=True)
class InstalledHolders:
    """The holders whose state is on the switch now. They lag behind the topologies until a pass has run."""

    zones: Mapping[int, Holder] = field(default_factory=dict)
    bridges: Mapping[str, BridgeHolders] = field(default_factory=dict)

    def has_zone(self, zone: int, holder: Holder) -> bool:
        """Check whether a conntrack zone has been flushed for `holder`, and still belongs to it."""
        return holder.continues(self.zones.get(zone))

    def has_foreign_connections(self, zone: int, holder: Holder) -> bool:
        """Check whether a conntrack zone is known to contain the connections of another holder."""
        return zone in self.zones and not self.has_zone(zone, holder)

    def has_predecessor(self, bridge: str, number: BridgeNumber, holder: Holder) -> bool:
        """Check whether a bridge still has the state of an earlier holder of the number."""
        installed = self.bridges.get(bridge, {}).get(number)
        return installed is not None and not holder.continues(installed)
