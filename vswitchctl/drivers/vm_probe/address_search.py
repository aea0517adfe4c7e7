"""Ask the VMs for their IPv4 addresses with ARP, and remember the replies for a while."""

import threading
import time
from collections.abc import Sequence
from ipaddress import ip_address, ip_interface
from typing import Final, NamedTuple

from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.drivers.vm_probe.probe import ProbeTarget, probe_interfaces

TIMEOUT: Final = scaled(0.6)

FRESH_SECONDS: Final = scaled(5.0)
"""A NIC is asked again only after this many seconds, however many commands and pages want its address."""

MAX_SEARCHES: Final = 256
"""One call scans a subnet on at most this many NICs, which takes 256 frames each."""

MAX_ADDRESSES: Final = 8
"""A guest can claim every address, so only this many of them count."""


class Question(NamedTuple):
    """A NIC, and the addresses around which to look for its own, each with its prefix length."""

    device: str
    mac: str
    tag: int
    guesses: tuple[str, ...]


class _Answer(NamedTuple):
    time: float
    addresses: tuple[str, ...]


class AddressSearch:
    """Finds the addresses at which NICs reply. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._answers: dict[tuple[str, str, int], _Answer] = {}

    def last_seen(self, question: Question) -> tuple[str, ...]:
        """Return the addresses at which a NIC has last replied, without asking it."""
        answer = self._answers.get(question[:3])
        return answer.addresses if answer else ()

    def ask(self, questions: Sequence[Question], devices: set[str]) -> None:
        """Ask the NICs whose answers are not fresh. `devices` has the TAP devices that still exist."""
        # Import the probe code only when it is needed, because os-ken's packet library loads slowly.
        with self._lock:
            self._answers = {key: answer for key, answer in self._answers.items() if key[0] in devices}
            due = [question for question in questions if question.guesses and self._is_due(question)]
            if not due:
                return
            targets = [ProbeTarget(*one[:3], (*self.last_seen(one), *one.guesses)) for one in due]
            senders = probe_interfaces(targets, TIMEOUT, MAX_SEARCHES).senders
            for question in due:
                found = _in_subnets(question, senders[question.device])
                self._answers[question[:3]] = _Answer(time.monotonic(), found or self.last_seen(question))

    def _is_due(self, question: Question) -> bool:
        answer = self._answers.get(question[:3])
        return answer is None or time.monotonic() - answer.time >= FRESH_SECONDS


def _in_subnets(question: Question, senders: dict[str, str]) -> tuple[str, ...]:
    subnets = dict.fromkeys(ip_interface(guess).network for guess in question.guesses)
    found = []
    for address, mac in senders.items():
        if mac == question.mac:
            found += [f"{address}/{subnet.prefixlen}" for subnet in subnets if ip_address(address) in subnet]
    return tuple(found[:MAX_ADDRESSES])
