"""Report an adopted libvirt network that is stopped, which is a problem while VMs run in it."""

from collections.abc import Iterator

from vswitchctl.compiler.vm_nics import running_nics
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.similar_names import list_some


def observe_stopped(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        for facts in stored.adopted:
            if vms := _list_unserved_vms(sources, stored, facts):
                yield Fault(
                    kind="libvirt",
                    name=facts.network,
                    topology=stored.topology.name,
                    entity=Section.NETWORKS.id(facts.network),
                    severity=Health.DOWN,
                    reason=f"libvirt's network is stopped, so these running VMs have no gateway, DHCP, DNS "
                    f"or port forward: {list_some(vms)}",
                    remedy=f"Run: {shell_command('virsh net-start', facts.libvirt)}",
                    cause=f"stopped-network:{snapshot.host}:{stored.topology.name}/{facts.network}",
                )


def check_stopped(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Only warn of a stopped network in which no VM runs."""
    for stored in snapshot.topologies:
        for facts in stored.adopted:
            if facts.libvirt and not facts.bridge and not _list_unserved_vms(sources, stored, facts):
                yield Fault(
                    area="libvirt",
                    check="adopted network",
                    severity=Health.DEGRADED,
                    reason=f"network {facts.network} has no gateway, DHCP or DNS while libvirt's is stopped",
                    remedy=f"run: {shell_command('virsh net-start', facts.libvirt)}",
                    topology=stored.topology.name,
                    entity=Section.NETWORKS.id(facts.network),
                    concern=concerning("network", facts.network),
                )


def _list_unserved_vms(sources: HealthSources, stored: Stored, facts: AdoptedFacts) -> list[str]:
    """Return the VMs that run in an adopted libvirt network that is stopped."""
    if not facts.libvirt or facts.bridge or sources.loop.domains is None:
        return []
    running = running_nics(stored.topology, sources.loop.domains.read())
    return sorted({vm.domain.name for vm in running if vm.nic.source == facts.libvirt})
