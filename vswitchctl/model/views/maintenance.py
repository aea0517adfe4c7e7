"""API views of the maintenance mode of a host."""

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import View


class Dependency(View):
    """Something that stops working, or may stop working, if a host is switched off."""

    kind: Literal["vms", "namespaces", "exit", "gateway", "relay", "quorum", "leader", "unchecked"]
    reason: str
    remedy: str = ""
    is_ending: bool = Field(
        False, description="True if a handover is under way, so that you only have to wait."
    )


class MaintenanceView(View):
    """Says whether a host is in maintenance, and whether it can be switched off."""

    name: str
    maintenance: bool
    safe: bool = Field(description="True if the host has been checked, and nothing depends on it.")
    is_returning: bool = Field(
        False,
        description="True if the host is not in maintenance, but is not ready to take its gateways back yet.",
    )
    dependencies: tuple[Dependency, ...] = ()
