"""Diagnostics of a host: faults that would keep its networks from working."""

from __future__ import annotations

import time
from typing import Annotated

from fastapi import Depends, Request

from vswitchctl.api.dependencies import PREFIX, HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import is_of_one, peers_of
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.routes.hosts import own_views, read_others
from vswitchctl.diagnostics.doctor import hosts
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.views.doctor import FindingView

router = noun_router("doctor", "/doctor")


def _compared(request: Request, host: HostDep) -> tuple[FindingView, ...]:
    """Faults that show where this host is compared with the others."""
    peers, asked = peers_of(request), time.time()
    if is_of_one(request):
        return ()
    try:
        known = peers.known()
        replies = peers.ask_all(Question(f"{PREFIX}/hosts"), known.keys() - {peers.host})
    except VswitchctlError:  # the database was never seen, which is a finding already
        return ()
    views = (*own_views(host, known), *read_others(known, replies))
    return tuple(hosts.findings(views, asked, time.time()))


@router.get("")
async def doctor(
    host: HostDep, waiting: WaitingDep, compared: Annotated[tuple[FindingView, ...], Depends(_compared)]
) -> tuple[FindingView, ...]:
    """Diagnose the host. The reply lists each problem with its remedy, and the checks that passed."""
    return *await in_thread(waiting, host.doctor), *compared
