"""Observe whether the host forwards the packets of its routers with `through_host`."""

import socket
import time
from collections.abc import Iterator, Mapping
from functools import partial
from ipaddress import ip_address
from typing import Final

from vswitchctl.diagnostics.health.check import PROBE_TIMEOUT, Check, HealthSnapshot
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks
from vswitchctl.drivers.bridge_probe import SOURCE_MAC
from vswitchctl.drivers.firewall_copy.copy import Unknown
from vswitchctl.drivers.host_firewall import Firewall, exit_remedy, running_firewalls
from vswitchctl.drivers.netlink.link_state import read_link_states
from vswitchctl.drivers.netlink.message import mac_bytes
from vswitchctl.drivers.through_host.exit_routes import (
    describe_closed_forwards,
    describe_misrouting,
    list_sources,
)
from vswitchctl.drivers.through_host.routes import Address, RouteLookup, Sender
from vswitchctl.drivers.through_host.routing_rules import PRIORITY
from vswitchctl.drivers.through_host.table import read_counters, table_exists
from vswitchctl.features.through_host.firewall import find_observed_drops
from vswitchctl.features.through_host.rules import inbound_counters, probe_counter
from vswitchctl.frames import Station, tcp_segment
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.views.health import DROPS_INBOUND, Blockage, Health
from vswitchctl.topology.queries.through_host import INTERNET, Exit, Transit, exits_on
from vswitchctl.topology.similar_names import list_some

PROBE_PORTS = (49152, 443)
"""The probe opens an HTTPS connection, which even a strict firewall usually lets out."""
SYN = 0x02

REMEMBERED_SECONDS: Final = 120.0
"""A dropped inbound connection is reported for this long, unless a later one passes."""


class ExitObserver:
    """Sends probes outwards through the host's firewall, and watches the connections that come in."""

    def __init__(self) -> None:
        self._inbound: dict[str, tuple[int, int]] = {}
        self._dropped_at: dict[str, float] = {}

    def observe(self, snapshot: HealthSnapshot) -> Iterator[Fault]:
        for stored in snapshot.topologies:
            outcome = snapshot.last_pass.outcomes.get(stored.topology.name)
            # Until the forwarding is set up, the sync status says what is missing.
            is_ready = outcome is not None and outcome.verified and outcome.generation == stored.generation
            if not is_ready or not table_exists():
                continue
            for host_exit in exits_on(stored, snapshot.host):
                entity = Section.ROUTERS.id(host_exit.router)
                view = self._judge(
                    host_exit, stored.topology.routers[host_exit.router].outside or "", snapshot.host
                )
                yield view._replace(
                    topology=stored.topology.name, entity=entity, source=stored.source(entity)
                )

    def _judge(self, host_exit: Exit, network: str, host: str) -> Fault:
        view = partial(Fault, kind="exit", name=host_exit.device)
        fault = partial(view, cause=f"exit:{host}:{host_exit.device}")
        transits = host_exit.used_transits
        with RouteLookup() as lookup:
            misrouted = _find_misrouted(lookup, host_exit)
            devices = {transit: _default_devices(lookup, host_exit, transit) for transit in transits}
        # Linux keeps the routes of a device without a carrier.
        states = read_link_states(set[str]().union(*devices.values()))
        working = {device for device, state in states.items() if state is LinkState.UP}
        routed = [
            transit for transit in transits if transit.router not in misrouted and devices[transit] & working
        ]
        dropped, counters = _probe(host_exit, [] if host_exit.only_forwards else routed)
        drops_inbound = self._drops_inbound(host_exit.device, counters)
        # Each transit stands for one IP version. It is lost if the firewall drops it or it has no route.
        lost = [transit for transit in transits if transit in dropped or transit not in routed]
        blocks = tuple(Blockage(network=network, next_hop=str(transit.host)) for transit in lost)
        is_first_lost = transits[0] in lost
        health = Health.DOWN if is_first_lost else Health.DEGRADED
        # An inbound drop may be minutes old, and so does not explain why the way out is lost now.
        if dropped or (drops_inbound and not is_first_lost):
            firewalls = running_firewalls()
            names = f" ({' and '.join(firewalls)})" if firewalls else ""
            traffic = f"the {_versions(dropped)} packets of" if dropped else "new connections to"
            return fault(
                severity=health,
                reason=f"the firewall of host {host}{names} drops {traffic} router {host_exit.router}",
                remedy=_describe_opening(firewalls, host_exit, host, dropped, is_inbound=drops_inbound),
                blocks=blocks,
                condition=DROPS_INBOUND if drops_inbound else "",
            )
        if misrouted:
            return fault(
                severity=health,
                reason=(
                    f"router {host_exit.router} does not reach the outside, because on host {host}, "
                    f"{next(iter(misrouted.values()))}"
                ),
                remedy=(
                    f"Check 'ip rule' on host {host}. The router's packets need a default route, and no rule "
                    f"with a priority below {PRIORITY} may take its replies."
                ),
                blocks=blocks,
            )
        # Unique local addresses are also useful on a host without IPv6, so only a public prefix needs it.
        if is_first_lost or (lost and _has_public_ipv6(host_exit)):
            unplugged = min(devices[lost[0]], default="")
            obstacle = f"host {host} has no {_versions(lost)} default route"
            if unplugged:
                obstacle = f"device {unplugged} of host {host} has no carrier"
            return fault(
                severity=health,
                reason=f"router {host_exit.router} does not reach the outside, because {obstacle}",
                remedy=f"Check the network connection of host {host}.",
                blocks=blocks,
            )
        closed = next(describe_closed_forwards(host_exit), "")
        if closed:
            return fault(
                severity=Health.DEGRADED,
                reason=f"router {host_exit.router} on host {host} cannot open a port forward: {closed}",
                remedy=f"Check the addresses of host {host}, or correct the forward's 'host_address'.",
            )
        return view(severity=Health.OK)

    def _drops_inbound(self, device: str, counters: Mapping[str, int]) -> bool:
        """Record the counters, and return whether the firewall has recently dropped a new connection."""
        arrived_counter, passed_counter = inbound_counters(device)
        arrived = counters.get(arrived_counter, 0)
        passed = counters.get(passed_counter, 0)
        arrived_before, passed_before = self._inbound.get(device, (0, 0))
        self._inbound[device] = arrived, passed
        has_restarted = arrived < arrived_before
        dropped = arrived - passed
        dropped_before = arrived_before - passed_before
        if passed != passed_before or has_restarted:
            self._dropped_at.pop(device, None)
        elif dropped > dropped_before:
            self._dropped_at[device] = time.monotonic()
        dropped_at = self._dropped_at.get(device)
        return dropped_at is not None and time.monotonic() - dropped_at < REMEMBERED_SECONDS


