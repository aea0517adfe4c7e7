"""`scripts/quickstart` as a person runs it: twice, and then everything away again."""

import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack, machine
from tests.support.paths import ROOT
from tests.support.waiting import until

QUICKSTART = ROOT / "scripts/quickstart"
SECONDS = 900
"""With the environment to be made first, where the tests run from another one."""


def quickstart(environment: dict[str, str], *arguments: str) -> subprocess.CompletedProcess[str]:
    argv = [str(QUICKSTART), *arguments]
    return subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=SECONDS, check=False)


@pytest.fixture
def environment() -> Iterator[dict[str, str]]:
    """Directories of its own; whatever happens, what runs in them is stopped."""
    directory = Path(tempfile.mkdtemp(prefix="vq", dir="/tmp"))
    stack = Stack(directory)
    try:
        yield {**stack.env, "VSWITCHCTL_SYSTEM_OVS_RUNDIR": str(directory / "none")}
    finally:
        if stack.run_dir.exists():
            stack.call("down", "--purge")
        shutil.rmtree(directory, ignore_errors=True)


@pytest.mark.ci
@pytest.mark.timeout(SECONDS)
def test_quickstart_shows_what_is_expected_and_leaves_nothing(environment: dict[str, str]) -> None:
    before = machine()
    for _ in range(2):
        done = quickstart(environment)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "All 5 checks passed." in done.stdout
    lines = done.stdout.replace(str(ROOT), "").splitlines()
    assert len(lines) <= 30 and max(map(len, lines)) <= 100, done.stdout
    down = quickstart(environment, "--down")
    assert down.returncode == 0, down.stdout + down.stderr
    until(lambda: machine() == before, f"the machine is as it was: {before}, now {machine()}")
    run_dir = Path(environment["VSWITCHCTL_RUN_DIR"])
    assert not run_dir.exists() or not list(run_dir.iterdir())


@pytest.mark.parametrize("qos", ["", ", qos: slow"], ids=["unlimited", "starved"])
def test_the_checks_fail_without_the_rules_that_they_measure(stack: Stack, tmp_path: Path, qos: str) -> None:
    text = (ROOT / "scripts/lib/quickstart.yaml").read_text().replace("8mbit", "100kbit")
    text = text.replace(", qos: slow", "").replace(", acls: web", qos)
    file = tmp_path / "crossed.yaml"
    file.write_text(
        text.replace("red-client", "X").replace("blue-client", "red-client").replace("X", "blue-client")
    )
    stack.apply(file)
    argv = [sys.executable, ROOT / "scripts/lib/quickstart_checks.py"]
    done = subprocess.run(argv, env=stack.env, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    for title in ("Tenant isolation", "ACL", "Rate limit"):
        assert f"FAILED  {title}" in done.stdout, done.stdout + done.stderr


def test_verify_fails_where_the_file_contradicts_itself_and_where_a_wire_is_cut(
    stack: Stack, tmp_path: Path
) -> None:
    """Once because somebody expects less than there is, once because a flow drops what should pass."""
    text = (ROOT / "topologies/two-tenants.yaml").read_text()
    file = tmp_path / "two-tenants.yaml"
    file.write_text(text.replace('"red-db2:eth0", "red-app:eth1"]', '"red-app:eth1"]'))
    stack.apply(file)
    done = stack.call("verify", "two-tenants")
    assert done.returncode == 1
    pair = "red-db1:eth0 → red-db2:eth0, icmp (IPv4)"
    expected = f"{pair}: according to the topology, the packet reaches the destination"
    assert expected in done.stderr
    assert "`expect` says that the two endpoints exchange no traffic" in done.stderr
    file.write_text(text)
    stack.apply(file)
    assert " blocked as intended, 0 lost" in stack.cli("verify", "two-tenants", "--probe")
    stack.ofctl("add-flow", "br-c", "table=0,priority=65535,icmp,nw_src=10.2.0.11,actions=drop")
    done = stack.call("verify", "two-tenants", "--from", "red-db", "--probe")
    assert done.returncode == 1
    assert " blocked as intended, " in done.stdout and ", 0 lost" not in done.stdout
    line = f"{expected} (nothing blocks the packet); "
    assert f"{line}no endpoint replies" in done.stderr
    assert (
        f"{line}the packet is dropped by a flow that vswitchctl did not install, "
        "in table classify of bridge br-c: flow table=classify" in done.stderr
    )
    assert "blue" not in done.stderr and "tcp" not in done.stderr
