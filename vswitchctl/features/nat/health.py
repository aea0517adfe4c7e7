"""Detect NAT routers that have a full conntrack zone or have run out of NAT ports.

Port exhaustion is detected only on the userspace datapath, which counts the resulting drops (see
`openflow_apps/nat/app.py`).
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, infrastructure_subject
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits, read_zone_limits
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.features.nat.exhausted_ports import (
    ExhaustedPorts,
    ExhaustedRouter,
    report_exhaustion,
    source_nat_routers,
)
from vswitchctl.features.nat.health_checks.health import TargetObserver
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.health import Blockage, Health
from vswitchctl.pipeline.tables import NAT_OUT_DONE
from vswitchctl.reconcile.reused_zones import bridge_by_datapath
from vswitchctl.runtime.bridge_requests import ask_bridges
from vswitchctl.runtime.time_scale import scaled

RETRY_INTERVAL: Final = scaled(6.0)
"""A dropped connection counts as recent for this many seconds.

Most clients retry within this time: DNS after 5 s (resolv.conf(5)), and TCP after 1, 2 and 4 s (RFC 6298).
"""

MIN_CONNECTIONS: Final = 256
"""A router with fewer connections than this cannot have run out of NAT ports."""

REMAINING_SHARE: Final = 0.9
"""An exhausted NAT pool has recovered when its connections fall below this fraction of the peak.

