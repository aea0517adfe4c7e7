"""API routes that list the warnings of the site, accept a known warning, and withdraw an acceptance."""

from fastapi import Request

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import peers_of
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.routes.doctor import ComparedDep
from vswitchctl.api.standing_warnings import StandingWarnings, withdraw
from vswitchctl.model.views.accepted_warnings import AcceptRequest, StandingWarningsView, WarningSelection

router = noun_router("doctor", "/warnings")


@router.get("")
async def warnings(
    request: Request, host: HostDep, waiting: WaitingDep, compared: ComparedDep
) -> StandingWarningsView:
    """Return the warnings of `doctor` and of the stored topologies on all hosts, and the accepted ones."""
    return await in_thread(waiting, lambda: StandingWarnings(host, peers_of(request), compared).view())


@router.post(":accept")
async def accept_warning(
    request: Request, wanted: AcceptRequest, host: HostDep, waiting: WaitingDep, compared: ComparedDep
) -> StandingWarningsView:
    """Accept a present warning until it gets worse. Only a member of the database cluster can store that.

    Plans and the status then list the warning under `accepted_warnings`. A fault cannot be accepted.
    """
    return await in_thread(
        waiting, lambda: StandingWarnings(host, peers_of(request), compared).accept(wanted)
    )


@router.post(":withdraw")
def withdraw_acceptance(selection: WarningSelection, host: HostDep) -> StandingWarningsView:
    """Withdraw the acceptance of a warning, so that it is shown again."""
    return withdraw(host, selection)
