"""API routes that read and clear the record of an interface in audit mode."""

from functools import partial
from typing import Annotated

from fastapi import Path, Query, Request

from vswitchctl.api.dependencies import HostDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.errors import UserError
from vswitchctl.model.views.audit import AclAuditView, AuditRecordView, ClearedAuditView

router = noun_router("acls")

Endpoint = Annotated[
    str,
    Path(description="A node, NODE:INTERFACE or NETWORK/DOMAIN. The name can have the prefix TOPOLOGY/."),
]
Wide = Annotated[
    bool,
    Query(description="Suggest the whole network of each peer, and any peer for an outside address."),
]


@router.get("/acl-audits:local")
def local_acl_audit(
    host: HostDep,
    topology: Annotated[str, Query()],
    interface: Annotated[str, Query(description="The name of the interface. Example: 'db1:eth0'.")],
) -> AuditRecordView:
    """Return the traffic that one host has recorded for an interface in audit mode."""
    return host.audit.recorder.read(topology, interface)


@router.get("/acl-audits/{endpoint:path}")
async def acl_audit(
    endpoint: Endpoint, host: HostDep, waiting: WaitingDep, wide: Wide = False
) -> AclAuditView:
    """Return the traffic that an interface's ACLs would have denied on any host, and suggest rules for it."""
    return await in_thread(waiting, partial(host.audit.read, host.name_tap(endpoint), wide=wide))


@router.delete("/acl-audits/{endpoint:path}")
@access(members=True)
async def clear_acl_audit(
    endpoint: Endpoint, request: Request, host: HostDep, waiting: WaitingDep
) -> ClearedAuditView:
    """Clear the record of an interface in audit mode on all hosts."""
    is_from_peer = bool(caller_of(request).host)
    if "host" in request.query_params and not is_from_peer:
        raise UserError("an audit record can be cleared only on all hosts", "omit the parameter `host`")
    clear = host.audit.clear_here if is_from_peer else host.audit.clear
    return await in_thread(waiting, partial(clear, host.name_tap(endpoint)))
