"""Report missing libvirt networks, NICs that could not join, and obsolete networks still in use."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.features.libvirt_networks.network_state import find_obsolete_networks, find_obstacle
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.health import Health
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks

_fault = partial(Fault, area="libvirt", severity=Health.DEGRADED)


def libvirt_network_faults(intent: Intent, host: str, domains: ObservedDomains) -> Iterator[Fault]:
    """Yield `vswitchctl doctor` warnings about this host's libvirt networks and their VM NICs."""
    wanted = list_desired_libvirt_networks(host, *intent.values())
    uris = {item.uri for item in domains.networks} | {item.uri for item in domains.domains}
    problems = {}
    for name, stored in intent.items():
        for entity, refusal in stored.refused_nics.items():
            problems[Owner(name, entity)] = refusal.reason, refusal.remedy
    is_down = domains.silent and uris <= domains.silent.keys()  # The health of libvirt reports that.
    for owner, declared in wanted.items():
        obstacle = find_obstacle(declared, uris, domains)
        if obstacle and not is_down:
            problems[owner] = obstacle.message, obstacle.remedy
    for owner, (problem, known_remedy) in sorted(problems.items()):
        remedy = known_remedy or f"to see the details, run: vswitchctl show topology {owner.topology}"
        yield _fault(check="members", reason=f"{owner.text}: {problem}", remedy=remedy)
    for name, stored in intent.items():
        for claim in stored.refused_claims:
            yield _fault(check="members", reason=f"{name}: {claim.text}", remedy=claim.remedy)
    for network, users in find_obsolete_networks(wanted.values(), domains):
        if users:
            yield _fault(
                check="members",
                reason=(
                    f"the libvirt network '{network.name}' is no longer in any topology and has no "
                    f"connectivity, but these VMs still use it: {', '.join(users)}"
                ),
                remedy="move the VMs to another network, so that the daemon can delete the old network",
            )
