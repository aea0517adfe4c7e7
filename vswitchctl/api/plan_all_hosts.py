"""Preview a topology change: ask each host what it would change, and merge the replies."""

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from typing import Annotated

from fastapi import Query, Request
from pydantic import BaseModel

from vswitchctl.api.dependencies import caller_of
from vswitchctl.api.fan_out import Peers, is_of_one, peers_of, question_of
from vswitchctl.api.peer_plans import PeerPlans, PlanRequest
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
from vswitchctl.diagnostics.doctor.hosts import SPLIT_REMEDY, describe_split_brain
from vswitchctl.errors import InvalidTopology, NotFound, RetryableError, VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.warnings import WarningView

Brief = Annotated[
    bool, Query(description="If true, ask the other hosts only if the change can interrupt traffic.")
]


def planned(
    request: Request,
    hosts: AbstractSet[str],
    *,
    own: Callable[[], PlanView],
    body: BaseModel | None = None,
    change: PlanRequest | None = None,
    brief: bool = False,
) -> PlanView:
    """Ask every affected host what a topology update would change, and merge the replies.

    `hosts` must include the hosts of both the old and the new topology. Unreachable hosts cause only a
    warning. If possible, a host receives only the difference from the stored topology (`change`). Otherwise,
    the host receives the original request with its complete `body`.

    `own` computes the plan of this host. With `brief`, the other hosts are asked only if that plan shows that
    the change can interrupt traffic.
    """
    peers = peers_of(request)
    # If the caller is another daemon, omit the topology diff, which the caller computes itself.
    if caller_of(request).host:
        return _with_database_id(own(), peers).model_copy(update={"declared": None})
    if is_of_one(request):
        return _with_database_id(own(), peers)
    return plan_on_hosts(peers, hosts, question_of(request), own=own, body=body, change=change, brief=brief)


def plan_on_hosts(
    peers: Peers,
    hosts: AbstractSet[str],
    question: PeerRequest,
    *,
    own: Callable[[], PlanView],
    body: BaseModel | None = None,
    change: PlanRequest | None = None,
    brief: bool = False,
) -> PlanView:
    """Do the work of `planned` without a client's request. `question` names the route of the plan."""
    other_hosts = hosts - {peers.host}
    if not peers.host or not other_hosts:
        return _with_database_id(own(), peers)
    if brief:
        own_plan = own()
        may_interrupt = own_plan.may_cut_connections or own_plan.interruptions
        if not may_interrupt:
            return _with_database_id(own_plan, peers).located(peers.host)
        replies = PeerPlans(peers, question, other_hosts, body, change)
    else:
        # Start the requests first, so that all hosts compute their plans at the same time.
        replies = PeerPlans(peers, question, other_hosts, body, change)
        own_plan = own()
    local_plan = _with_database_id(own_plan, peers).located(peers.host)
    peer_plans = {
        host: _plan_from_reply(host, reply, local_plan) for host, reply in replies.results().items()
    }
    stored_hosts = peers.registered()
    all_plans = {peers.host: local_plan, **peer_plans}
    databases = {
        host: (plan.database, stored_hosts[host].address)
        for host, plan in all_plans.items()
        if host in stored_hosts
    }
    split_brain = describe_split_brain(databases)
    if split_brain:
        warning = WarningView(code="split-brain", message=split_brain, remedy=SPLIT_REMEDY)
        local_plan = local_plan.model_copy(update={"warning_details": (warning, *local_plan.warning_details)})
    return local_plan.beside(*peer_plans.values())


def _with_database_id(plan: PlanView, peers: Peers) -> PlanView:
    """Add this host's database ID to a plan.

    The IDs of all hosts are compared later to detect a split brain.
    """
    local_host = peers.registered().get(peers.host)
    return plan if local_host is None else plan.model_copy(update={"database": local_host.database})


def _plan_from_reply(host: str, reply: list[PlanView] | VswitchctlError, local_plan: PlanView) -> PlanView:
    if isinstance(reply, InvalidTopology):
        raise reply
    if isinstance(reply, PlannedAbsence):
        return PlanView(
            topology=local_plan.topology, generation=local_plan.generation, changes=(), absent_hosts=(host,)
        )
    if isinstance(reply, RetryableError | NotFound):
        return _plan_of_unreachable_host(host, reply, local_plan)
    if isinstance(reply, VswitchctlError):
        raise type(reply)(f"on host '{host}': {reply.message}", reply.remedy)
    return reply[0].located(host)


def _plan_of_unreachable_host(host: str, error: VswitchctlError, local_plan: PlanView) -> PlanView:
    """Return a plan without changes that warns of the missing reply."""
    warning = WarningView(
        code="host-unreachable",
        message=error.message,
        remedy=f"to see the changes for host '{host}', run the plan again when that host is available",
    )
    plan = PlanView(
        topology=local_plan.topology, generation=local_plan.generation, changes=(), warning_details=(warning,)
    )
    return _with_unknown_interruptions(plan, host, local_plan)


def _with_unknown_interruptions(plan: PlanView, host: str, local_plan: PlanView) -> PlanView:
    """Say in the plan of a host that its connections are unknown, if the change can cut any."""
    edits = () if local_plan.declared is None else local_plan.declared.changes
    is_added = any((edit.action, edit.kind, edit.name) == ("add", "host", host) for edit in edits)
    if is_added or not local_plan.may_cut_connections:
        return plan
    unknown = InterruptionView(
        kind=InterruptionKind.UNKNOWN,
        hosts=(host,),
        message=f"may cut connections on host '{host}', which could not be asked because it did not answer",
    )
    return plan.model_copy(update={"interruptions": (unknown,)})
