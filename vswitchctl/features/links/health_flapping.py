"""Report the links, tunnels and uplinks that flap, also while they work."""

from __future__ import annotations

import time
from collections.abc import Iterator
from math import ceil

from vswitchctl.diagnostics.health.causes import flapping_cause
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.features.links.holds import link_up_command
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.flapping import FlappingLink
from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.plurals import counted


def observe_flapping(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield a fault for each flapping part. It blocks no packets, because other checks report an outage."""
    desired = snapshot.last_pass.desired
    for flapping in loop.snapshot().verdicts.flapping:
        spec = desired.ovs.ports.get(flapping.ports[0])
        if spec is None:
            continue
        topology, ends = flapping.link
        part = _describe_part(flapping, desired, snapshot.host)
        yield Fault(
            topology=topology,
            entity=spec.owner.entity,
            kind="link",
            severity=Health.DEGRADED,
            reason=f"{part} is flapping, and has failed {flapping.flaps} times. {_describe_wait(flapping)}",
            remedy="Find the cause, such as a loose cable. To end the wait, run: "
            + link_up_command(flapping.link),
            ports=tuple(port.name for port in flapping.ports),
            cause=flapping_cause(topology, ends, flapping.network),
            area="paths",
            check="links",
        )


def _describe_part(flapping: FlappingLink, desired: DesiredState, host: str) -> str:
    port = flapping.ports[0]
    a, b = flapping.link.ends
    if port in desired.tunnels:
        return f"tunnel {a}--{b}"
    if port not in desired.lan_uplinks:
        return f"link {a}--{b} on host {host}"
    uplink = f"uplink {b if a == port.bridge else a} ({port.name}) of host {host}"
    return f"network {flapping.network} on {uplink}" if flapping.network else uplink


def _describe_wait(flapping: FlappingLink) -> str:
    if flapping.until is None:
        return f"Once it returns, it stays out of use for {_seconds(flapping.wait)} if another path exists"
    remaining = _seconds(flapping.until - time.monotonic())
    if flapping.is_needed:
        return f"It is in use because no other path was left, and counts as flapping for another {remaining}"
    return f"It works now, but stays out of use for another {remaining} while another path exists"


def _seconds(seconds: float) -> str:
    return counted(max(1, ceil(seconds)), "second")
