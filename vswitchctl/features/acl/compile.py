"""Attach compiled ACLs to ports and bridges.

A port refers to its rules by an ID, so editing a rule usually does not change the port's settings.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.compiler.cache import Step, step
from vswitchctl.compiler.endpoints import Endpoint
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.forwarding_inputs import host_endpoints
from vswitchctl.compiler.inputs import LAYOUT, RULE_PLACES, TAGS, TOPOLOGY, ZONES
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers, switch_ports
from vswitchctl.features.acl.compile_local_links import local_links
from vswitchctl.features.acl.compile_rules import AclSets
from vswitchctl.model.switch import AclSet, Coverage, PortAcl, SwitchPort
from vswitchctl.topology.queries.hashed_numbers import Names, number_acl_sets

set_numbers = Step(number_acl_sets, LAYOUT, compare=True)
compiled_sets = Step(AclSets.__call__, Step(AclSets), TOPOLOGY, set_numbers, RULE_PLACES, TAGS)


@step(compiled_sets, compare=True)
def _coverage(acl_sets: Sequence[AclSet]) -> dict[int, Coverage]:
    return {acl_set.number: acl_set.coverage for acl_set in acl_sets}


@step(host_endpoints, ZONES, set_numbers, _coverage, compare=True)
def _interface_acls(
    endpoints: Mapping[str, Endpoint],
    zones: Mapping[str, int],
    numbers: Mapping[Names, int],
    coverage: Mapping[int, Coverage],
) -> tuple[dict[str, PortAcl], set[str]]:
    """Return the ACL settings of each interface, and the interfaces that cannot be filtered.

    An interface with ACLs cannot be filtered if it has no conntrack zone.
    """
    acls = {}
    without_zone = set()
    for end, endpoint in endpoints.items():
        names = endpoint.interface.acls
        if names:
            if end in zones:
                number = numbers[names]
                serves_dhcp = endpoint.interface.dhcp_server
                acls[end] = PortAcl(endpoint.owner, zones[end], number, coverage[number], serves_dhcp)
            else:
                without_zone.add(end)
    return acls, without_zone


@step(_interface_acls, port_numbers)
def _port_acls(interfaces: tuple[dict[str, PortAcl], set[str]], ports: PortNumbers) -> dict[str, PortAcl]:
    """Return the ACLs of each port.

    Raise KeyError if a port has ACLs but no conntrack zone, because the port would not be filtered.
    """
    acls, without_zone = interfaces
    if without_zone:
        for _, end in ports:
            if end in without_zone:
                raise KeyError(end)
    return acls


class _SetUse(NamedTuple):
    """The ID of an ACL set that a port uses, and whether the port is in audit mode."""

    number: int
    audit: bool


@step(switch_ports, compare=True)
def _used_numbers(bridges: Mapping[str, Sequence[SwitchPort]]) -> dict[str, set[_SetUse]]:
    """Return the ACL sets that the ports of each bridge use."""
    return {bridge: _set_uses(ports) for bridge, ports in bridges.items()}


def _set_uses(ports: Sequence[SwitchPort]) -> set[_SetUse]:
    # Remove the duplicates first, because a plain tuple is cheaper to create for each port.
    pairs = {
        (port.acl.set, port.interface is not None and port.interface.audit)
        for port in ports
        if port.acl is not None
    }
    return {_SetUse(number, audit) for number, audit in pairs}


@step(compiled_sets, _used_numbers)
def _bridge_sets(
    acl_sets: Sequence[AclSet], used: Mapping[str, set[_SetUse]]
) -> dict[str, tuple[AclSet, ...]]:
    """Return the ACL sets of each bridge. A set is audited if any of its ports there is in audit mode."""
    sets_by_bridge = {}
    for bridge, uses in used.items():
        selected = []
        for acl_set in acl_sets:
            if _SetUse(acl_set.number, audit=True) in uses:
                selected.append(replace(acl_set, audited=True))
            elif _SetUse(acl_set.number, audit=False) in uses:
                selected.append(acl_set)
        sets_by_bridge[bridge] = tuple(selected)
    return sets_by_bridge


HOOKS = CompileHooks(
    port_fields={"acl": _port_acls}, flow_only_fields={"acl_sets": _bridge_sets, "local_links": local_links}
)
