"""Chooses what to run when there is not enough time for all units."""

import hashlib
import time
from collections.abc import Iterable, Sequence
from typing import Final

from scripts.runner.batches import Pool
from scripts.runner.changes import affected_units
from scripts.runner.record import Record
from scripts.runner.units import Unit

SHARE_OF_CHANGES: Final = 0.7
"""The part of the time that changes get before the units that have waited longest have their turn."""

LISTED_UNITS: Final = 30


def run_within_budget(pool: Pool, units: Sequence[Unit], tree: str) -> None:
    """Run earlier failures, then the tests of what has changed, and then those that have waited longest."""
    affected = affected_units(units, pool.record, pool.root)
    pool.run(earlier_failures(units, pool.record))
    pool.run(_choose(pool, affected, SHARE_OF_CHANGES * pool.seconds_left()))
    candidates = {*affected, *(unit for unit in units if not unit.is_for_releases)}
    waiting = _longest_waiting_first(candidates, pool.record, tree)
    while chosen := _choose(pool, waiting, pool.seconds_left()):
        pool.run(unit for unit in chosen if unit.alone)  # The others can make better use of the last minutes.
        pool.run(unit for unit in chosen if not unit.alone)
        if not any(unit in pool.outcomes for unit in chosen):
            break
    _say_what_was_left_out(pool, units, affected)


def run_changed(pool: Pool, units: Sequence[Unit]) -> list[Unit]:
    """Run the most telling tests of what has changed, and return the units that had to fit into the time.

    The kernel datapath and the installed hosts are left to releases, because their preparation takes minutes.
    """
    light = [unit for unit in units if unit.tier != "quick" and unit.starts_quickly]
    affected = [*earlier_failures(light, pool.record), *affected_units(light, pool.record, pool.root)]
    affected = list(dict.fromkeys(affected))
    if not affected:
        print("No test with real packets concerns the changes, or all of them have passed since.")
    chosen = _choose(pool, affected, pool.seconds_left())
    pool.run(chosen)
    _say_what_was_left_out(pool, affected, affected)
    return chosen


def earlier_failures(units: Iterable[Unit], record: Record) -> list[Unit]:
    return [unit for unit in units if unit.name in record.latest and not record.latest[unit.name].passed]


def _choose(pool: Pool, units: Iterable[Unit], seconds: float) -> list[Unit]:
    """Return the first units that have not run and that together take at most this time."""
    chosen = []
    groups = set()
    for unit in units:
        needed = pool.record.cost(unit)
        if unit.group not in groups:
            needed += unit.start_seconds * unit.share
        if unit not in pool.outcomes and needed <= seconds and pool.fits(unit):
            chosen.append(unit)
            groups.add(unit.group)
            seconds -= needed
    return chosen


def _longest_waiting_first(units: Iterable[Unit], record: Record, tree: str) -> list[Unit]:
    """Sort by the last run. The tree orders those that never ran, so fresh machines test different ones."""

    def last_run(unit: Unit) -> tuple[float, bytes]:
        result = record.latest.get(unit.name)
        return (result.time if result else 0, hashlib.sha256(f"{tree} {unit.name}".encode()).digest())

    return sorted(units, key=last_run)


def _say_what_was_left_out(pool: Pool, units: Sequence[Unit], affected: Sequence[Unit]) -> None:
    left_out = [unit for unit in units if unit not in pool.outcomes]
    if not left_out:
        return
    missed = [unit for unit in affected if unit not in pool.outcomes]
    listing = pool.log_directory / "left-out"
    listing.write_text("".join(f"{unit.name}\n" for unit in dict.fromkeys([*missed, *left_out])))
    minutes = sum(map(pool.record.cost, left_out)) / 60
    print(f"\nLeft out: {len(left_out)} units, which take about {minutes:.0f} minutes. See {listing}.")
    times = [pool.record.latest[unit.name].time for unit in left_out if unit.name in pool.record.latest]
    if len(times) < len(left_out):
        print(f"{len(left_out) - len(times)} of them have no result on this machine.")
    if times:
        print(f"The oldest result is {(time.time() - min(times)) / 86400:.1f} days old.")
    if missed:
        print(f"{len(missed)} of them test what has changed, beginning with these:")
        print("\n".join(f"  {unit.name}" for unit in missed[:LISTED_UNITS]))
