"""List the gateway, NAT and service addresses that vswitchctl itself has in a network."""

from collections.abc import Collection, Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

from vswitchctl.model.document.nat import Range
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.topology.queries.dhcp import service_addresses
from vswitchctl.topology.queries.nat import outer_ranges

NAT_USES = {"nat": "source NAT", "floating": "a floating IP", "forwards": "a port forward"}


class Claim(NamedTuple):
    """Addresses for which the switch replies in a network. `entity` and `use` say where they come from."""

    network: str
    version: int
    addresses: Range
    entity: EntityId
    use: str

    def covers(self, address: IPv4Address | IPv6Address) -> bool:
        return address.version == self.version and int(address) in self.addresses


def list_claims(topology: Topology, networks: Collection[str]) -> Iterator[Claim]:
    """Yield the addresses of the routers and the services in some networks. An address can occur twice."""

    def claim(network: str, text: str, use: str) -> Claim:
        address = ip_address(text)
        return Claim(
            network, address.version, Range(int(address), int(address)), Section.NETWORKS.id(network), use
        )

    for name, router in topology.routers.items():
        if router.outside not in networks:
            continue
        for addresses, key in outer_ranges(router):
            yield Claim(router.outside or "", 4, addresses, Section.ROUTERS.id(name), NAT_USES[key])
    for network in networks:
        for gateway in topology.networks[network].gateway:
            yield claim(network, gateway, "the gateway")
        for service in service_addresses(topology, network):
            if str(service.address) == topology.networks[network].host_ip:
                continue  # The service takes only DHCP and DNS at this address.
            yield claim(network, str(service.address), "the DHCP and DNS service")
