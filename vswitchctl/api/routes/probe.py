"""API routes that send a traced packet from the port of an endpoint."""

import json

from fastapi import Request

from vswitchctl.api.dependencies import HostDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.middleware.access_control import AUDIT
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.api.tap_devices import with_named_ends
from vswitchctl.errors import Forbidden, UserError
from vswitchctl.features.controllers.mininet.service import find_lab
from vswitchctl.model.views.probe import PortReport, ProbeStep
from vswitchctl.model.views.trace import TraceRequest, TraceView

router = noun_router("trace")


@router.post("/probes", operation_id="send_probe")
@access(gives_way=True)
async def probe(asked: TraceRequest, request: Request, host: HostDep, waiting: WaitingDep) -> TraceView:
    """Trace a TCP SYN or an echo request, and send it from its source's port unless the trace loses it.

    Each host sends at most 50 probes in a second, and delays further ones.
    """

    def send() -> TraceView:  # The thread also logs if the client has gone.
        if find_lab(host.name, host.store.read, asked.source, asked.to):
            raise UserError("a probe cannot enter a lab that Mininet has built", "run ping in Mininet")
        view, result = host.probes.probe(with_named_ends(host.name_tap, asked))
        packet = json.dumps(f"{view.topology}/{view.source} {view.forth.packet}")
        AUDIT.info("by=%s probed %s outcome=%s", json.dumps(caller_of(request).name), packet, result.outcome)
        return view.model_copy(update={"probe": result})

    return await in_thread(waiting, send)


@router.post("/probes:step", operation_id="take_probe_step")
@access(members=True)
async def step(asked: ProbeStep, request: Request, host: HostDep, waiting: WaitingDep) -> PortReport:
    """Do this host's part of a probe. Only a member of the database cluster may send this request."""
    if not caller_of(request).host:
        raise Forbidden("only another host's daemon may send this request", "use POST /probes")
    return await in_thread(waiting, lambda: host.probes.local.run(asked))
