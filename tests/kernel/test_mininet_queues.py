"""Imported queues and VLANs behave as under Mininet, which needs netem and 802.1Q devices for them."""

from __future__ import annotations

import re
from pathlib import Path
from random import Random
from statistics import median

import pytest

from tests.support.daemon.stack import Stack
from tests.support.mininet_labs.comparison import Outcome, through_import, under_mininet
from tests.support.mininet_labs.random_scripts import HOSTS, write_script


def loaded_round_trip(outcome: Outcome) -> float:
    times = re.findall(r"time=([\d.]+)", outcome.changed_files["ping.log"])
    return median(map(float, times[len(times) // 2 :]))


@pytest.mark.alone
def test_a_full_queue_delays_as_long_as_under_mininet(stack: Stack, tmp_path: Path, datapath: str) -> None:
    # The delay holds 9 frames, which would add a third to the round trip if the queue had them too.
    overload = 'h1.cmd("ping -c 1 10.0.0.2; ping -s 1472 -i 0.01 -c 500 10.0.0.2 >ping.log")'
    script = write_script(Random(0), [overload, "net.pingAll()"], link="bw=100")
    script = script.replace("bw=100", 'bw=0.25, delay="450ms", max_queue_size=18', 1)
    real = under_mininet(stack, tmp_path / "mininet", script, datapath)
    imported = through_import(stack, tmp_path / "import", script, HOSTS)
    print(loaded_round_trip(real), loaded_round_trip(imported))
    assert loaded_round_trip(imported) == pytest.approx(loaded_round_trip(real), rel=0.1)


def test_vlan_devices_reach_the_same_hosts(stack: Stack, tmp_path: Path, datapath: str) -> None:
    lines = []
    for number, tag in enumerate((10, 10, 20), 1):
        device = f"h{number}-eth0"
        lines += (
            f'h{number}.cmd("ifconfig {device} 0")',
            f'h{number}.cmd("ip link add link {device} {device}.{tag} type vlan id {tag}")',
            f'h{number}.cmd("ifconfig {device}.{tag} 10.0.0.{number}/8")',
        )
    script = write_script(Random(0), [*lines, "net.pingAll()"], link="bw=None")
    real = under_mininet(stack, tmp_path / "mininet", script, datapath)
    assert real.network["h1 reaches"] == ["10.0.0.1", "10.0.0.2"]
    assert through_import(stack, tmp_path / "import", script, HOSTS).network == real.network
