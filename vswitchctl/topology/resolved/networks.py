"""Resolve what a network offers its endpoints, whether the topology or libvirt provides it."""

from dataclasses import dataclass
from ipaddress import ip_interface

from vswitchctl.model.document.networks import Network
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.domains import LibvirtServices
from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.queries.dhcp import domain_of
from vswitchctl.topology.queries.routing import router_of


@dataclass(frozen=True, slots=True, eq=False)
class ResolvedNetwork:
    """A network of the effective topology. `libvirt` has the facts of an adopted libvirt network."""

    stored: Stored
    name: str
    settings: Network
    libvirt: AdoptedFacts | None

    @property
    def gateways(self) -> tuple[str, ...]:
        """Return the addresses to which the endpoints send their packets for other networks.

        The VMs of an adopted network use the host's, also for the packets that a router then takes.
        """
        if self.libvirt is None:
            return self.settings.gateway
        if not self.libvirt.forward and self.name not in router_of(self.stored.topology):
            return ()
        return tuple(str(ip_interface(text).ip) for text in self.libvirt.addresses)

    @property
    def libvirts_services(self) -> LibvirtServices | None:
        """Return what libvirt offers the VMs, unless the topology's own service has taken its place."""
        return self.libvirt.services if self.libvirt is not None and self.settings.dhcp is None else None

    @property
    def has_dhcp(self) -> bool:
        services = self.libvirts_services
        return services.has_dhcp if services else self.settings.dhcp is not None

    @property
    def domain(self) -> str:
        """Return the DNS domain that DHCP gives the endpoints, or ''."""
        if not self.has_dhcp:
            return ""
        services = self.libvirts_services
        return services.domain if services else domain_of(self.name, self.settings)

    @property
    def libvirts_resolver(self) -> str:
        """Return the address at which libvirt answers DNS queries, or ''."""
        services = self.libvirts_services
        return (self.settings.host_ip or "") if services and services.has_dns else ""

    @property
    def is_masqueraded_by_libvirt(self) -> bool:
        return self.libvirt is not None and self.libvirt.forward == "nat"


def resolve_network(stored: Stored, name: str) -> ResolvedNetwork:
    settings = stored.topology.networks[name]
    known = (facts for facts in stored.adopted if facts.network == name and facts.addresses)
    return ResolvedNetwork(stored, name, settings, next(known, None) if settings.is_libvirts else None)
