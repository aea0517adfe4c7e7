"""Find the rules that cannot apply to a NIC that must stay in the bridge of an adopted network."""

from collections.abc import Iterable, Iterator

from vswitchctl.model.document.topology import Written
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.joined_nics import find_port_group
from vswitchctl.topology.queries.adopted import has_rules
from vswitchctl.topology.resolved.references import vm_references


def find_unenforceable_rules(declared: Written, nics: Iterable[JoinedNic]) -> Iterator[Issue]:
    """Yield an error for each such NIC with rules in its port group, or with a port forward."""
    for nic in nics:
        network = declared.networks.get(nic.network)
        if not nic.needs_linux_bridge or network is None:
            continue
        reason, remedy = nic.stored_problem or ("", "")
        name, group = find_port_group(network, nic.portgroup)
        if group is not None and has_rules(declared, group):
            message = f"the rules of port group '{name}' cannot apply to VM '{nic.name}', because {reason}"
            remedy += ", or give the NIC a port group without rules"
            yield Issue(("networks", nic.network, "portgroups", name), message, remedy)
        for reference in vm_references(declared, [nic]):
            if reference.member and any(map(Section.ROUTERS.has, reference.used_by)):
                message = f"the router cannot forward to VM '{nic.name}', because {reason}"
                yield Issue(("routers",), message, remedy)