A pause in packet drops does not prove recovery, because clients back off between retries.
"""


class NatUsage(NamedTuple):
    """The connection count and the recent packet drops of one NAT router.

    - `drop_age` is the seconds since the last drop, or None if nothing was dropped in the last minute.
    - `limit` is the maximum number of connections, or 0 for no limit.
    """

    drop_age: float | None
    connections: int = 0
    limit: int = 0


class NatJudge:
    """Uses packet drops and connection counts to decide whether a NAT router is out of capacity."""

    def __init__(self) -> None:
        self._peaks: dict[Owner, int | None] = {}
        """The peak connection count of each overloaded NAT router, used to detect its recovery.

        The value None means that the router's connection limit is used instead of a peak.
        """

    def view(self, router: ExhaustedRouter, usage: NatUsage, host: str) -> Fault:
        view = partial(
            Fault, topology=router.topology, entity=router.owner.entity, kind="nat", name=router.pool
        )
        at_limit = 0 < usage.limit <= usage.connections
        still_drops = self._drops_continue(router.owner, usage, at_limit)  # This also updates the peak.
        if not still_drops and not at_limit:
            return view(severity=Health.OK)
        if at_limit:
            detail = f"the router has reached its limit of {usage.limit} connections"
            remedy = (
                "End the connections that are not needed (vswitchctl conns lists them). To learn how to "
                f"raise the limit, run: vswitchctl doctor --host {host}"
            )
        else:
            detail = (
                f"the NAT pool {router.pool} has no free port for the destination of these connections, or "
                "the connection table is full"
            )
            remedy = (
                f"Declare a larger pool of free addresses, such as 'nat: {router.larger_pool}', or end the "
                "connections that are not needed (vswitchctl conns lists them)."
            )
        return view(
            severity=Health.DEGRADED,
            reason=f"the NAT of router {router.router} drops new connections on host {host}: {detail}",
            remedy=remedy,
            cause=f"nat:{router.owner.text}",
            blocks=(Blockage(nat_router=router.router),),
        )

    def _drops_continue(self, owner: Owner, usage: NatUsage, at_limit: bool) -> bool:
        """Return whether the router is probably still dropping new NAT connections.

        Drops pause while clients back off, so a connection count near its peak also counts as evidence.
        """
        if usage.drop_age is None:
            self._peaks.pop(owner, None)
            return False
        is_recent = usage.drop_age < RETRY_INTERVAL
        if at_limit:
            self._peaks[owner] = None
        peak = self._peaks.setdefault(owner, usage.connections)
        if peak is None:
            return is_recent
        if is_recent:
            self._peaks[owner] = max(peak, usage.connections)
            return True
        return peak >= MIN_CONNECTIONS and usage.connections >= REMAINING_SHARE * peak


class NatObserver:
    """Reads the drops and the connection counts of the routers that have source NAT."""

    def __init__(self, sources: HealthSources) -> None:
        self._sources = sources
        self._judge = NatJudge()
        self._exhausted_ports = ExhaustedPorts(self._is_full)

    def observe(self, snapshot: HealthSnapshot) -> Iterator[Fault]:
        routers = list(source_nat_routers(snapshot.intent))
        topologies = {router.topology for router in routers}
        all_bridges = snapshot.last_pass.desired.ovs.bridges
        bridges = {name: spec for name, spec in all_bridges.items() if spec.owner.topology in topologies}
        if not bridges:
            return
        for name in bridges:
            # Fail at once, because reading the counters would block until the bridge has an OpenFlow session.
            if not self._sources.loop.at(name).openflow.connected(name):
                raise Unreachable(f"bridge {name} has no OpenFlow session")
        self._read_drops(snapshot.intent, bridges)
        drop_ages = self._exhausted_ports.drop_ages()
        appctl = self._sources.appctl
        zone_of = {
            router: snapshot.intent[router.topology].zones.get(router.owner.entity) for router in routers
        }
        router_zones = {zone for zone in zone_of.values() if zone is not None}
        counts_by_datapath = [
            read_zone_limits(datapath, appctl, router_zones) for datapath in bridge_by_datapath(bridges)
        ]
        # Open vSwitch reports no connection count for a conntrack zone without a limit.
        # On the userspace datapath, that usually means a single tenant, so fall back to the total count.
        needs_total = drop_ages and "netdev" in bridge_by_datapath(bridges)
        total = ZoneLimits("netdev", appctl).total() if needs_total else 0
        for router, zone in zone_of.items():
            zone_counts = [counts[zone] for counts in counts_by_datapath if zone in counts]
            busiest = max(zone_counts, default=ZoneCount(used=total, most=0))
            usage = NatUsage(drop_ages.get(router.owner), connections=busiest.used, limit=busiest.most)
            yield self._judge.view(router, usage, snapshot.host)

    def detect_exhaustion(self) -> Detection:
        """Report the routers that drop new connections, and record when each drop was noticed."""
        names = self._sources.read_names()
        return report_exhaustion(self._read_drops(names.intent, names.bridges))

    def _is_full(self, intent: Intent, router: Owner) -> bool:
        """Check whether the userspace datapath has no room for another connection of a router."""
        zone = intent[router.topology].zones.get(router.entity)
        limits = ZoneLimits("netdev", self._sources.appctl)
        try:
            counts = [ZoneCount(used=limits.total(), most=limits.table())]
            if zone is not None:
                counts += limits.read([zone]).values()
        except UserError:  # The host has no userspace datapath.
            return False
        return any(count.full for count in counts)

    def _read_drops(self, intent: Intent, bridges: Iterable[str]) -> tuple[ExhaustedRouter, ...]:
        """Read the drop counters of the bridges, and return the routers that are out of NAT ports.

        No counters are read if no router uses source NAT.
        """
        names = sorted(bridges) if any(source_nat_routers(intent)) else ()
        loop = self._sources.loop
        counts = ask_bridges(lambda name: loop.at(name).openflow.counts(name, {NAT_OUT_DONE.id}), names)
        return self._exhausted_ports(intent, list(counts.values()))


def _create(sources: HealthSources) -> FeatureHealth:
    nat = NatObserver(sources)
    return FeatureHealth(
        checks=(
            Check(nat.observe, ("nat",), order=80, subject=infrastructure_subject),
            Check(TargetObserver(sources.loop).observe, ("forward-target",), order=85),
        ),
        fault_detectors=(nat.detect_exhaustion,),
    )


HOOKS = HealthHooks(_create)
