"""The units into which the checks and tests are divided, and the commands that run them."""

import functools
import os
import re
import shlex
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
TIERS: Final = ("quick", "ci", "full")
USERSPACE: Final = "userspace"
KERNEL: Final = "kernel"
DEBIAN_KERNEL: Final = "debian-kernel"

CORES: Final = len(os.sched_getaffinity(0))

QUICK_FOLDERS: Final = ("unit", "golden", "compat")
"""A test without a tier marker is `quick` in these folders and their subfolders, and `full` elsewhere."""

WAITING_FOLDERS: Final = ("system", "multihost", "faults", "chaos", "dataplane")
"""These tests wait for timers for about half of their time. The slower kernel also has longer timers."""

BENCHMARKS: Final = ("tests/bench/test_small.py", "tests/migration/test_quickstart.py")
"""These tests compare the product's speed with that of other programs, so they get the whole machine."""

NEIGHBOUR_TESTS: Final = ("tests/kernel/test_apparmor.py", "tests/kernel/test_network_managers.py")
"""These tests need programs that are downloaded first, and a kernel that has booted with AppArmor."""

PACKAGE_TEST: Final = "tests/kernel/test_installed_vpn.py"
"""This test needs the package, and a kernel of its own, because it unloads a module."""


@dataclass(frozen=True, order=True)
class Unit:
    """A script, or those tests of one file that share a tier, a datapath and the marker `alone`."""

    path: str
    tier: str
    datapath: str = USERSPACE
    alone: bool = False
    is_repeated_on_kernel: bool = field(default=False, compare=False)
    """All tests of the unit also run on the kernel datapath, and expect the same there."""
    is_halved: bool = field(default=False, compare=False)
    """Its random tests get half of their examples in this run."""

    @classmethod
    def named(cls, name: str) -> Unit:
        path, tier, datapath, *alone = re.split(r" \(|, ", name.removesuffix(")"))
        return cls(path, tier, datapath, bool(alone))

    @property
    def name(self) -> str:
        words = [self.tier, self.datapath]
        if self.alone:
            words.append("alone")
        return f"{self.path} ({', '.join(words)})"

    def slots(self, cores: int) -> int:
        """Return how many batches of this kind may run at once. With more, tests exceed their time limits."""
        if self.is_benchmark:
            return 1
        if self.alone:
            return cores
        return cores + 2 if self.tier == "full" else cores + 1

    @property
    def share(self) -> float:
        """Return the part of the machine that the unit occupies."""
        if self.alone or self.mostly_waits:
            return 1 / self.slots(CORES)
        return 1 / (CORES + 1)

    @property
    def mostly_waits(self) -> bool:
        return self.path.split("/")[1] in WAITING_FOLDERS

    @property
    def is_benchmark(self) -> bool:
        return self.alone and self.path in BENCHMARKS

    @property
    def is_script(self) -> bool:
        return self.path.startswith("scripts/")

    @property
    def is_for_releases(self) -> bool:
        """Check whether a run with a budget takes this unit only after its inputs have changed."""
        if self.is_script:
            return self.tier == "full"
        return self.datapath == DEBIAN_KERNEL or self.path.startswith(("tests/bench/", "tests/installation/"))

    @property
    def starts_quickly(self) -> bool:
        is_prepared = self.is_script or self.path.startswith("tests/acceptance/")
        return self.datapath == USERSPACE and not is_prepared and not self.is_for_releases

    @property
    def group(self) -> tuple[str, str, str, bool]:
        """Return what the units of one process must have in common. Each folder has its own fixtures."""
        if self.is_script or self.path == PACKAGE_TEST:
            return self.path, self.tier, self.datapath, self.alone
        folder = "neighbours" if self.path in NEIGHBOUR_TESTS else self.path.split("/")[1]
        if folder in QUICK_FOLDERS:
            return "unit", "", self.datapath, self.alone
        return folder, self.tier, self.datapath, self.alone

    @property
    def start_seconds(self) -> float:
        """Estimate how long a process needs before it runs this unit's first test."""
        if self.path.startswith("tests/acceptance/") and self.tier == "full":
            return 120
        return {USERSPACE: 5, KERNEL: 45, DEBIAN_KERNEL: 300}[self.datapath]


SCRIPTS: Final = (
    Unit("scripts/lint", "quick"),
    Unit("scripts/build-web-ui --check", "quick"),
    Unit("scripts/library-versions lowest", "full"),
    Unit("scripts/library-versions highest", "full"),
    Unit("scripts/other-debian", "full"),
    Unit("scripts/other-debian --readme", "full"),
    Unit("scripts/other-debian --testing", "full"),
    Unit("scripts/try-package", "full"),
)


def command_for(units: Sequence[Unit], directory: Path, options: Sequence[str] = ()) -> list[str]:
    """Return the command for units of one group. Tests write their results to `report` in the directory."""
    first = units[0]
    if first.is_script:
        return shlex.split(first.path)
    pytest = ["python", "-m", "pytest", "--durations=0", *options, *sorted({unit.path for unit in units})]
    pytest += [f"--unit={unit.name}" for unit in units]
    pytest += [f"--halved-unit={unit.name}" for unit in units if unit.is_halved]
    if first.datapath != USERSPACE:
        machine = [
            "scripts/kernel-vm",
            *_kernel_options(first),
            "--seconds",
            "14400",
            "--out",
            str(directory),
        ]
        if first.path in NEIGHBOUR_TESTS:
            prepare = 'scripts/prepare-installed --neighbours && exec "$@"'
            machine = ["sh", "-c", prepare, "sh", *machine, "--apparmor"]
        elif first.path == PACKAGE_TEST:
            machine = ["sh", "-c", 'scripts/prepare-installed && exec "$@"', "sh", *machine]
        return [*machine, "scripts/isolated", *pytest, "--datapath=kernel", "--unit-report=/out/report"]
    pytest += ["--datapath=userspace", f"--unit-report={directory / 'report'}"]
    # The tests of the installation are not isolated, because pip and npm download packages.
    if not _can_isolate() or first.path.startswith("tests/installation/"):
        return pytest
    if first.path.startswith("tests/acceptance/"):
        option = "--site" if first.tier == "full" else ""
        return [
            "sh",
            "-c",
            f'scripts/prepare-installed {option} && exec scripts/isolated "$@"',
            "sh",
            *pytest,
        ]
    return ["scripts/isolated", *pytest]


@functools.cache
def _can_isolate() -> bool:
    """Check whether namespaces are permitted. If not, pytest refuses the tests that change the network."""
    trial = subprocess.run([ROOT / "scripts/isolated", "true"], capture_output=True, check=False)
    return trial.returncode == 0


def _kernel_options(unit: Unit) -> list[str]:
    if unit.datapath == DEBIAN_KERNEL:
        return []
    # The ci tier needs no conntrack zones, so it does not wait for the build of a kernel.
    return ["--built-uml" if unit.tier == "full" else "--uml"]
