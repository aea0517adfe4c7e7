"""Limit conntrack entries, so that no tenant can fill the shared table.

All bridges of a datapath share one connection table, in which each interface with ACLs and each NAT router
has a *zone*. `quotas.py` calculates the limit of each zone, and `table_sharing.py` has a *sharing* for each
datapath, which decides when those limits are in force.

This module only connects the sharings to the runner of the host settings (`reconcile/host_setting.py`). The
setting has one *item* for each datapath and topology. Its value is the topology's `ZoneClaims`, which say
which interface or router holds each zone, so the runner calls `apply` whenever a zone comes or goes.
"""

import logging
import math
from collections.abc import Callable, Mapping

from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.drivers.ovsdb.zone_limits import StoredLimits
from vswitchctl.errors import ApplyError, UserError
from vswitchctl.features.conntrack.quotas import find_zone_owners
from vswitchctl.features.conntrack.table_sharing import StandingLimits, create_sharing
from vswitchctl.model.concerns import concerning
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.state.changes import Kind
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.runtime.logs import about
from vswitchctl.topology.queries.number_holders import ZoneClaims, zone_claims

LOG = logging.getLogger(__name__)

UPDATE_INTERVAL = 10.0
"""The limits follow the usage and the table's size at this interval in seconds, as neither sends an event."""

_REFUSALS = UserError, ApplyError, OSError

_Table = tuple[str, str]
"""A datapath type, and a topology that uses its connection table."""


@derived(*GRAPH, stored=("zones", "home"))
def _tenants(stored: Stored, host: str) -> set[str]:
    return {claims[0].tenant for claims in zone_claims(stored, host).present.values()}


class ConnectionLimits(HostSetting[_Table, ZoneClaims | None]):
    """Divides each datapath's connection table among the zones. `mode` is the setting `connection_limits`.

    The value of an item is None while no limits are needed, so that only old limits are removed.
    """

    name = "the connection limits"
    check_interval = UPDATE_INTERVAL
    needs_only_bridges = True

    def __init__(
        self, appctl: Callable[..., str], mode: str = "auto", stored: StoredLimits | None = None
    ) -> None:
        self._stored = stored
        self._appctl = appctl
        self._mode = mode
        self._sharing: dict[str, StandingLimits] = {}
        self._working_datapaths: set[str] = set()
        self._full: set[Owner] = set()

    def desired(self, inputs: SettingInputs) -> dict[_Table, Wanted[ZoneClaims | None]]:
        tenants = set[str]().union(*(_tenants(stored, inputs.host) for stored in inputs.intent.values()))
        is_shared = self._mode != "off" and len(tenants) > 1
        wanted: dict[_Table, Wanted[ZoneClaims | None]] = {}
        for datapath, bridge in inputs.datapaths():
            claims = zone_claims(inputs.intent[bridge.topology], inputs.host)
            is_limited = is_shared and claims.present
            wanted[datapath, bridge.topology] = Wanted(claims, bridge) if is_limited else Wanted(None, None)
        return wanted

    def apply(self, difference: Mapping[_Table, object], inputs: SettingInputs) -> dict[_Table, Problem]:
        owners = find_zone_owners(inputs.intent, inputs.host)
        full: dict[Owner, int] = {}
        problems: dict[_Table, Problem] = {}
        self._working_datapaths = set()
        if self._stored is not None and not any(difference.values()):
            self._stored.clear()
        for datapath in sorted({datapath for datapath, _ in difference}):
            try:
                counts = self._sharing_of(datapath).update(owners)
            except _REFUSALS as error:
                limited = [table for table, claims in difference.items() if claims and table[0] == datapath]
                problems |= dict.fromkeys(limited, _describe_refusal(datapath, error))
                continue
            self._working_datapaths.add(datapath)
            full |= {owners[zone].owner: count.most for zone, count in counts.items() if count.full}
        self._warn_of_full_zones(full)
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """Check for a changed bridge or a full update of the flows, which may mean a new datapath."""
        return bool(pass_changes.flows) or any(change.kind is Kind.BRIDGE for change in pass_changes.changes)

    def poll(self) -> float:
        try:
            return min((self._sharing[name].check() for name in self._working_datapaths), default=math.inf)
        except _REFUSALS:  # The next update reports the error.
            return math.inf

    def peek(self) -> float:
        needs_switch = any(self._sharing[name].check_needs_switch for name in self._working_datapaths)
        return 0.0 if needs_switch else self.poll()

    def leave(self, inputs: SettingInputs) -> None:
        """Leave limits behind that protect the tenants without the daemon."""
        owners = find_zone_owners(inputs.intent, inputs.host)
        for datapath in {datapath for datapath, _ in inputs.datapaths()}:
            self._sharing_of(datapath).leave(owners)

    def _sharing_of(self, datapath: str) -> StandingLimits:
        if datapath not in self._sharing:
            limits = ZoneLimits(datapath, self._appctl, self._stored)
            self._sharing[datapath] = create_sharing(self._mode, datapath, limits)
        return self._sharing[datapath]

    def _warn_of_full_zones(self, full: dict[Owner, int]) -> None:
        """Log a warning for each interface that has newly reached its connection limit."""
        for owner in full.keys() - self._full:
            LOG.warning(
                "%s has reached its limit of %d connections, so new connections are not tracked",
                owner.entity,
                full[owner],
                extra=about(owner),
            )
        self._full = set(full)


def _describe_refusal(datapath: str, error: Exception) -> Problem:
    """Return only a warning, because the networks work on a kernel that cannot limit zones."""
    return warning(
        "connection limits",
        f"cannot update the connection limits of datapath '{datapath}', so one tenant may be able to fill "
        f"the connection table that all tenants share: {error}",
        "look for the cause in the log of ovs-vswitchd, and in 'ovs-vsctl list CT_Zone'. The kernel datapath "
        "needs a kernel with CONFIG_NETFILTER_CONNCOUNT. To run without limits, set "
        "VSWITCHCTL_CONNECTION_LIMITS=off",
        concerning("unreadable", datapath),
    )
