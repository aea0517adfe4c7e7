"""Decide after each reconcile pass which links, tunnels and uplinks of this host are unusable.

The health checks and the election of gateways read these verdicts from the loop's snapshot. The paths follow
them once the host has reported them to the intent database.
"""

from collections.abc import Mapping
from math import inf
from typing import Final

from vswitchctl.model.state.link_verdicts import LinkVerdicts, PortVerdict, Symptom
from vswitchctl.model.state.resources import DesiredState, PortKey
from vswitchctl.reconcile.silent_uplinks import LanUplink
from vswitchctl.runtime.time_scale import scaled

STARTUP_TIMEOUT: Final = scaled(5.0)
"""A new tunnel, or a veth link with new BFD, has this many seconds to come up before it counts as failed.

The BFD handshake takes a few seconds. It needs several packets, and BFD initially sends only one
packet per second (RFC 5880 section 6.8.3).
"""


class LinkJudge:
    """Turns what a host knows about its ports into one verdict for each."""

    def __init__(self) -> None:
        self._down_since: dict[PortKey, float] = {}
        self.next_due: float | None = None
        """The earliest monotonic time at which a verdict can change without an event, or None."""

    def judge(
        self, down: Mapping[PortKey, bool], silent: Mapping[PortKey, PortVerdict], now: float
    ) -> LinkVerdicts:
        """Return the verdicts on the ports.

        For each port without a carrier or a BFD session, `down` says whether it was up before. `silent` holds
        the uplinks at which the probes have located a fault.
        """
        dead = dict.fromkeys(self._find_dead(down, now), PortVerdict(Symptom.DOWN))
        return LinkVerdicts({**silent, **dead})

    def _find_dead(self, down: Mapping[PortKey, bool], now: float) -> list[PortKey]:
        """Return the ports that have gone down, or that did not come up within the startup timeout.

        Restarting ovs-vswitchd does not clear a failure.
        """
        # Rebuilding the mapping forgets the ports that are no longer down.
        down_since = {}
        for key, was_up in down.items():
            if was_up:
                down_since[key] = -inf  # A port that has worked before gets no time to start up.
            else:
                down_since[key] = self._down_since.get(key, now)
        self._down_since = down_since
        deadlines = {key: since + STARTUP_TIMEOUT for key, since in down_since.items()}
        self.next_due = min((deadline for deadline in deadlines.values() if deadline > now), default=None)
        return [key for key, deadline in deadlines.items() if deadline <= now]


def list_failed_links(
    verdicts: LinkVerdicts, desired: DesiredState, uplinks: Mapping[PortKey, LanUplink]
) -> frozenset[tuple[str, str, str]]:
    """Return the links that the paths should avoid, each as its topology and its two ends."""
    links_by_port = {**desired.tunnels, **desired.lan_uplinks, **desired.monitored_links}
    failed = set[tuple[str, str, str]]()
    for port, verdict in verdicts.by_port.items():
        if port in uplinks and verdict.symptom is not Symptom.DOWN:
            failed.update(uplinks[port].list_failures(verdict))
        elif port in links_by_port:
            failed.add(links_by_port[port])
    return frozenset(failed)
