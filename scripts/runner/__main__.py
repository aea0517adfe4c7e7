"""Runs a tier of the checks and tests. `scripts/test` prepares the machine, and describes the options."""

import argparse
import json
import math
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from scripts.runner.batches import Pool
from scripts.runner.budget import earlier_failures, run_changed, run_within_budget
from scripts.runner.changes import affected_units, still_passing
from scripts.runner.full_tier import FullTier, this_week
from scripts.runner.record import Record, default_directory
from scripts.runner.schedule import scheduled_seconds
from scripts.runner.smoke import packet_units, smoke_units
from scripts.runner.trees import tree_id, working_tree
from scripts.runner.units import CORES, ROOT, SCRIPTS, TIERS, Unit, command_for

PASSED: Final = 0
FAILED: Final = 1
INCOMPLETE: Final = 3
SECONDS_FOR_THE_END: Final = 5
MINUTES_FOR_CHANGES: Final = 10
REASON_LINE: Final = re.compile(
    r"^(?:E   |FAILED |ERROR |SKIPPED |left behind by |  (?:link|process|network \w+): ).*", re.M
)


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/test", usage="see scripts/test --help")
    parser.add_argument("--tier", choices=TIERS, default="ci")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--without-smoke", action="store_true")
    parser.add_argument("--budget", type=float, default=math.inf)
    parser.add_argument("--changed", action="store_true")
    parser.add_argument("--resume", action="store_true")
    parser.add_argument("--only", action="append", default=[])
    parser.add_argument("--record", type=Path, default=default_directory())
    exclusive = parser.add_mutually_exclusive_group()
    exclusive.add_argument("--soak", action="store_true")
    exclusive.add_argument("--save-durations", action="store_true")
    parser.add_argument("--spent", type=float, default=0, help="the seconds that the installation has taken")
    options = parser.parse_args(arguments)
    if options.changed and (options.resume or options.only or options.soak or options.tier != "ci"):
        parser.error("--changed chooses the tests itself, so combine it only with --budget or --record")
    if options.changed and options.budget == math.inf:
        options.budget = MINUTES_FOR_CHANGES
    return options


def list_units(pool: Pool, selection: Sequence[str], meanwhile: Sequence[Unit]) -> list[Unit]:
    """Return the scripts and the units that pytest finds. That takes one core, so others run meanwhile."""
    file = pool.log_directory / "units"
    log = file.with_suffix(".log")
    command = ["python", "-m", "pytest", "--collect-only", "-qq", "--datapath=userspace", *selection]
    with log.open("w") as output:
        listing = subprocess.Popen([*command, f"--unit-list={file}"], cwd=ROOT, stdout=output, stderr=output)
    try:
        pool.run(meanwhile)
        if listing.wait() != 0:
            sys.exit(f"{log.read_text()}test: pytest cannot collect the tests; see above.")
    finally:
        listing.kill()
    return [*SCRIPTS, *(Unit(*fields) for fields in json.loads(file.read_text()))]


def required_units(units: Sequence[Unit], options: argparse.Namespace, root: Path) -> list[Unit]:
    """Return the units without which the run is incomplete."""
    in_tier = [unit for unit in units if TIERS.index(unit.tier) <= TIERS.index(options.tier)]
    if options.smoke:
        for unit in packet_units(root).difference(in_tier):
            sys.exit(
                f"test: tests/smoke.toml names {unit.path}, so give a test there the marker {unit.tier}."
            )
        in_tier = sorted(set(in_tier) & smoke_units(root))
    if options.without_smoke:
        in_tier = sorted(set(in_tier) - smoke_units(root))
    for text in options.only:
        if not any(text in unit.name for unit in in_tier):
            sys.exit(f"test: no unit of the {options.tier} tier has '{text}' in its name.")
    if options.only:
        return [unit for unit in in_tier if any(text in unit.name for text in options.only)]
    return in_tier


def without_repetitions(pool: Pool, units: Sequence[Unit]) -> list[Unit]:
    """Return the units that the full tier runs without --soak, and list the others in a file."""
    affected = {*affected_units(units, pool.record, pool.root), *earlier_failures(units, pool.record)}
    selected = FullTier.read(pool.root).select(units, affected, this_week())
    if left_out := sorted(set(units) - set(selected)):
        listing = pool.log_directory / "unchanged"
        listing.write_text("".join(f"{unit.name}\n" for unit in left_out))
        pool.say("omitted", f"{len(left_out)} units wait for a change, their week or --soak. See {listing}.")
    return selected


def resume(pool: Pool, units: Sequence[Unit], required: Sequence[Unit], tree: str) -> None:
    """Take over the results for the present files, and the passes that no edit can have affected."""
    earlier = {unit.name: True for unit in still_passing(units, pool.record, pool.root)}
    earlier |= {result.unit: result.passed for result in pool.record.results if result.tree == tree}
    pool.outcomes = {unit: earlier[unit.name] for unit in required if unit.name in earlier}
    pool.say("resumed", f"{len(pool.outcomes)} of {len(required)} units have a result that still holds.")


