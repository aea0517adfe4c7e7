"""Find the ACL rules that a port forward lacks, and those that exist only for it."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from vswitchctl.features.acl.placement import choose_place, matches_everything
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.interfaces import PortGroup
from vswitchctl.model.document.topology import Topology, Written
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP
from vswitchctl.model.views.rule_places import ForwardRule, ForwardRules
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.topology.queries.through_host import port_range
from vswitchctl.topology.resolved.nat import NatTarget, nat_entries, resolve_target

_WITHOUT_EFFECT = {"description", "log"}
"""The fields of a rule that have no effect on the traffic that it admits."""


class _Receiver(NamedTuple):
    """A target with its ACLs, and the traffic that it gets. `ports` is empty for a floating IP."""

    name: str
    acls: tuple[str, ...]
    is_audited: bool
    protocol: str
    ports: str

    @property
    def rule(self) -> Rule:
        """Return the rule that admits exactly this traffic."""
        match = {"protocol": self.protocol, "ports": self.ports, "from": "outside"}
        return Rule.model_validate({"direction": "in", "action": "allow", **match})


class _Placed(NamedTuple):
    acl: str
    position: int
    rule: Rule


def judge_forward(
    stored: Stored, router_name: str, targets: Sequence[str], protocol: str, ports: str, replaced: int | None
) -> ForwardRules:
    """Compare a forward with the ACLs of its targets. `replaced` is its index, if the router has it."""
    topology = stored.topology
    resolved = [resolve_target(topology, topology.routers[router_name], text) for text in targets]
    receivers = list(_list_receivers(topology, resolved, protocol, ports))
    shared = set[ForwardRule]()
    for other in nat_entries(topology):
        if other.forward and (other.router_name, other.number - 1) != (router_name, replaced):
            for receiver in _list_receivers(
                topology, other.targets, other.forward.protocol, other.forward.port
            ):
                shared.update(_list_own(topology, receiver))
    forwarded = [receiver for receiver in receivers if receiver.ports]
    own = [rule for receiver in forwarded for rule in _list_own(topology, receiver) if rule not in shared]
    missing = filter(None, (_find_missing(stored.declared, receiver) for receiver in forwarded))
    return ForwardRules(
        missing=without_duplicates(missing),
        own=without_duplicates(own),
        unguarded=tuple(receiver.name for receiver in receivers if _is_unguarded(topology, receiver)),
    )


def _list_receivers(
    topology: Topology, targets: Iterable[NatTarget], protocol: str, ports: str
) -> Iterator[_Receiver]:
    """Yield the interfaces of the targets. A VM that has not joined is expected in the default port group."""
    for target in targets:
        inner_ports = str(target.port) if 0 < target.port <= 0xFFFF else ports
        for interface in filter(None, map(topology.interface, target.ends)):
            yield _Receiver(target.name, interface.acls, interface.audit, protocol, inner_ports)
        if target.vm and not target.ends and target.vm.network in topology.networks:
            group = topology.networks[target.vm.network].portgroups.get(DEFAULT_GROUP, PortGroup())
            yield _Receiver(target.name, group.acls, group.audit, protocol, inner_ports)


def _list_inbound(topology: Topology, receiver: _Receiver) -> Iterator[_Placed]:
    for acl in receiver.acls:
        for position, rule in enumerate(topology.acls.get(acl, ())):
            if rule.direction == "in":
                yield _Placed(acl, position, rule)


def _covers(rule: Rule, receiver: _Receiver) -> bool:
    """Check whether a rule has the protocol and all ports of the receiver's traffic."""
    if not receiver.ports:
        return rule.protocol == "any"
    wanted = port_range(receiver.ports)
    ranges = [port_range(str(ports)) for ports in rule.ports]
    has_ports = not ranges or any(wanted[0] in ports and wanted[-1] in ports for ports in ranges)
    return rule.protocol in ("any", receiver.protocol) and has_ports


def _find_deciding(topology: Topology, receiver: _Receiver) -> _Placed | None:
    """Return the first rule that matches the traffic of every outside client."""
    for placed in _list_inbound(topology, receiver):
        peer = placed.rule.peer
        if _covers(placed.rule, receiver) and (peer.outside or not peer.named):
            return placed
    return None


def _is_unguarded(topology: Topology, receiver: _Receiver) -> bool:
    if receiver.is_audited or not any(_list_inbound(topology, receiver)):
        return True
    deciding = _find_deciding(topology, receiver)
    return deciding is not None and deciding.rule.action == "allow" and matches_everything(deciding.rule)


def _list_own(topology: Topology, receiver: _Receiver) -> Iterator[ForwardRule]:
    wanted = receiver.rule.model_dump(exclude=_WITHOUT_EFFECT)
    for acl, position, rule in _list_inbound(topology, receiver):
        if rule.model_dump(exclude=_WITHOUT_EFFECT) == wanted:
            yield ForwardRule(acl=acl, index=position, ports=receiver.ports)


def _find_missing(topology: Written, receiver: _Receiver) -> ForwardRule | None:
    """Find the place for the missing rule, after the rules that block particular clients.

    A stateless rule would need another for the replies, so such a case is left to the warning of the plan.
    """
    inbound = list(_list_inbound(topology, receiver))
    deciding = _find_deciding(topology, receiver)
    if not inbound or receiver.protocol == "sctp":
        return None
    if deciding and (deciding.rule.action == "allow" or not deciding.rule.stateful):
        return None
    relevant = [placed for placed in inbound if _covers(placed.rule, receiver)]
    admitted = [placed.rule.peer for placed in relevant if placed.rule.action == "allow"]
    overrides = any(peer.cidr or peer.group for peer in admitted)
    if deciding:
        overrides = overrides or bool(deciding.rule.ports)
        return ForwardRule(
            acl=deciding.acl, index=deciding.position, ports=receiver.ports, overrides=overrides
        )
    blocking = [receiver.acls.index(placed.acl) for placed in relevant if placed.rule.action != "allow"]
    place = choose_place(topology, receiver.acls[max(blocking, default=0) :], receiver.rule)
    return ForwardRule(acl=place.acl, index=place.index, ports=receiver.ports, overrides=overrides)
