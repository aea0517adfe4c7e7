"""Measure the main table of docs/reference/performance.md, and print it as Markdown.

    scripts/bench/run all                    Run the table's benchmarks, in 7 to 14 minutes on two idle cores.
    scripts/bench/run all --write FILE       Also replace the table in FILE.
    scripts/bench/run all --only flows acl   Run only these benchmarks. --write keeps the other rows.
    scripts/bench/run all --record           Record the ratios of small runs, which the tests compare with.

The progress is printed to standard error.
"""

import argparse
import os
import platform
import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from scripts.bench.results import small
from scripts.bench.results.rows import ARGUMENTS, ROWS, Row
from scripts.bench.results.run import Failed, run
from vswitchctl import __version__

BEGIN = "<!-- scripts/bench/run all writes from here -->"
END = "<!-- to here -->"
HEAD = "| Measurement | Benchmark | vswitchctl | Other tool | Floor |\n" + "| --- " * 5 + "|\n"


def machine() -> str:
    """Return a sentence that names the release, the hardware and the software of this run."""
    found = re.search(r"^model name\s*: (.+)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    system = platform.freedesktop_os_release()
    parts = [
        f"{os.cpu_count()} cores ({found[1].strip() if found else platform.machine()})",
        system.get("PRETTY_NAME", system["NAME"]),
        f"Linux {platform.release().partition('-')[0]}",
        f"Open vSwitch {version('ovs-vswitchd')}",
        f"Python {platform.python_version()}",
    ]
    return f"The table was measured with vswitchctl {__version__} on {', '.join(parts)}."


def version(program: str) -> str:
    try:
        said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    except FileNotFoundError:
        return "not installed"
    return said.split("\n")[0].split()[-1]


def line(row: Row, figures: Mapping[str, object]) -> str:
    cells = row.work, f"`{row.bench}`", row.result(figures), row.peer(figures), row.floor(figures)
    return f"| {' | '.join(cells)} |"


def kept(page: str) -> dict[str, str]:
    """Return the lines of the page's table, by the text of their first cell."""
    table = page.partition(BEGIN)[2].partition(END)[0]
    return {
        found[1]: found[0]
        for found in re.finditer(r"^\| (.+?) \| .*\|$", table, re.MULTILINE)
        if found[0] not in HEAD
    }


def written(page: str, text: str) -> str:
    """Return the page with `text` in place of its table."""
    before, _, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        sys.exit(f"bench/all: the page has no place for the table: {BEGIN} and {END}")
    return f"{before}{BEGIN}\n\n{text}\n{END}{after}"


def measured(only: Sequence[str]) -> tuple[dict[str, object], list[str]]:
    """Run the benchmarks, and return their figures and the names of the benchmarks that failed."""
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
    unknown = [name for name in only if name not in known]
    if unknown:
        parser.error(f"no such benchmark: {', '.join(unknown)}; the benchmarks are {', '.join(known)}")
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
        sys.exit(f"bench/all: these benchmarks failed, so their rows were not updated: {', '.join(failed)}")


if __name__ == "__main__":
    main()
