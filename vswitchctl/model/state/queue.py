"""The data types for the desired QoS queues of a port."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.state.owner import Owner

MAX_LISTED_QUEUES = 4
"""The maximum number of a port's queues that a message lists individually."""

_UNITS = (("gbit", 10**9), ("mbit", 10**6), ("kbit", 10**3), ("bit", 1))


def rate_text(bits: int) -> str:
    """Format a rate in bits per second in the syntax of the topology file, such as '20mbit'."""
    return next(f"{bits // size}{unit}" for unit, size in _UNITS if bits % size == 0)


class Guarantee(NamedTuple):
    """A QoS queue that guarantees a minimum rate to one interface.

    `number` is the OpenFlow queue ID, `rate` is in bits per second, and `owner` identifies the interface.
    """

    number: int
    rate: int
    owner: Owner

    def __str__(self) -> str:
        return f"{split_entity(self.owner.entity).name} at least {rate_text(self.rate)}"


@dataclass(frozen=True, slots=True)
class QueuesSpec:
    """The QoS queues of a port.

    `rate` is the total limit in bits per second, or 0 if the link speed is unknown. `guaranteed` lists the
    queues that have a minimum rate, sorted by ID.
    """

    rate: int = 0
    guaranteed: tuple[Guarantee, ...] = ()

    def __str__(self) -> str:
        return ", ".join([f"at most {self.rate_text}", *_truncate_list(list(map(str, self.guaranteed)))])

    @property
    def rate_text(self) -> str:
        return rate_text(self.rate) if self.rate else "the device's speed"

    def difference(self, wanted: QueuesSpec) -> str:
        """Describe how the port's maximum rate and its queues must change to match `wanted`."""
        parts = []
        if self.rate != wanted.rate:
            parts.append(f"the maximum rate changes from {self.rate_text} to {wanted.rate_text}")
        return ", ".join([*parts, *_truncate_list(list(self._describe_queue_changes(wanted)))])

    def _describe_queue_changes(self, wanted: QueuesSpec) -> Iterator[str]:
        current = {queue.number: queue for queue in self.guaranteed}
        desired = {queue.number: queue for queue in wanted.guaranteed}
        for number in sorted(current.keys() | desired.keys()):
            present = current.get(number)
            needed = desired.get(number)
            if present != needed:
                yield (
                    f"the guaranteed rate of queue {number} changes from '{present or 'none'}' to "
                    f"'{needed or 'none'}'"
                )


def _truncate_list(texts: list[str]) -> list[str]:
    omitted = len(texts) - MAX_LISTED_QUEUES
    listed = texts[:MAX_LISTED_QUEUES]
    if omitted > 0:
        listed.append(f"and {omitted} more")
    return listed
