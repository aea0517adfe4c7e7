"""Imported queues and VLANs behave as under Mininet, which needs netem and 802.1Q devices for them."""

from pathlib import Path
from random import Random
from statistics import median

import pytest

from tests.support.daemon.stack import Stack
from tests.support.mininet_labs.comparison import Outcome, through_import, under_mininet
from tests.support.mininet_labs.random_scripts import HOSTS, write_script

# They measure one direction, because replies at the full rate would keep any queue that once forms.
SENDER = """
import socket, time
link = socket.socket(type=2)
for _ in range(500):
    link.sendto(str(time.time()).ljust(1472).encode(), ("10.0.0.2", 9000))
    time.sleep(0.01)
"""
RECEIVER = """
import socket, time
link = socket.socket(type=2)
link.bind(("", 9000))
while True:
    sent = float(link.recv(1472))
    print(time.time() - sent, flush=True)
"""


def loaded_delay(outcome: Outcome) -> float:
    times = outcome.changed_files["delays.log"].split()
    return median(map(float, times[len(times) // 2 :]))


@pytest.mark.alone
def test_a_full_queue_delays_as_long_as_under_mininet(stack: Stack, tmp_path: Path, datapath: str) -> None:
    # The delay holds 9 frames, which would add half to the time if the queue had them too.
    lines = [
        f'receiver = h2.popen(["/usr/bin/python3", "-c", {RECEIVER!r}], stdout=open("delays.log", "w"))',
        'h1.cmd("ping -c 2 10.0.0.2")',
        f'h1.pexec(["/usr/bin/python3", "-c", {SENDER!r}])',
        "receiver.kill(); net.pingAll()",
    ]
    script = write_script(Random(0), lines, link="bw=100")
    script = script.replace("bw=100", 'bw=0.25, delay="450ms", max_queue_size=20', 1)
    real = under_mininet(stack, tmp_path / "mininet", script, datapath)
    imported = through_import(stack, tmp_path / "import", script, HOSTS)
    print(loaded_delay(real), loaded_delay(imported))
    assert loaded_delay(imported) == pytest.approx(loaded_delay(real), rel=0.1)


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
