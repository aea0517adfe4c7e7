"""Warn about a port forward whose target has ACLs that admit no client from outside."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache, partial

from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_portgroup
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP
from vswitchctl.model.topology import Interface, PortGroup, Router, Topology
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.services import services
from vswitchctl.topology.queries.nat import inner_ends, split_port
from vswitchctl.topology.queries.vm_references import parse_reference


def warn_about_forwards(topology: Topology, stored: Stored | None) -> Iterator[WarningView]:
    for name, router in topology.routers.items():
        open_services = cache(partial(_find_open_services, topology, router))
        for forward in router.forwards:
            for text in forward.to:
                target, port = split_port(topology, text)
                ports = port or forward.port
                wanted = services(forward.protocol, [ports])
                users = _find_policy_users(topology, router, target, stored)
                if not users or any(user.audit or wanted & open_services(user.acls) for user in users):
                    continue
                yield WarningView(
                    code="forward-blocked",
                    entity=Section.ROUTERS.id(name),
                    message=f"port {forward.port} is forwarded to {text}, whose ACLs block every "
                    "outside client",
                    remedy="put a rule such as {direction: in, action: allow, "
                    f"protocol: {forward.protocol}, ports: {ports}}} at the top of ACL '{users[0].acls[0]}'",
                    concern=concerning("acl", f"{forward.protocol}/{forward.port}/{text}"),
                )


def _find_policy_users(
    topology: Topology, router: Router, target: str, stored: Stored | None
) -> Sequence[Interface | PortGroup]:
    """Return the target's interface or port group, or all port groups that a future VM could choose."""
    vm = parse_reference(target)
    ends = inner_ends(topology, router, target)
    if ends or vm is None:
        return list(filter(None, map(topology.interface, ends)))
    groups = {DEFAULT_GROUP: PortGroup(), **topology.networks[vm.network].portgroups}
    chosen = {
        nic.portgroup or DEFAULT_GROUP
        for nic in (stored.joined_nics if stored else ())
        if nic.network == vm.network and nic.domain_name == vm.domain_name
    }
    return [group for name, group in groups.items() if name in chosen or not chosen]


def _find_open_services(topology: Topology, router: Router, acls: tuple[str, ...]) -> Ranges:
    """Return the services that may be open to some outside client. In doubt, a service counts as open."""
    rules = [rule for acl in acls for rule in topology.acls[acl] if rule.direction == "in"]
    if not rules:
        return services("any")
    undecided = services("any")
    opened = list[tuple[int, int]]()
    for rule in rules:
        peer = rule.peer
        network = split_portgroup(peer.portgroup).network if peer.portgroup else peer.network
        matched = services(rule.protocol, rule.ports)
        if rule.action == "allow" and network not in router.networks:
            opened += (matched & undecided).pairs()
        elif peer.outside or not peer.named:
            undecided -= matched
    return Ranges.of(opened)
