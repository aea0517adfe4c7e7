"""The desired QoS queues of a port. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.model.state.owner import Owner

SHOWN = 4
"""Maximum number of a port's queues that are named one by one."""

_UNITS = (("gbit", 10**9), ("mbit", 10**6), ("kbit", 10**3), ("bit", 1))


def rate_text(bits: int) -> str:
    """20_000_000 -> '20mbit', as a topology file has it."""
    return next(f"{bits // size}{unit}" for unit, size in _UNITS if bits % size == 0)


class Guarantee(NamedTuple):
    """A queue with a guaranteed rate, in bit/s. number: OpenFlow's. owner: the interface that sends by it."""

    number: int
    rate: int
    owner: Owner

    def __str__(self) -> str:
        return f"{self.owner.entity.partition('/')[2]} at least {rate_text(self.rate)}"


@dataclass(frozen=True, slots=True)
class QueuesSpec:
    """The queues of a port. rate: of all of them together, in bit/s; 0: the speed of the device.

    guaranteed: by number. All other packets share the port's default queue, which has no guarantee.
    """

    rate: int = 0
    guaranteed: tuple[Guarantee, ...] = ()

    def __str__(self) -> str:
        return ", ".join([f"at most {self.rate_text}", *_few(list(map(str, self.guaranteed)))])

    @property
    def rate_text(self) -> str:
        return rate_text(self.rate) if self.rate else "the device's speed"

    def difference(self, wanted: QueuesSpec) -> str:
        """What differs, queue by queue: 'queue of web1:eth0 at least 2mbit -> 5mbit'."""
        parts = (
            [f"the maximum rate changes from {self.rate_text} to {wanted.rate_text}"]
            if self.rate != wanted.rate
            else []
        )
        return ", ".join([*parts, *_few(list(self._queues_that_differ(wanted)))])

    def _queues_that_differ(self, wanted: QueuesSpec) -> Iterator[str]:
        current, after = ({queue.number: queue for queue in spec.guaranteed} for spec in (self, wanted))
        for number in sorted(current.keys() | after.keys()):
            present, needed = current.get(number), after.get(number)
            if present != needed:
                yield (
                    f"the guaranteed rate of queue {number} changes from '{present or 'none'}' to "
                    f"'{needed or 'none'}'"
                )


def _few(texts: list[str]) -> list[str]:
    omitted = len(texts) - SHOWN
    return [*texts[:SHOWN], *([f"and {omitted} more"] if omitted > 0 else [])]
