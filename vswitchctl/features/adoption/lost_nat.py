"""Report an adopted libvirt network that has lost its NAT, as it does when the firewall is reloaded."""

from collections.abc import Iterator
from ipaddress import ip_interface

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.drivers.firewall_copy.copy import Unknown
from vswitchctl.drivers.firewall_copy.questions import WayOutOfSubnet, ask
from vswitchctl.drivers.libvirt.units import restart_command
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.views.health import LOST_NAT, Health


def observe_nat(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Advise a restart, because no call makes libvirt create its firewall chains a second time.

    virNetworkUpdate and SIGHUP add the rules again, but fail without the chains (networkSetupPrivateChains
    in src/network/bridge_driver_linux.c of libvirt 9.0 and 11.3).
    """
    for topology, facts in _list_nat_networks(snapshot):
        try:
            is_lost = _lacks_nat(facts)
        except Unknown:  # `warn_of_unknown_nat` reports that.
            continue
        if is_lost:
            yield Fault(
                kind="libvirt",
                name=facts.network,
                topology=topology,
                entity=Section.NETWORKS.id(facts.network),
                severity=Health.DOWN,
                reason=f"the VMs of network {facts.network} do not reach the outside, because libvirt's NAT "
                "rules are missing, as they are after a reload of the firewall",
                remedy=f"To restore them without stopping a VM, run: {restart_command()}",
                cause=f"{LOST_NAT}{snapshot.host}:{topology}/{facts.network}",
            )


def warn_of_unknown_nat(snapshot: HealthSnapshot) -> Iterator[Fault]:
    for topology, facts in _list_nat_networks(snapshot):
        try:
            _lacks_nat(facts)
        except Unknown as error:
            yield Fault(
                area="libvirt",
                check="adopted NAT",
                code="firewall-unknown",
                topology=topology,
                entity=Section.NETWORKS.id(facts.network),
                severity=Health.DEGRADED,
                reason=f"it is unknown whether network {facts.network} has its NAT, because {error.message}",
                remedy=f"if its VMs do not reach the outside, run: {restart_command()}",
                concern=concerning("nat", facts.network),
            )


def _list_nat_networks(snapshot: HealthSnapshot) -> Iterator[tuple[str, AdoptedFacts]]:
    for stored in snapshot.topologies:
        for facts in stored.adopted:
            if facts.network in stored.topology.networks and facts.forward == "nat" and facts.bridge:
                yield stored.topology.name, facts


def _lacks_nat(facts: AdoptedFacts) -> bool:
    """Check only IPv4, because libvirt by default routes IPv6 without NAT. Raises Unknown."""
    for address in (ip_interface(one) for one in facts.addresses if ":" not in one):
        way = ask(WayOutOfSubnet(facts.bridge, address), is_periodic=True)
        # With <forward dev=...>, libvirt's rules are complete although they close the default route.
        is_closed_by_libvirt = any("libvirt" in str(drop.chain).lower() for drop in way.drops)
        if way.is_routed and not way.is_masqueraded and not is_closed_by_libvirt:
            return True
    return False
