"""An upgrade goes from host to host, from the first release to this version, while traffic passes."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from tests.support.lab.labs import Lab
from tests.support.paths import ROOT, TOPOLOGIES
from tests.support.traffic.qdisc_drops import QdiscDrops
from tests.support.waiting import until
from vswitchctl.lab.lab import LABS

RELEASE = "2fbbe77"
PKI = "/var/lib/vswitchctl/pki"
HOSTS = ("hv1", "hv2", "hv3")
PINGS = {"hv1": ("red-1", "10.30.1.13"), "hv2": ("red-2", "10.30.1.11"), "hv3": ("red-3", "10.30.1.12")}

PING = "busybox ping -i 0.01"
"""The ping of BusyBox sends on a timer, so its packets are evenly spaced.

At this interval, the ping of iputils waits in a busy loop that yields the CPU. An overdue packet then leaves
just when the daemon sleeps in the kernel to attach a qdisc, and Linux drops it.
"""


def installed(directory: Path) -> Path:
    """The first release, as a directory for PYTHONPATH."""
    parts = ("pyproject.toml", "README.md", "LICENSE", "vswitchctl", "openflow_apps")
    git = ["git", "-c", "safe.directory=*", "-C", str(ROOT), "archive", RELEASE, *parts]
    packed = subprocess.run(git, capture_output=True, check=True).stdout
    source = directory / "source"
    source.mkdir()
    subprocess.run(["tar", "-x", "-C", source], input=packed, check=True)
    pip = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-build-isolation", "--no-index"]
    subprocess.run([*pip, "--target", directory / "release", source], check=True)
    return directory / "release"


def convert_the_cluster(lab: Lab) -> None:
    """Check that the CA keys reach the other members only when the operator runs `cluster init`."""

    def ca_keys(host: str) -> str:
        return lab.on(host, "cat", f"{PKI}/ca.key", f"{PKI}/database/ca.key").stdout

    assert ca_keys("hv2") == ca_keys("hv3") == ""
    assert "ca.key is missing" in lab.output("hv2", "vswitchctl", "cluster", "init")
    for key in ("ca.key", "database/ca.key"):  # A lab of the first release keeps the keys outside its hosts.
        shutil.copy(LABS / lab.name / "pki" / key, lab.machine("hv1").path(f"{PKI}/{key}"))
    keys = ca_keys("hv1")
    lab.run("hv1", "vswitchctl", "cluster", "init")
    lab.run("hv1", "vswitchctl", "cluster", "status", "--wait")
    assert keys.count("BEGIN PRIVATE KEY") == 2
    assert [ca_keys(host) for host in HOSTS] == [keys] * 3


@pytest.mark.alone
def test_a_rolling_upgrade_loses_no_packet_and_nothing_stored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    release = str(installed(tmp_path))
    file = tmp_path / "three-hosts.yaml"
    file.write_bytes((TOPOLOGIES / "three-hosts.yaml").read_bytes())
    lab, former = Lab(file), ("env", f"PYTHONPATH={release}", "vswitchctl")

    def versions() -> list[str]:
        return [host["version"] for host in lab.api("hv1", "/hosts")]

    def answered(host: str) -> set[int]:
        """Return the sequence numbers of the echo replies that the host's ping has received."""
        replies = re.findall(r"bytes from \S+ seq=(\d+) ", (tmp_path / host).read_text())
        return set(map(int, replies))

    try:
        monkeypatch.setenv("PYTHONPATH", release)
        monkeypatch.setenv("PYTHONSAFEPATH", "1")  # else `-m` would find this checkout
        lab.up()
        monkeypatch.undo()
        lab.run("hv1", *former, "token", "create", "--name", "laptop", "--role", "viewer")
        assert versions() == ["0.1.0"] * 3
        drops = [QdiscDrops(partial(lab.run, host)) for host in HOSTS]
        pings = [
            lab.process(host, "sh", "-c", f"exec ip netns exec {name} {PING} {address} >{tmp_path / host}")
            for host, (name, address) in PINGS.items()
        ]
        for number, host in enumerate(HOSTS):
            lab.run(host, "vswitchctl", "restart")
            assert versions().count("0.1.0") == 2 - number
            assert json.loads(lab.run("hv3", "vswitchctl", "trace", "red-1", "red-3", "--json"))["delivered"]
            if number == 0:  # written by an old daemon, made by both
                file.write_text(file.read_text().replace("description: two", "description: still two"))
                lab.run("hv3", *former, "apply", str(file), "--yes")
            until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are in sync")
        convert_the_cluster(lab)
        # The summary of ping counts the requests that are still under way as lost. The test therefore
        # lets ping run past the upgrade, and then looks for a gap in the sequence numbers.
        last = {host: max(answered(host)) + 100 for host in HOSTS}
        until(lambda: all(max(answered(host)) > last[host] + 100 for host in HOSTS), "the pings continue")
        for host, ping in zip(HOSTS, pings, strict=True):
            lab.run(host, "pkill", "-INT", "-x", "busybox")
            ping.communicate(timeout=30)
            assert last[host] > 600
        lost = [(host, number) for host in HOSTS for number in set(range(1, last[host])) - answered(host)]
        excused = sum(host_drops.count() for host_drops in drops)
        assert len(lost) <= excused, f"only the attachment of a qdisc may lose a ping: {lost}"
        history = lab.run("hv2", "vswitchctl", "history", "three-hosts")
        assert re.findall(r"^(\d+) ", history, re.MULTILINE) == ["1", "2"]
        assert "laptop" in lab.run("hv2", "vswitchctl", "token", "list")
    finally:
        lab.call("down")
