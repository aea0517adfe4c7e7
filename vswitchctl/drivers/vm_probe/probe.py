"""Probe many VM interfaces at the same time, and collect the addresses that the VMs use."""

import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Final, NamedTuple

from vswitchctl.drivers.vm_probe import frames
from vswitchctl.drivers.vm_probe.tap_socket import TapSocket
from vswitchctl.model.identifiers import strip_prefix_length

MAX_ATTEMPTS: Final = 5

_THOROUGH_ATTEMPT: Final = 2
"""This attempt, counted from 0, also sends broadcasts, probes former addresses and scans subnets."""

MAX_SEARCHES: Final = 16
"""The usual limit for the address scans in one call of `probe_interfaces`.

If an interface does not reply at its expected IP address, a scan looks for its actual address.
"""

MAX_SENDERS: Final = 1024
"""The probe records at most this many unexpected IP addresses for each TAP device."""


@dataclass(frozen=True, slots=True)
class ProbeTarget:
    """A VM interface to probe through its TAP device.

    The addresses have the form '10.1.0.5/24'. `tag` is the VLAN ID, or 0 for an untagged interface.
    """

    device: str
    mac: str
    tag: int
    addresses: tuple[str, ...]
    former_addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The addresses of the probed VMs, as {TAP device: {IP address: MAC address}}.

    `is_complete` is False if the host may have dropped replies.
    """

    senders: dict[str, dict[str, str]]
    is_complete: bool = True


class _AwaitedReply(NamedTuple):
    """The reply that a target owes over one IP version, from any of its addresses."""

    target_index: int
    is_ipv6: bool


def probe_interfaces(
    targets: Sequence[ProbeTarget], timeout: float, max_searches: int = MAX_SEARCHES
) -> ProbeResult:
    """Probe VM interfaces until all of them have replied or the timeout has passed.

    A dual-stack interface must reply over both IPv4 and IPv6.
    """
    senders: dict[str, dict[str, str]] = {target.device: {} for target in targets}
    # The keys are pairs of a device and an IP address.
    expected: dict[tuple[str, str], _AwaitedReply] = {}
    for target_index, target in enumerate(targets):
        for address in target.addresses:
            expected[target.device, strip_prefix_length(address)] = _AwaitedReply(
                target_index, is_ipv6=":" in address
            )
    waiting = set(expected.values())
    started = time.monotonic()
    with closing(TapSocket()) as taps:
        for attempt in range(MAX_ATTEMPTS):
            for position, (target_index, is_ipv6) in enumerate(sorted(waiting)):
                search = attempt == _THOROUGH_ATTEMPT and position < max_searches
                target = targets[target_index]
                taps.send(target.device, _probes(target, is_ipv6, attempt, search))
            # Even if sending the probes was slow, leave at least a tenth of the timeout for the replies.
            scheduled_end = started + timeout * (attempt + 1) / MAX_ATTEMPTS
            deadline = max(scheduled_end, time.monotonic() + timeout / 10)
            for device, frame in taps.receive(deadline):
                sender = frames.sender_of(frame) if device in senders else None
                if sender is None:
                    continue
                mac, address = sender
                if (device, address) in expected or len(senders[device]) < MAX_SENDERS:
                    senders[device][address] = mac
                if (device, address) in expected:
                    waiting.discard(expected[device, address])
                if not waiting:
                    return ProbeResult(senders)
        return ProbeResult(senders, is_complete=not taps.has_lost_frames())


def _probes(target: ProbeTarget, is_ipv6: bool, attempt: int, search: bool) -> Iterator[bytes]:
    """Yield the frames of one attempt to probe an interface. The third attempt adds broadcasts."""
    addresses = [address for address in target.addresses if (":" in address) == is_ipv6]
    for address in addresses:
        yield frames.unicast_probe(target.mac, target.tag, address)
        if attempt == _THOROUGH_ATTEMPT:
            yield from frames.broadcast_probes(target.mac, target.tag, address)
    if attempt == _THOROUGH_ATTEMPT:
        for address in target.former_addresses:
            yield frames.unicast_probe(target.mac, target.tag, address)
    if search:
        yield from frames.search_probes(target.mac, target.tag, addresses[0])