def _describe_opening(
    firewalls: list[Firewall], host_exit: Exit, host: str, dropped: list[Transit], *, is_inbound: bool
) -> str:
    """Return the remedy for a firewall that drops packets, with the rules that do so if they are known."""
    try:
        drops = find_observed_drops(host_exit, dropped, is_inbound=is_inbound)
    except Unknown:
        drops = []
    versions: list[int] = [transit.subnet.version for transit in host_exit.transits]
    opening = exit_remedy(firewalls, host_exit.device, versions, drops).describe(f"Run on host {host}")
    return f"The cause is {list_some(list(map(str, drops)))}. {opening}" if drops else opening


def _has_public_ipv6(host_exit: Exit) -> bool:
    return any(prefix.version == 6 for prefix in host_exit.public)


def _versions(transits: list[Transit]) -> str:
    return " and ".join(f"IPv{transit.subnet.version}" for transit in transits)


def _default_devices(lookup: RouteLookup, host_exit: Exit, transit: Transit) -> frozenset[str]:
    internet = ip_address(INTERNET[transit.subnet.version])
    return lookup.way(internet, Sender(transit.router, host_exit.device)).devices


def _find_misrouted(lookup: RouteLookup, host_exit: Exit) -> dict[Address, str]:
    """Return the sources of a router that the host's routing rules cut off, each with the reason."""
    misrouted = {}
    for transit in host_exit.used_transits:
        version = transit.subnet.version
        internet = INTERNET[version]
        # Unique local addresses are also useful behind a VPN that blocks IPv6, so that is not a fault.
        needs_route = transit == host_exit.used_transits[0] or _has_public_ipv6(host_exit)
        if not needs_route and not lookup.way(ip_address(internet)).devices:
            continue
        for source in list_sources(host_exit, version):
            reason = describe_misrouting(lookup, host_exit, source, ip_address(internet))
            if reason:
                misrouted[source] = reason
    return misrouted


def _build_probe(host_exit: Exit, transit: Transit) -> bytes:
    router = Station(SOURCE_MAC, transit.router.packed)
    target = Station(mac_bytes(host_exit.mac), ip_address(INTERNET[transit.subnet.version]).packed)
    return tcp_segment(router, target, PROBE_PORTS, seq=1, ack=0, flags=SYN, window=1024)


def _probe(host_exit: Exit, transits: list[Transit]) -> tuple[list[Transit], dict[str, int]]:
    """Return the transits whose probes the host drops, and the counters of the table.

    The table counts and drops the probes behind the firewall, so they never leave the host.
    """
    before = read_counters()
    pending = transits  # No probe of these has passed the firewall yet.
    after = before
    deadline = time.monotonic() + PROBE_TIMEOUT
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sender:
        sender.bind((host_exit.switch_device, 0))
        while pending and time.monotonic() < deadline:
            for transit in pending:
                sender.send(_build_probe(host_exit, transit))
            after = read_counters()
            names = {transit: probe_counter(host_exit.device, transit.subnet.version) for transit in pending}
            pending = [transit for transit, name in names.items() if after.get(name) == before.get(name)]
            time.sleep(PROBE_TIMEOUT / 4 if pending else 0)
    return pending, after


HOOKS = HealthHooks(lambda _: FeatureHealth(checks=(Check(ExitObserver().observe, ("exit",), order=72),)))
