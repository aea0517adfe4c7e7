"""Report an adopted libvirt network that is missing, and rules that cannot apply."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, check_on_request
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.features.adoption.host_rules import observe_host_rules
from vswitchctl.features.adoption.later_vms import judge_later_vms
from vswitchctl.features.adoption.lost_nat import observe_nat, warn_of_unknown_nat
from vswitchctl.features.adoption.stopped_networks import check_stopped, observe_stopped
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_word
from vswitchctl.topology.queries.adopted import find_external_bridge
from vswitchctl.topology.queries.nat import inner_address
from vswitchctl.topology.queries.vm_references import named_ends
from vswitchctl.topology.resolved.references import list_references
from vswitchctl.topology.unenforceable_rules import find_unenforceable_rules


def observe_later_vms(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    if sources.loop.domains is None:
        return
    for stored in snapshot.topologies:
        yield from judge_later_vms(stored.topology, snapshot.intent, sources.loop.domains.read())


def check_adopted(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Only warn of a missing network, because tools such as Vagrant delete theirs while they need none."""
    for stored in snapshot.topologies:
        warning = partial(Fault, area="libvirt", severity=Health.DEGRADED, topology=stored.topology.name)
        for facts in stored.adopted:
            network = stored.declared.networks.get(facts.network)
            if network is not None and network.is_libvirts and not facts.libvirt:
                yield warning(
                    check="adopted network",
                    reason=f"no VM joins network {facts.network}, because libvirt has no network "
                    f"'{libvirt_name(facts.network, network)}'",
                    remedy="create it in libvirt, or correct the network's key 'libvirt'",
                    entity=Section.NETWORKS.id(facts.network),
                    concern=concerning("network", facts.network),
                )
        for issue in find_unenforceable_rules(stored.declared, stored.joined_nics):
            yield warning(
                check="adopted filters",
                reason=issue.message,
                remedy=issue.remedy,
                concern=concerning("rules", issue.message),
            )
        for vm in sorted(set(_list_targets_without_address(stored.topology))):
            yield warning(
                check="adopted forwards",
                reason=f"the router forwards nothing to VM '{vm}', because that has neither a lease nor an "
                "entry under 'addresses'",
                remedy="if the VM does not use DHCP, run: "
                f"vswitchctl vm address {stored.topology.name} {shell_word(vm)} ADDRESS",
                concern=concerning("forward", vm),
            )


def _list_targets_without_address(topology: Topology) -> Iterator[str]:
    """Yield the adopted VMs that a port forward or a floating IP names, but whose address is unknown."""
    for _, name in list_references(topology, Section.ROUTERS):
        for end in named_ends(topology, name)[:1]:
            nic = topology.interface(end)
            if nic is None or not topology.networks[nic.network].adopted:
                continue
            # A libvirt network that is stopped has no bridge and no leases.
            if find_external_bridge(topology, nic.network) and inner_address(topology, end) is None:
                yield name


def _create(sources: HealthSources) -> FeatureHealth:
    return FeatureHealth(
        checks=(
            Check(observe_nat, ("libvirt",)),
            Check(partial(observe_host_rules, sources), ("libvirt",)),
            check_on_request(warn_of_unknown_nat),
            Check(partial(observe_stopped, sources), ("libvirt",)),
            Check(partial(observe_later_vms, sources), ("vm-interface",)),
            check_on_request(check_adopted),
            check_on_request(partial(check_stopped, sources)),
        )
    )


HOOKS = HealthHooks(_create)