def run(pool: Pool, units: Sequence[Unit], options: argparse.Namespace) -> int:
    """Run the units that the options ask for, print the summary, and return the exit code."""
    tree = working_tree(pool.root)
    has_budget = options.budget != math.inf
    if not tree and (has_budget or options.resume):
        sys.exit("test: --changed, --budget and --resume need a Git checkout, to see what has changed.")
    identifier = tree_id(tree)
    if options.changed:
        return summarize(pool, set(run_changed(pool, units)), identifier, options.tier)
    required = required_units(units, options, pool.root)
    if options.tier == "full" and not (options.soak or options.only):
        required = without_repetitions(pool, required)
    if options.resume:
        resume(pool, units, required, identifier)
    waiting = [unit for unit in required if unit not in pool.outcomes]
    slow = [unit for unit in waiting if unit.tier == "full"]
    fills_budget = has_budget and options.tier == "ci" and not options.only
    if fills_budget:
        slow = [unit for unit in units if unit.tier == "full"]
        required += earlier_failures(slow, pool.record)
    try:
        pool.run(unit for unit in waiting if unit.tier != "full")
        if fills_budget:
            run_within_budget(pool, slow, identifier)
        else:
            pool.run(slow)
    except KeyboardInterrupt:
        required += slow
    return summarize(pool, set(required), identifier, options.tier)


def summarize(pool: Pool, required: set[Unit], tree: str, tier: str) -> int:
    failed = sorted(unit for unit, passed in pool.outcomes.items() if not passed)
    missing = required - pool.outcomes.keys()
    _print_failures(pool, failed, tree)
    is_same_tree = tree_id(working_tree(pool.root)) == tree
    if not is_same_tree:
        print("Files changed during the run, so the results do not all concern the same code.")
    if missing:
        minutes = sum(map(pool.record.cost, missing)) / 60
        print(f"Units without a result: {len(missing)}, for about {minutes:.1f} minutes. Use --resume.")
    print(f"units: {len(pool.outcomes) - len(failed)} passed, {len(failed)} failed")
    if failed:
        pool.say("FAILED", f"The logs are in {pool.log_directory}.")
        return FAILED
    if missing or (tier == "full" and not is_same_tree):
        pool.say("INCOMPLETE", "Nothing has failed so far.")
        return INCOMPLETE
    pool.say("PASSED", f"The logs, with the duration of each test, are in {pool.log_directory}.")
    return PASSED


def _print_failures(pool: Pool, failed: Sequence[Unit], tree: str) -> None:
    print()
    for log in sorted({pool.logs[unit] for unit in failed if unit in pool.logs}):
        text = log.read_text(errors="replace")
        reasons = REASON_LINE.findall(text)[:60] or text.splitlines()[-20:]
        print(f"From {log}:", *(line[:300] for line in reasons), sep="\n")
    for unit in failed:
        print(f"failed: {unit.name}" if unit in pool.logs else f"failed in an earlier run: {unit.name}")
    failed_once = {result.unit for result in pool.record.results if result.tree == tree and not result.passed}
    for unit, passed in pool.outcomes.items():
        if passed and unit.name in failed_once:
            print(f"passed only when it was repeated: {unit.name}")


def save_durations(record: Record, units: Sequence[Unit]) -> None:
    record.save_durations(units)
    measured = list(filter(record.is_measured, units))
    selected = FullTier.read(ROOT).select(measured, (), this_week())
    print(f"{len(measured)} of {len(units)} units have a duration.")
    for position, tier in enumerate(TIERS):
        in_tier = [unit for unit in selected if TIERS.index(unit.tier) <= position]
        minutes = scheduled_seconds(in_tier, record.seconds, CORES) / 60
        print(f"The tier {tier} takes {minutes:.0f} minutes on {CORES} cores.")


def main() -> int:
    options = parse_options(sys.argv[1:])
    started = time.monotonic() - options.spent
    deadline = started + 60 * options.budget - SECONDS_FOR_THE_END
    # A job in the background of a shell ignores SIGINT, and one under nohup ignores SIGHUP. The tests that
    # send those would inherit that, unless the signal has a handler here: signal(7).
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    logs = ROOT / "build/test-logs" / time.strftime("%Y%m%d-%H%M%S")
    for old in sorted(logs.parent.glob("2*"))[:-20]:
        shutil.rmtree(old, ignore_errors=True)
    logs.mkdir(parents=True)
    pytest_options = ["--soak"] if options.soak else []
    # With --soak, a unit of the same name has more tests, so its result and duration are kept apart.
    directory = options.record / "soak" if options.soak else options.record
    record = Record(directory, ROOT / "tests/durations.txt")
    pool = Pool(record, ROOT, logs, partial(command_for, options=pytest_options), started, deadline)
    if options.save_durations:
        save_durations(record, list_units(pool, ["--tier=full"], meanwhile=()))
        return PASSED
    linters = [unit for unit in SCRIPTS if unit.tier == "quick"]
    if options.smoke or options.changed or options.only or options.resume:
        linters = []
    selection = ["--tier=quick" if options.tier == "quick" else "--tier=full", *pytest_options]
    if options.smoke:  # The other files may import tools that are not installed.
        selection += sorted(unit.path for unit in smoke_units(ROOT))
    try:
        units = list_units(pool, selection, meanwhile=linters)
    except KeyboardInterrupt:
        return INCOMPLETE
    return run(pool, units, options)


if __name__ == "__main__":
    sys.exit(main())
