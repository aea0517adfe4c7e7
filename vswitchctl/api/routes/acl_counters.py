"""API routes that list ACL rules with their hit counters, and read the ACL log."""

from typing import Annotated

from fastapi import Depends, Query, Request

from vswitchctl.api.dependencies import HostDep, TenantDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import MERGED_HEADER
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.features.acl.views import AclCounterService
from vswitchctl.model.views.acls import AclLogLine, AclRuleView, LearnedAddressView

MAX_LOG_WAIT = 5.0
"""The maximum long-polling timeout for the ACL log, in seconds.

The timeout is short because each waiting request occupies a thread, even after its client disconnects.
"""

After = Annotated[
    int,
    Query(ge=0, description="Return only the lines of one host whose sequence number is greater than this."),
]
Wait = Annotated[
    float,
    Query(
        ge=0,
        le=MAX_LOG_WAIT,
        description="The number of seconds to wait for a new log line if there are no lines to return.",
    ),
]

router = noun_router("acls")


async def _select_counters(request: Request, host: HostDep) -> AclCounterService:
    """Return the ACL counter service for this request.

    If another host is collecting the counters of all hosts, return the service that reads only this host's
    topologies. That service avoids loading the whole database.
    """
    return host.local_acl_counters if MERGED_HEADER in request.headers else host.acl_counters


CountersDep = Annotated[AclCounterService, Depends(_select_counters)]


@router.get("/acls")
@access(tenants=True)
def acls(counters: CountersDep) -> tuple[AclRuleView, ...]:
    """List the ACL rules of all topologies, with their hit counters."""
    return counters.rules()


@router.get("/acls/names", operation_id="list_learned_addresses")
@access(tenants=True)
def learned_addresses(
    host: HostDep,
    topology: Annotated[str | None, Query(description="Return only the addresses of this topology.")] = None,
    network: Annotated[str | None, Query(description="Return only the addresses of this network.")] = None,
) -> tuple[LearnedAddressView, ...]:
    """List the addresses that the hosts have learned for the DNS names in ACL rules."""
    return host.learned_addresses(topology, network)


@router.get("/acls/log")
@access(tenants=True)
async def acl_log(
    host: HostDep, tenant: TenantDep, waiting: WaitingDep, after: After = 0, wait: Wait = 0.0
) -> tuple[AclLogLine, ...]:
    """List the packets that matched ACL rules with logging enabled, sorted by host and sequence number.

    To follow one host's log, begin with `after=0`, and then set `after` to the number of the last line.
    """
    return await in_thread(waiting, lambda: (tenant or host.acl_log).lines(after, wait))


@router.get("/topologies/{name}/acls", operation_id="list_topology_acls")
@access(tenants=True)
def topology_acls(name: str, counters: CountersDep) -> tuple[AclRuleView, ...]:
    """List the ACL rules of one topology, with their hit counters."""
    return counters.rules(name)
