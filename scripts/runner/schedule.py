"""Decides which batch starts next, and calculates by the same rules how long a run takes."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from scripts.runner.units import CORES, Unit

SHORTEST_BATCH_SECONDS: Final = 20
LONGEST_BATCH_SECONDS: Final = 300
STARTS_PER_BATCH: Final = 12
"""A batch with a slow start, such as the boot of a kernel, may instead last this many times its start."""

BATCH_SHARE: Final = 0.8
"""A batch takes this part of its slot's remaining work. Short batches later make up for wrong estimates."""


class Running(NamedTuple):
    """A batch under way. All its units are of the kind of the first."""

    first: Unit
    seconds_left: float


@dataclass
class Queue:
    """Units that may run beside each other, with the longest first, so that no core idles at the end."""

    units: list[Unit]
    seconds: Callable[[Unit], float]
    cores: int = CORES

    def take_batch(
        self, running: Sequence[Running], fits: Callable[[Unit, float], bool] = lambda *_: True
    ) -> list[Unit]:
        """Remove the next batch, which is empty if none may start. `fits` gets the seconds before a unit.

        Few batches mean few starts, but all should end together.
        """
        first = self._next_unit([batch.first for batch in running])
        if first is None:
            return []
        remaining = sum(map(self.seconds, self.units)) + sum(batch.seconds_left for batch in running)
        share = BATCH_SHARE * remaining / first.slots(self.cores)
        longest = max(LONGEST_BATCH_SECONDS, STARTS_PER_BATCH * first.start_seconds)
        limit = min(max(share, SHORTEST_BATCH_SECONDS), longest)
        self.units.remove(first)
        batch = [first]
        seconds = self.seconds(first)
        for unit in list(self.units):
            total = seconds + self.seconds(unit)
            if unit.group == first.group and total <= limit and fits(unit, seconds):
                self.units.remove(unit)
                batch.append(unit)
                seconds = total
        return batch

    def _next_unit(self, running: Sequence[Unit]) -> Unit | None:
        """Return the longest unit that may start.

        The last slot of the full tier only fills idle time, so it is used only while a core is left for the
        batches that mostly wait. Those are therefore preferred.
        """
        if not self.units:
            return None
        longest = self.units[0]
        if len(running) >= min(unit.slots(self.cores) for unit in (longest, *running)):
            return None
        if longest.tier != "full" or longest.alone:
            return longest
        busy = sum(not unit.mostly_waits for unit in running)
        for unit in self.units:
            if busy + (not unit.mostly_waits) < self.cores:
                return unit
        return longest if len(running) <= self.cores else None


def queues(units: Iterable[Unit], seconds: Callable[[Unit], float], cores: int = CORES) -> Iterator[Queue]:
    """Yield a queue for the ordinary units, one for those that measure, and one for the benchmarks."""
    ordered = sorted(units, key=seconds, reverse=True)
    yield Queue([unit for unit in ordered if not unit.alone], seconds, cores)
    yield Queue([unit for unit in ordered if unit.alone and not unit.is_benchmark], seconds, cores)
    yield Queue([unit for unit in ordered if unit.is_benchmark], seconds, cores)


def scheduled_seconds(units: Sequence[Unit], seconds: Callable[[Unit], float], cores: int) -> float:
    """Return how long the units take if each needs its recorded time, including the start of each batch."""
    fast = [unit for unit in units if unit.tier != "full"]
    slow = [unit for unit in units if unit.tier == "full"]
    total = 0.0
    for queue in (*queues(fast, seconds, cores), *queues(slow, seconds, cores)):
        running: list[Running] = []
        while queue.units or running:
            while batch := queue.take_batch(running):
                running.append(Running(batch[0], batch[0].start_seconds + sum(map(seconds, batch))))
            step = min(seconds_left for _, seconds_left in running)
            running = [Running(first, left - step) for first, left in running if left > step]
            total += step
    return total
