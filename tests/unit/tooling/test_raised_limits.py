"""The package raises its sysctls at once, except those that are higher or that the administrator has set."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.paths import ROOT

PACKAGING = ROOT / "scripts/packaging"
BEFORE = {
    "kernel/pty/max": "4096",
    "net/ipv4/neigh/default/gc_thresh2": "100000",
    "net/ipv4/neigh/default/gc_thresh3": "1024",
    "net/ipv6/neigh/default/gc_thresh3": "1024",
}
RAISED = BEFORE | {name: "65536" for name in BEFORE if not name.endswith("gc_thresh2")}


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def raise_limits(root: Path) -> dict[str, str]:
    """Run that function of postinst below `root`, because the real limits belong to the whole machine."""
    for name, value in BEFORE.items():
        write(root / "proc/sys" / name, value)
    (root / "usr/lib/sysctl.d").mkdir(parents=True)
    shutil.copy(PACKAGING / "sysctl.conf", root / "usr/lib/sysctl.d/10-vswitchctl.conf")
    script = (PACKAGING / "debian/postinst").read_text()
    (function,) = re.findall(r"^raise_limits\(\).*?^}$", script, re.DOTALL | re.MULTILINE)
    function = re.sub("/(usr|etc|proc)/", rf"{root}\g<0>", function)
    run("sh", "-ec", f"{function}\nraise_limits")
    return {name: (root / "proc/sys" / name).read_text().strip() for name in BEFORE}


def test_only_lower_limits_are_raised(tmp_path: Path) -> None:
    write(tmp_path / "etc/sysctl.conf", "# kernel.pty.max = 4096\nkernel.pty.maximum = 1\n")
    assert raise_limits(tmp_path) == RAISED


@pytest.mark.parametrize(
    ("file", "line"),
    [
        ("etc/sysctl.d/50-site.conf", "kernel.pty.max = 4096"),
        ("etc/sysctl.d/50-site.conf", "  -kernel/pty/max=4096"),
        ("etc/sysctl.conf", "kernel.pty.max=4096"),
    ],
)
def test_a_limit_that_the_administrator_has_set_stays(tmp_path: Path, file: str, line: str) -> None:
    write(tmp_path / file, f"{line}\n")
    assert raise_limits(tmp_path) == RAISED | {"kernel/pty/max": "4096"}
