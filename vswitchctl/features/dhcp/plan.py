"""Warn before a topology is applied if this host cannot serve DHCP and DNS."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.drivers.dnsmasq.instance import find_dnsmasq
from vswitchctl.errors import UserError
from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.planning.feature_hooks import PlanHooks


def service_warnings(topology: str, desired: DesiredState) -> Iterator[WarningView]:
    """Yield a warning if the topology needs dnsmasq on this host, but dnsmasq is not installed."""
    owners = {spec.owner for spec in desired.services.values() if spec.owner.topology == topology}
    if owners:
        try:
            find_dnsmasq()
        except UserError as error:
            names = ", ".join(sorted(owner.entity for owner in owners))
            yield WarningView(
                code="dnsmasq-missing", entity=names, message=error.message, remedy=error.remedy
            )


HOOKS = PlanHooks(host_warnings=lambda plan: service_warnings(plan.stored.topology.name, plan.desired))
