"""Report the links, tunnels and uplinks that flap, or whose recovery the database lacks."""

import time
from collections.abc import Iterator, Sequence, Set
from math import ceil
from typing import Final

from vswitchctl.diagnostics.health.causes import flapping_cause
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.features.links.holds import link_up_command
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.flapping import FlappingLink, LinkId
from vswitchctl.model.state.resources import PortKey
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.flap_damping import ports_by_link
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.graph.failed_tunnels import FailedLinks, failed_in_network

_UNTIL_RECORDED: Final = "stays out of use until the intent database has recorded its recovery"
_LAST_PATH: Final = "is in use because no other path was left"


def observe_flapping(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield a fault for each flapping part. It blocks no packets, because other checks report an outage."""
    desired = snapshot.last_pass.desired
    all_flapping = loop.snapshot().verdicts.flapping
    for flapping in all_flapping:
        if flapping.ports[0] not in desired.ovs.ports:
            continue
        wait = _describe_wait(flapping, _is_avoided(snapshot, flapping.link, flapping.network))
        state = f"is flapping, and has failed {flapping.flaps} times. {wait}"
        remedy = (
            f"Find the cause, such as a loose cable. To end the wait, run: {link_up_command(flapping.link)}"
        )
        yield _fault(snapshot, flapping.link, flapping.network, flapping.ports, state, remedy)
    yield from _observe_recovered(snapshot, {(one.link, one.network) for one in all_flapping})


def _observe_recovered(snapshot: HealthSnapshot, flapping: Set[tuple[LinkId, str]]) -> Iterator[Fault]:
    """Yield a fault for each other part that works, while this host cannot withdraw its report."""
    desired = snapshot.last_pass.desired
    intent = {name: stored for name, stored in snapshot.last_pass.intent.items() if stored.recovered}
    remedy = "Run 'vswitchctl db status' to see why this host cannot write to the database."
    for link, ports in ports_by_link(desired, intent).items():
        stored = intent[link.topology]
        for network in ("", *stored.topology.networks):
            if (link, network) in flapping or stored.recovered.isdisjoint(_reports_of(link, network)):
                continue
            state = f"works again, but {_UNTIL_RECORDED}"
            if not _is_avoided(snapshot, link, network):
                state = f"{_LAST_PATH}, but the intent database has not recorded its recovery"
            yield _fault(snapshot, link, network, ports, state, remedy)


def _reports_of(link: LinkId, network: str) -> FailedLinks:
    """Return the pairs that can name a part as failed. Either end of a link may be the uplink."""
    if not network:
        return frozenset({link.ends})
    return frozenset(failed_in_network(end, network) for end in link.ends)


def _is_avoided(snapshot: HealthSnapshot, link: LinkId, network: str) -> bool:
    """Check whether the paths that this host has installed avoid a part."""
    stored = snapshot.last_pass.intent.get(link.topology)
    return stored is not None and not stored.failed.isdisjoint({link.ends, *_reports_of(link, network)})


def _fault(
    snapshot: HealthSnapshot, link: LinkId, network: str, ports: Sequence[PortKey], state: str, remedy: str
) -> Fault:
    return Fault(
        topology=link.topology,
        entity=snapshot.last_pass.desired.ovs.ports[ports[0]].owner.entity,
        kind="link",
        severity=Health.DEGRADED,
        reason=f"{_describe_part(snapshot, link, network, ports[0])} {state}",
        remedy=remedy,
        ports=tuple(port.name for port in ports),
        cause=flapping_cause(link.topology, link.ends, network),
        area="paths",
        check="links",
    )


def _describe_part(snapshot: HealthSnapshot, link: LinkId, network: str, port: PortKey) -> str:
    desired = snapshot.last_pass.desired
    a, b = link.ends
    if port in desired.tunnels:
        return f"tunnel {a}--{b}"
    if port not in desired.lan_uplinks:
        return f"link {a}--{b} on host {snapshot.host}"
    uplink = f"uplink {b if a == port.bridge else a} ({port.name}) of host {snapshot.host}"
    return f"network {network} on {uplink}" if network else uplink


def _describe_wait(flapping: FlappingLink, is_avoided: bool) -> str:
    if flapping.until is None:
        return f"Once it returns, it stays out of use for {_seconds(flapping.wait)} if another path exists"
    remaining = _seconds(flapping.until - time.monotonic())
    if flapping.is_needed and is_avoided:
        return f"No other path is left, but it {_UNTIL_RECORDED}"
    if flapping.is_needed:
        return f"It {_LAST_PATH}, and counts as flapping for another {remaining}"
    if is_avoided:
        return f"It works now, but stays out of use for another {remaining} while another path exists"
    return "It works now, and stays in use until the intent database has recorded the fault"


def _seconds(seconds: float) -> str:
    return counted(max(1, ceil(seconds)), "second")
