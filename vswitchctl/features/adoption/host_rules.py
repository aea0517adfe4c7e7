"""Keep an adoption from silently voiding the rules that the host's firewall has for the VMs.

Adopted VMs leave the Linux bridge, so the firewall sees neither the packets between them nor their ports. A
change that adopts a network, or a further VM of a Linux bridge, beside such rules therefore needs consent.
While they exist, every plan warns of them, and `status` reports a problem, which ends when that warning is
accepted. The VMs are never given back automatically, because that would void their ACLs instead.
"""

from collections.abc import Iterator
from typing import Final

from vswitchctl.changes.feature_hooks import HostPlan
from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.drivers.bridged_drops.bridge import find_bypassed_rules
from vswitchctl.errors import ApplyError
from vswitchctl.features.adoption.candidates import list_candidates
from vswitchctl.features.adoption.draft import FUTURE_TAP
from vswitchctl.features.adoption.joining import name_bridge_settings
from vswitchctl.model.concerns import Concern, concerning
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.acceptances import WarningKey, accepted_reason
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Health
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.queries.adopted import adopted_networks, list_external_bridges
from vswitchctl.topology.similar_names import list_some

CODE: Final = "firewall-bypassed"


def _list_warnings(stored: Stored, host: str, domains: ObservedDomains) -> Iterator[WarningView]:
    topology = stored.topology
    for network in adopted_networks(topology) if stored.hosts <= {host} else ():
        for bridge in list_external_bridges(topology, network):
            finding = _describe_rules(topology, network, bridge, domains)
            if finding is None:
                continue
            message, concern = finding
            key = WarningKey(CODE, topology.name, Section.NETWORKS.id(network))
            accept = shell_command("vswitchctl warning accept", CODE, key.object)
            yield WarningView(
                code=CODE,
                entity=key.entity,
                message=message,
                remedy="First write those rules as ACLs in the topology's file, and keep the host's rules "
                "until the ACLs work. 'vswitchctl status' reports them until you then delete them, or run: "
                f"{accept} --reason TEXT",
                concern=concern,
            )


def _describe_rules(
    topology: Topology, network: str, bridge: str, domains: ObservedDomains
) -> tuple[str, Concern] | None:
    ports = frozenset([FUTURE_TAP, *_list_moved_ports(topology, network, bridge, domains)])
    try:
        found = find_bypassed_rules(bridge, topology.networks[network].subnets, ports)
    except (ApplyError, OSError) as error:
        message = f"the host's firewall may have rules that do not act on the VMs of {bridge} once they are"
        return f"{message} adopted, but it cannot be read: {error}", concerning("unreadable")
    phrases = []
    if found.drops:
        chains = list_some([drop.chain for drop in found.drops])
        phrases.append(f"may drop packets between the VMs of {bridge} in chain {chains}")
    if found.ports:
        named = list_some([f"'{port.pattern}' in chain {port.chain}" for port in found.ports])
        phrases.append(f"selects VMs of {bridge} by the bridge port {named}")
    if not phrases:
        return None
    names = [f"{chain} {detail}" for chain, detail in (*found.drops, *found.ports)]
    message = f"the host's firewall {', and '.join(phrases)}, but such rules do not act on adopted VMs"
    return message, concerning("chains", *names)


def _list_moved_ports(
    topology: Topology, network: str, bridge: str, domains: ObservedDomains
) -> Iterator[str]:
    """Yield the TAP devices that leave a bridge. Only a libvirt network gives up the undeclared VMs too."""
    takes_all = topology.networks[network].libvirt
    declared = {mac for node in topology.nodes.values() if isinstance(node, Vm) for mac in node.nics}
    for candidate in list_candidates(domains, [bridge], ()):
        for _, nic in candidate.guests:
            if nic.device and not name_bridge_settings(nic) and (takes_all or nic.mac in declared):
                yield nic.device


def _list_taken(declared: Topology, network: str) -> Iterator[tuple[object, ...]]:
    """Yield the bridge that a network takes its VMs from, and each NIC that leaves it only if declared."""
    takes_all = declared.networks[network].libvirt
    yield network, takes_all, *list_external_bridges(declared, network)
    for name, key, node in () if takes_all else index_nodes(declared).members.get(network, ()):
        if isinstance(node, Vm):
            yield network, declared.endpoint_mac(f"{name}:{key}")


def _list_new_adoptions(change: PlannedChange) -> Iterator[Risk]:
    if change.keeps_layout:
        return
    declared = change.declared.topology
    former = set()
    if change.before is not None:
        before = change.before.declared
        former = {taken for network in adopted_networks(before) for taken in _list_taken(before, network)}
    for network in adopted_networks(declared):
        if not former.issuperset(_list_taken(declared, network)):
            yield Risk(change.declared.home, Section.NETWORKS.id(network))


def _find_in_change(change: PlannedChange) -> Iterator[WarningView]:
    return _list_warnings(change.after, change.loop.host, change.read_domains())


FIREWALL_BYPASSED: Final = Harm(CODE, _find_in_change, _list_new_adoptions)


def warn_of_host_rules(plan: HostPlan) -> Iterator[WarningView]:
    return _list_warnings(plan.stored, plan.host, plan.domains)


def observe_host_rules(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        if sources.loop.domains is None or not adopted_networks(stored.topology):
            continue
        name = stored.topology.name
        for warning in _list_warnings(stored, snapshot.host, sources.loop.domains.read()):
            if accepted_reason(sources.read_acceptances(), WarningKey(CODE, name, warning.entity), warning):
                continue
            yield Fault(
                kind="libvirt",
                name=Section.NETWORKS.name_of(warning.entity),
                topology=name,
                entity=warning.entity,
                severity=Health.DEGRADED,
                reason=warning.message,
                remedy=warning.remedy,
                cause=f"{CODE}:{snapshot.host}:{name}/{warning.entity}",
            )
