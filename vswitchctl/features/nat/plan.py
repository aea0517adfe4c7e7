"""Refuse NAT if a host runs a release without NAT."""

from __future__ import annotations

from vswitchctl.errors import Conflict
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.planning.feature_hooks import PlanHooks, ReadHosts
from vswitchctl.planning.older_hosts import hosts_before

FIRST_WITH_NAT = (0, 2, 0)


def refuse_hosts_without_nat(topology: Topology, stored: Stored | None, read_hosts: ReadHosts) -> None:
    """Raise Conflict if the change introduces NAT and a host of the topology is too old for NAT."""
    if not _uses_nat(topology) or (stored is not None and _uses_nat(stored.topology)):
        return
    if older := hosts_before(FIRST_WITH_NAT, topology.hosts, read_hosts()):
        raise Conflict(
            (
                "these hosts run an older vswitchctl release without NAT, so their VMs could not reach "
                f"the outside network: {', '.join(older)}"
            ),
            f"upgrade these hosts to vswitchctl {'.'.join(map(str, FIRST_WITH_NAT))} or later",
        )


def _uses_nat(topology: Topology) -> bool:
    return any(router.outside is not None for router in topology.routers.values())


HOOKS = PlanHooks(refuse_in_cluster=refuse_hosts_without_nat)
