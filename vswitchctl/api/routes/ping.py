"""The API route that sends pings between endpoints."""

from fastapi import Request

from vswitchctl.api.dependencies import HostDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.api.tap_devices import with_named_ends
from vswitchctl.errors import UserError
from vswitchctl.model.views.ping import PingRequest, PingView

router = noun_router("trace")


@router.post("/pings", operation_id="send_pings")
@access(members=True)
async def ping(options: PingRequest, request: Request, host: HostDep, waiting: WaitingDep) -> PingView:
    """Send real pings between pairs of endpoints, and return their round-trip times.

    Each pair is sent by the host of its source. Only a member of the database cluster can have other hosts
    send. A pair whose pings cannot be sent, for example for lack of an address, gets the status `unknown`.
    """
    is_from_host = bool(caller_of(request).host)
    if "host" in request.query_params and not is_from_host:
        raise UserError("a ping finds the endpoint's host by itself", "omit the parameter 'host'")
    pairs = tuple(with_named_ends(host.name_tap, pair) for pair in options.pairs)
    options = options.model_copy(update={"pairs": pairs})
    return await in_thread(waiting, lambda: host.pings.ping(options, local_only=is_from_host))
