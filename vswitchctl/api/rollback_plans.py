"""Find what the automatic rollback of an unconfirmed change would interrupt now.

Just before the rollback, the daemon makes its plan on all hosts, so that the event can name what was cut.
Because the change may have cut hosts off, it waits at most four seconds for the plan, and then rolls back
without it. It makes none for a change that expired before it started, which would otherwise take effect again
for those seconds. A migration only checks that the restored generation has a place for the VM on its
destination.
"""

from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from typing import Final
from urllib.parse import quote

from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.fan_out import Peers
from vswitchctl.api.host import Host
from vswitchctl.api.peer_plans import PlanRequest
from vswitchctl.api.plan_all_hosts import plan_on_hosts
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Unconfirmed
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.model.views.plan import PlanView
from vswitchctl.runtime.time_scale import scaled

PLAN_TIMEOUT: Final = scaled(4.0)
"""The plan delays a rollback by at most this many seconds, because the change may have cut hosts off.

The other hosts step in after five seconds (`OTHER_HOSTS_DELAY`).
"""

PEER_TIMEOUT: Final = scaled(2.5)
"""A shorter timeout for each other host, so that a silent one does not hide the replies of the rest."""


def find_rollback_interruptions(
    host: Host, peers: Peers, change: Unconfirmed, *, all_hosts: bool = True
) -> tuple[InterruptionView, ...]:
    """Return the interruptions of the rollback. If no plan can be made in time, one entry says so."""
    thread = ThreadPoolExecutor(1, "plan of a rollback")
    plan = thread.submit(copy_context().run, _plan_rollback, host, peers, change, all_hosts)
    thread.shutdown(wait=False)
    try:
        return tuple(map(_without_advice, plan.result(PLAN_TIMEOUT).interruptions))
    except TimeoutError:
        reason = "its plan was not ready in time"
    except VswitchctlError as error:
        reason = f"no plan could be made: {error.message}"
    return (
        InterruptionView(kind=InterruptionKind.UNKNOWN, message=f"may cut any traffic, because {reason}"),
    )


def _without_advice(interruption: InterruptionView) -> InterruptionView:
    return interruption.model_copy(update={"message": interruption.effect or interruption.message})


def _plan_rollback(host: Host, peers: Peers, change: Unconfirmed, all_hosts: bool) -> PlanView:
    name = change.topology
    hosts = host.inventory.stored(name).hosts if all_hosts else frozenset[str]()
    if not change.back:
        path = f"{PREFIX}/topologies/{quote(name, safe='')}:plan-destroy"
        question = PeerRequest(path, seconds=PEER_TIMEOUT)
        return plan_on_hosts(peers, hosts, question, own=partial(host.planner.plan_destroy, name))
    request = host.writer.rollback_request(change)
    return plan_on_hosts(
        peers,
        hosts,
        PeerRequest(f"{PREFIX}/topologies:plan", seconds=PEER_TIMEOUT),
        own=partial(host.planner.plan, request),
        body=request.document,
        change=PlanRequest(partial(host.planner.propose, request)),
    )
