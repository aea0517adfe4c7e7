"""API routes that list, add and remove the clients that connect with WireGuard."""

from collections.abc import Iterable
from functools import partial

from fastapi import Request, Response

from vswitchctl.api.accepted_replies import plan_with_acceptances
from vswitchctl.api.dependencies import PREFIX, HostDep
from vswitchctl.api.fan_out import peers_of
from vswitchctl.api.harms import with_consent
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.peer_plans import PlanRequest
from vswitchctl.api.plan_all_hosts import plan_on_hosts
from vswitchctl.api.roles import access
from vswitchctl.api.write_replies import WRITE_ROUTE_OPTIONS, Accept, ChangeDep, Write
from vswitchctl.errors import Conflict
from vswitchctl.intent.topologies.concurrent_writes import refuse_outdated
from vswitchctl.model.document.value_types import Name
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Unconfirmed
from vswitchctl.model.views.operations import OperationView
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.tokens import Role
from vswitchctl.model.views.vpn import HubKeyView, NewVpnClient, VpnClientView, VpnConfigView

router = noun_router("vpn")

CLIENT = "/topologies/{topology}/vpn-clients/{name}"


@router.get("/vpn-clients")
def vpn_clients(host: HostDep) -> tuple[VpnClientView, ...]:
    """List the VPN clients with their last handshakes."""
    return host.vpn.views()


@router.get(f"{CLIENT}/config")
@access(Role.OPERATOR)
def vpn_config(topology: str, name: str, host: HostDep) -> VpnConfigView:
    """Return the configuration of a VPN client, without the private key, which only the client has."""
    return host.vpn.config(host.inventory.stored(topology), name)


@router.post(f"{CLIENT}:plan")
def plan_vpn_client(
    request: Request, topology: str, name: Name, client: NewVpnClient, host: HostDep
) -> PlanView:
    """Return the changes that a PUT request for this client would make, and what the client could reach."""
    stored = host.inventory.stored(topology)
    asked = host.vpn.edit(stored, name, client).request
    view = plan_on_hosts(
        peers_of(request),
        stored.hosts,
        PeerRequest(f"{PREFIX}/topologies:plan"),
        own=partial(host.planner.plan, asked),
        body=asked.document,
        change=PlanRequest(partial(host.planner.propose, asked)),
    )
    return plan_with_acceptances(with_consent(view, request, host, asked), host.store.acceptances())


@router.put(CLIENT, **WRITE_ROUTE_OPTIONS)
async def put_vpn_client(
    topology: str, name: Name, client: NewVpnClient, write: ChangeDep, accept: Accept = ()
) -> Response:
    """Add a node of the kind `wireguard` to the stored topology file, or give such a node a key."""
    return await write.answer(partial(_store, write, topology, name, client, accept))


@router.delete(CLIENT, **WRITE_ROUTE_OPTIONS)
async def delete_vpn_client(topology: str, name: str, write: ChangeDep, accept: Accept = ()) -> Response:
    """Remove a VPN client from the stored topology file, which ends its connections.

    This also works while another change awaits confirmation, whose rollback then leaves the key out.
    """
    return await write.answer(partial(_store, write, topology, name, None, accept))


def _store(
    write: Write, topology: str, name: str, client: NewVpnClient | None, accept: Accept
) -> OperationView:
    host = write.host
    stored = host.inventory.stored(topology)
    refuse_outdated(topology, write.expected(topology), stored.generation)
    if client is None and name not in stored.topology.nodes:
        _refuse_if_returning(host.store.unconfirmed(), topology, name)
    asked, before, text = host.vpn.edit(stored, name, client)
    if client is not None:
        host.vpn.prepare_hub(stored, asked.document.topology, name)
    encrypted = host.files.encrypt(topology, before.file, text.encode()).indirect()
    unchanged = stored.generation if text == before.text else 0
    return write.apply(
        asked,
        accept,
        expected_generation=stored.generation,
        text=encrypted,
        text_matches=unchanged,
        origin="edit",
    )


def _refuse_if_returning(changes: Iterable[Unconfirmed], topology: str, name: str) -> None:
    """Do not say that a client is unknown while the timer may still bring it back."""
    for change in changes:
        if change.topology == topology and name in dict(change.vpn_keys):
            raise Conflict(
                f"client '{name}' has no access now, but the change that has removed it is not confirmed yet",
                f"to keep it out, run 'vswitchctl confirm {topology}', or remove it after the rollback",
            )


@router.post("/topologies/{topology}/tenants/{tenant}/vpn-key")
def replace_vpn_key(topology: str, tenant: str, host: HostDep) -> HubKeyView:
    """Give the hub of a tenant a new key, which all its clients then need. Send this to the hub's host."""
    return host.vpn.replace_hub_key(host.inventory.stored(topology), tenant)
