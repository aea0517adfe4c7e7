"""Every benchmark in turn, and the table of docs/performance.md: 7 to 11 minutes on two quiet cores.

    scripts/bench/all                              the table, as Markdown
    scripts/bench/all --write docs/performance.md  and in its place on the page
    scripts/bench/all --only flows acl             the rows of these alone; --write keeps the others
    scripts/bench/all --record                     the ratios of small runs, which the tests compare with

What is running is shown on standard error.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import small
from rows import ARGUMENTS, ROWS, Row
from run import Failed, run

BEGIN, END = "<!-- scripts/bench/all writes from here -->", "<!-- to here -->"
HEAD = "| work | vswitchctl | peer | floor | aim | met |\n" + "| --- " * 6 + "|\n"


def machine() -> str:
    """What the figures depend on, in a sentence."""
    found = re.search(r"^model name\s*: (.+)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    system = platform.freedesktop_os_release()
    parts = [
        f"{os.cpu_count()} cores ({found[1].strip() if found else platform.machine()})",
        system.get("PRETTY_NAME", system["NAME"]),
        f"Linux {platform.release().partition('-')[0]}",
        f"Open vSwitch {version('ovs-vswitchd')}",
        f"OVN {version('ovn-controller')}",
        f"Python {platform.python_version()} ({Path(sys.executable).resolve()})",
    ]
    return f"Measured on {', '.join(parts)}."


def version(program: str) -> str:
    try:
        said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    except FileNotFoundError:
        return "not installed"
    return said.split("\n")[0].split()[-1]


def line(row: Row, figures: Mapping[str, object]) -> str:
    cells = row.work, row.now(figures), row.peer(figures), row.floor(figures), row.aim
    return f"| {' | '.join(cells)} | {'yes' if row.met(figures) else 'no'} |"


def kept(page: str) -> dict[str, str]:
    """Work -> its line in the table that the page has."""
    table = page.partition(BEGIN)[2].partition(END)[0]
    return {
        found[1]: found[0]
        for found in re.finditer(r"^\| (.+?) \| .*\|$", table, re.MULTILINE)
        if found[0] not in HEAD
    }


def written(page: str, text: str) -> str:
    """The page with another table."""
    before, _, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        sys.exit(f"bench/all: the page has no place for the table: {BEGIN} and {END}")
    return f"{before}{BEGIN}\n\n{text}\n{END}{after}"


def measured(only: Sequence[str]) -> tuple[dict[str, object], list[str]]:
    """Figures of these benchmarks as `BENCHMARK.FIGURE`, and those that failed, with what they printed."""
    figures: dict[str, object] = {}
    failed = []
    for name in only:
        began = time.monotonic()
        print(f"{name} ...", end=" ", file=sys.stderr, flush=True)
        try:
            found = run(name, ARGUMENTS[name]).figures
        except Failed as error:
            failed.append(name)
            print(error, file=sys.stderr)
        else:
            figures |= {f"{name}.{key}": value for key, value in found.items()}
            print(f"{time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    return figures, failed


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", nargs="+", metavar="NAME")
    parser.add_argument("--write", type=Path, metavar="FILE")
    parser.add_argument("--record", action="store_true")
    asked = parser.parse_args()
    known = small.BOUNDS if asked.record else ARGUMENTS
    only = asked.only or list(known)
    if unknown := [name for name in only if name not in known]:
        parser.error(f"no such benchmark: {', '.join(unknown)}; there are {', '.join(known)}")
    if asked.record:
        small.record(only)
        return
    figures, failed = measured(only)
    done = set(only) - set(failed)
    page = asked.write.read_text() if asked.write else ""
    there = kept(page)
    lines = [line(row, figures) if row.bench in done else there.get(row.work, "") for row in ROWS]
    text = HEAD + "".join(f"{one}\n" for one in lines if one) + f"\n{machine()}\n"
    if asked.write:
        asked.write.write_text(written(page, text))
    print(text, end="")
    if failed:
        sys.exit(f"bench/all: no new figures of {', '.join(failed)}, which failed")


if __name__ == "__main__":
    main()
