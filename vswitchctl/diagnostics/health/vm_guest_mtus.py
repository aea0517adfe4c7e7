"""Name the VMs that send larger packets than their network carries, where no router can tell them."""

import errno
import time
from collections.abc import Iterable
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.vm_expectations import ExpectedInterface
from vswitchctl.diagnostics.health.vm_verdicts import WORKING, NicVerdict
from vswitchctl.drivers.vm_probe.oversized import Limit, Sampler
from vswitchctl.model.state.domains import DEFAULT_MTU
from vswitchctl.model.views.health import Health

REPORTED_MINUTES: Final = 5
"""A VM is reported for this long after its last oversized packet."""


class _Sighting(NamedTuple):
    size: int
    time: float


def _limit_of(part: ExpectedInterface, device: str) -> Limit | None:
    """Return what to watch on a device, or None if the network carries the default MTU of a guest."""
    if part.tag or part.topology is None or part.network_mtu >= DEFAULT_MTU:
        return None
    network = part.interface.network
    # IPv6 clients send their routed packets to the MAC address of the DHCP service.
    routers = part.topology.gateway_mac(network), part.topology.service_mac(network)
    return Limit(device, part.network_mtu, routers)


class GuestMtus:
    """Watches the TAP devices in networks with a small MTU."""

    def __init__(self) -> None:
        self._samplers: dict[Limit, Sampler] = {}
        self._sightings: dict[Limit, _Sighting] = {}

    def update(self, plugged: Iterable[tuple[ExpectedInterface, str]]) -> None:
        """Collect what the devices have sent since the last call, and watch only these from now on."""
        limits = {limit for part, device in plugged if (limit := _limit_of(part, device))}
        for limit, sampler in list(self._samplers.items()):
            if limit not in limits or not sampler.has_device:
                self._samplers.pop(limit).close()
                self._sightings.pop(limit, None)
            elif size := sampler.read_oversized():
                self._sightings[limit] = _Sighting(size, time.monotonic())
        for limit in limits - self._samplers.keys():
            try:
                self._samplers[limit] = Sampler(limit)
            except OSError as error:
                if error.errno != errno.ENODEV:  # The VM has just stopped.
                    raise

    def judge(self, part: ExpectedInterface, device: str) -> NicVerdict:
        limit = _limit_of(part, device) if self._sightings else None
        sighting = self._sightings.get(limit) if limit else None
        if sighting is None or time.monotonic() - sighting.time > 60 * REPORTED_MINUTES:
            return WORKING
        mtu = part.network_mtu
        return NicVerdict(
            Health.DEGRADED,
            f"$vm has sent packets of {sighting.size} bytes inside network {part.interface.network}, whose "
            f"MTU is {mtu}, so large transfers can hang",
            f"Set the MTU to {mtu} in the guest, because it has not taken that value from DHCP or its NIC. "
            f"On Windows, run: netsh interface ipv4 set subinterface NAME mtu={mtu} store=persistent. "
            f"This report ends {REPORTED_MINUTES} minutes after the last such packet.",
            max_packet=mtu,
            condition="guest-mtu",
        )
