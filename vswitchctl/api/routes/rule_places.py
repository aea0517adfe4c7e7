"""API routes that list the users of the ACLs of a topology, and say where a new rule belongs."""

from collections.abc import Collection
from typing import Annotated, Literal

from fastapi import Query

from vswitchctl.api.dependencies import HostDep
from vswitchctl.api.forward_rules import judge_forward
from vswitchctl.api.noun_router import noun_router
from vswitchctl.errors import NotFound
from vswitchctl.features.acl.placement import choose_place, list_users
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.nat import Ports
from vswitchctl.model.views.rule_places import AclUser, ForwardRules, RulePlace
from vswitchctl.topology.resolved.listed import as_listed
from vswitchctl.topology.similar_names import suggest_name

router = noun_router("topologies", "/topologies")


@router.get("/{topology}/acls:users")
def acl_users(topology: str, host: HostDep) -> tuple[AclUser, ...]:
    """List the port groups and the declared interfaces that have ACLs."""
    return tuple(list_users(host.inventory.stored(topology).declared))


@router.get("/{topology}/acls:place")
def rule_place(
    topology: str,
    host: HostDep,
    acl: Annotated[
        list[str], Query(description="The ACLs to choose from. The least shared one is preferred.")
    ],
    direction: Annotated[Literal["in", "out"], Query(description="The direction of the new rule.")],
    action: Annotated[Literal["allow", "deny", "reject"], Query(description="Its action.")] = "allow",
    stateful: Annotated[bool, Query(description="Whether it tracks connections.")] = True,
    before: Annotated[
        int | None, Query(ge=0, description="The index of a rule that it must override.")
    ] = None,
) -> RulePlace:
    """Return the place of a new rule, as `acl add` chooses it."""
    declared = host.inventory.stored(topology).declared
    for name in acl:
        _require(topology, "ACL", name, declared.acls)
    rule = Rule.model_validate({"direction": direction, "action": action, "stateful": stateful})
    return choose_place(declared, acl, rule, before)


@router.get("/{topology}/forwards:rules")
def forward_rules(
    topology: str,
    host: HostDep,
    router: Annotated[str, Query(description="The router of the port forward.")],
    to: Annotated[list[str], Query(description="Its targets, as in the topology file.")],
    port: Annotated[
        Ports | None, Query(description="Its outside ports. Omit them for a floating IP.")
    ] = None,
    protocol: Annotated[Literal["tcp", "udp", "sctp"], Query(description="Its protocol.")] = "tcp",
    replaces: Annotated[
        int | None, Query(ge=0, description="The index of the forward, if the router has it already.")
    ] = None,
) -> ForwardRules:
    """Return the ACL rules that a port forward lacks, and those that exist only for it."""
    stored = as_listed(host.inventory.stored(topology))
    _require(topology, "router", router, stored.topology.routers)
    return judge_forward(stored, router, to, protocol, port or "", replaces)


def _require(topology: str, noun: str, name: str, known: Collection[str]) -> None:
    if name not in known:
        raise NotFound(
            f"topology '{topology}' has no {noun} named '{name}'", suggest_name(name, known, "choose from")
        )
