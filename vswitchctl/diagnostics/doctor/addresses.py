"""IP addresses of this host on devices where they are unreachable."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import NamedTuple

from vswitchctl.compiler.used_uplinks import MANUAL
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.resources import Device
from vswitchctl.model.topology import Bridge, LinuxBridge, Topology, Uplink
from vswitchctl.model.views.doctor import FindingView

_finding = partial(FindingView, area="paths", check="addresses", level="warning")


class Idle(NamedTuple):
    """Addresses that reach no network: of which entity's device, why, and what to do."""

    entity: str
    found: str
    remedy: str


def findings(facts: HostFacts) -> Iterator[FindingView]:
    """Nothing where all is in place."""
    kernel = {bridge.name for bridge in facts.switch.bridges if bridge.datapath in ("", "system")}
    for _, stored in sorted(facts.intent.items()):
        local = local_part(stored.topology, facts.host, stored.home)
        for idle in idle_addresses(local, facts.devices, kernel):
            yield _finding(
                found=idle.found, remedy=idle.remedy,
                topology=local.name, entity=idle.entity, source=stored.source(idle.entity),
            )  # fmt: skip


def idle_addresses(local: Topology, devices: Mapping[str, Device], kernel: set[str]) -> Iterator[Idle]:
    """local: the part of a topology on this host. kernel: its bridges that are on the kernel's datapath.

    Nothing of ours sends frames to a bridge's own device. Uplinks of the kernel's datapath pass on all that
    they receive.
    """
    for name, node in local.nodes.items():
        if type(node) is Bridge:
            yield from _idle(
                name,
                name,
                f"The address is on the internal device of bridge '{name}', which receives no packets",
                devices,
            )
        elif type(node) is LinuxBridge and not node.external:
            yield from _idle(
                name,
                name,
                f"The address is on Linux bridge '{name}', which does not deliver packets to the host",
                devices,
            )
    for link in local.links if kernel else ():
        for end, neighbour in link.ways:
            uplink = local.nodes.get(end)
            if isinstance(uplink, Uplink) and neighbour in kernel:
                for device in uplink.interfaces:
                    yield from _idle(
                        end,
                        device,
                        f"The address is on device '{device}', which is a port of the kernel datapath",
                        devices,
                    )


def _idle(name: str, device: str, reason: str, devices: Mapping[str, Device]) -> Iterator[Idle]:
    host_device = devices.get(device)
    if host_device is not None and host_device.addresses:
        addresses = ", ".join(sorted(host_device.addresses))
        problem = ". ".join((f"this host's address {addresses} is unreachable", reason))
        yield Idle(
            f"nodes/{name}",
            problem,
            (
                "add a port for the host to the network, and move the host's address to that port (see "
                f"{MANUAL})"
            ),
        )
