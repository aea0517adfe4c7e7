"""Extend the idle timeouts of UDP and half-closed TCP connections through NAT, as RFC 4787 and 5382 require.

The conntrack zones of the topology's ACLs get the longer timeouts too, so that ACLs do not drop late replies.
"""

from collections import defaultdict
from collections.abc import Mapping

from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.model.concerns import concerning
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Stored
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.protocol import Ovs
from vswitchctl.topology.queries.number_holders import zone_claims

_Table = tuple[str, str]
"""A datapath type, and a topology that has zones in its connection table."""


@derived(*GRAPH, stored=("zones", "home"))
def zones_with_nat(stored: Stored, host: str) -> frozenset[int]:
    """Return the conntrack zones that need longer timeouts because their topology uses NAT.

    The zones of VMs on other hosts are included, because those VMs may migrate to this host.
    """
    if not any(Section.ROUTERS.id(router) in stored.zones for router in stored.topology.routers):
        return frozenset()
    claims = zone_claims(stored, host)
    return frozenset([*claims.present, *claims.absent])


class NatTimeouts(HostSetting[_Table, frozenset[int]]):
    """Gives the zones of each topology with NAT a timeout policy in Open vSwitch's database."""

    name = "the timeouts of NAT"
    needs_only_bridges = True
    check_interval = 30.0  # The daemon is not notified if another program changes the timeouts.

    def __init__(self, ovs: Ovs, appctl: Unixctl) -> None:
        self._ovs = ovs
        self._appctl = appctl
        self._may_have_timeouts = True

    def desired(self, inputs: SettingInputs) -> dict[_Table, Wanted[frozenset[int]]]:
        wanted = {}
        for datapath, bridge in inputs.datapaths():
            zones = zones_with_nat(inputs.intent[bridge.topology], inputs.host)
            if zones:
                wanted[datapath, bridge.topology] = Wanted(zones, bridge)
        return wanted

    def apply(
        self, difference: Mapping[_Table, frozenset[int] | None], inputs: SettingInputs
    ) -> dict[_Table, Problem]:
        if not difference and not self._may_have_timeouts:
            return {}
        by_datapath = defaultdict[str, set[int]](set)
        for (datapath, _), zones in difference.items():
            by_datapath[datapath].update(zones or ())
        self._may_have_timeouts = True
        result = self._ovs.set_zone_timeouts(by_datapath, self._appctl.instance() if difference else "")
        if not result.complete:
            waiting = Problem("waiting", self.describe_waiting(frozenset()))
            return dict.fromkeys(difference or [("", "")], waiting)
        self._may_have_timeouts = bool(difference)
        problems = {}
        for table, zones in difference.items():
            foreign = result.foreign_zones.intersection(zones or ())
            if foreign:
                problems[table] = _describe_foreign_zone(min(foreign))
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """Check for a full update of the flows, which may mean a new bridge."""
        return bool(pass_changes.flows)


def _describe_foreign_zone(zone: int) -> Problem:
    return warning(
        "NAT timeouts",
        f"another program has configured conntrack zone {zone}, so UDP connections through NAT may expire in "
        "less than two minutes",
        "to see the zone's settings, run: ovs-vsctl list CT_Zone",
        concerning("foreign-zone", zone),
    )
