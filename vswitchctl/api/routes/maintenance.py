"""API routes that begin and end the maintenance of a host, and say whether it can be switched off."""

from http import HTTPStatus
from typing import Annotated

from fastapi import Path

from vswitchctl.api.dependencies import HostDep
from vswitchctl.api.noun_router import noun_router
from vswitchctl.model.views.maintenance import MaintenanceView

router = noun_router("hosts", "/hosts")

HostName = Annotated[str, Path(examples=["hv3"])]


@router.get("/{name}/maintenance")
def maintenance(name: HostName, host: HostDep) -> MaintenanceView:
    """Say whether a host is in maintenance, and what would stop working if you switched it off now.

    Once a member has reported the host as safe, its absence no longer fails a list or a change.
    """
    return host.maintenance.report(name)


@router.put("/{name}/maintenance", status_code=HTTPStatus.NO_CONTENT)
def begin_maintenance(name: HostName, host: HostDep) -> None:
    """Put a host into maintenance. Only a member of the database cluster accepts this request.

    The host then hands over its gateways and the leadership of the database. Repeat the GET request until
    `maintenance` and `safe` are both true, or until no dependency has `is_ending`.
    """
    host.maintenance.set_mode(name, active=True)


@router.delete("/{name}/maintenance", status_code=HTTPStatus.NO_CONTENT)
def end_maintenance(name: HostName, host: HostDep) -> None:
    """End the maintenance of a host, even if the host is off. Only a member accepts this request."""
    host.maintenance.set_mode(name, active=False)
