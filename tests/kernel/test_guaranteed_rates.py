"""Guaranteed rates with real TCP, in the queues of the kernel.

The machine's senders stall now and then, so that only ratios say something: where nothing else is busy,
guarantees of 15 and 2 in 20 Mbit/s give 15.9 and 3.2.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.waiting import until

FILE = """
name: rates
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24]}}
qos:
  gold: {min_rate: 15mbit}
  tin: {min_rate: 2mbit}
  line: {max_rate: {in: 20mbit}, mechanism: queue}
nodes:
  br-in: {kind: bridge}
  br-out: {kind: bridge}
  gold: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24, qos: gold}}}
  tin: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, qos: tin}}}
  near: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.13/24, qos: line}}}
  wan: {kind: uplink, interface: wan0, network: lan, rate: 20mbit}
links:
  - {ends: ["gold:eth0", br-in]}
  - {ends: ["tin:eth0", br-in]}
  - {ends: ["near:eth0", br-out]}
  - {ends: [wan, br-out]}
  - {ends: [br-in, br-out]}
"""

PORTS = {"gold": "5201", "tin": "5202"}
SECONDS = 8


def inside(namespace: str, *argv: str) -> list[str]:
    return ["ip", "netns", "exec", namespace, *argv]


@pytest.fixture
def far() -> Iterator[str]:
    """A namespace behind the uplink's device, which are nobody's but the test's."""
    run("ip", "netns", "add", "far")
    try:
        run("ip", "link", "add", "wan0", "type", "veth", "peer", "name", "eth0", "netns", "far")
        run("ip", "link", "set", "wan0", "up")
        run("ip", "-n", "far", "address", "add", "10.1.0.200/24", "dev", "eth0")
        run("ip", "-n", "far", "link", "set", "eth0", "up")
        yield "far"
    finally:
        run("ip", "netns", "delete", "far")


def compete(receiver: str, address: str) -> dict[str, float]:
    """Both send at once, as fast as TCP can: Mbit/s that arrived, by sender."""
    with ExitStack() as stack:
        for port in PORTS.values():
            argv = inside(receiver, "iperf3", "--server", "--one-off", "--forceflush", "--port", port)
            server = stack.enter_context(subprocess.Popen(argv, stdout=subprocess.PIPE, text=True))
            stack.callback(server.kill)
            assert server.stdout is not None
            while "Server listening" not in (line := server.stdout.readline()):
                assert line, "iperf3 --server ended"
        senders = {}
        for name, port in PORTS.items():
            argv = inside(name, "iperf3", "-J", f"-t{SECONDS}", "--port", port, "--client", address)
            senders[name] = stack.enter_context(subprocess.Popen(argv, stdout=subprocess.PIPE, text=True))
        said = {name: json.loads(sender.communicate(timeout=300)[0]) for name, sender in senders.items()}
    return {name: one["end"]["sum_received"]["bits_per_second"] / 1e6 for name, one in said.items()}


def test_each_sender_gets_its_guarantee_and_a_changed_one_from_then_on(
    stack: Stack, far: str, tmp_path: Path
) -> None:
    file = tmp_path / "rates.yaml"
    file.write_text(FILE)
    stack.apply(file)
    queues = {(view["entity"], view["sender"]): view["config"] for view in stack.json("meters", "--queues")}
    for port in ("links/br-out--near:eth0", "links/br-out--wan"):
        assert queues[port, ""] == {"max-rate": "20000000"}
        assert queues[port, "interfaces/gold:eth0"] == {"min-rate": "15000000"}

    for receiver, address in (("near", "10.1.0.13"), (far, "10.1.0.200")):
        rates = compete(receiver, address)
        print(receiver, rates)
        assert rates["gold"] > 2 * rates["tin"], "of 15 and 2 guaranteed"
        assert sum(rates.values()) < 25

    file.write_text(FILE.replace("15mbit", "Xmbit").replace(" 2mbit", " 15mbit").replace("Xmbit", "2mbit"))
    stack.apply(file)
    rates = compete(far, "10.1.0.200")
    print("the other way round", rates)
    assert rates["tin"] > 2 * rates["gold"]

    run("tc", "qdisc", "delete", "dev", "wan0", "root")
    (lost,) = [view for view in stack.get("/doctor") if view["check"] == "queues"]
    assert lost["found"].startswith("port wan0 has lost its queues")
    stack.vsctl(*lost["remedy"].partition("ovs-vsctl ")[2].split())
    until(lambda: "15Mbit" in run("tc", "class", "show", "dev", "wan0"), "the queues are back")

    stack.cli("destroy", "rates", "--yes")
    assert "htb" not in run("tc", "qdisc", "show", "dev", "wan0"), "nothing holds the device back any more"


FAST = """
name: fast
networks: {lan: {subnets: [10.1.0.0/24]}}
qos: {voice: {min_rate: 10mbit}}
nodes:
  br-fast: {kind: bridge}
  wan: {kind: uplink, interface: fast0, network: lan, bridge: br-fast}
  pbx: {kind: namespace, bridge: br-fast, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24, qos: voice}}}
"""


def test_an_uplink_without_a_rate_follows_the_speed_of_its_device(stack: Stack, tmp_path: Path) -> None:
    def negotiate(megabits: int) -> None:
        run("ip", "link", "set", "fast0", "down")
        run("ethtool", "-s", "fast0", "speed", str(megabits), "duplex", "full")
        run("ip", "link", "set", "fast0", "up")

    def has_rate(rate: str) -> bool:
        return f"root rate {rate} " in run("tc", "class", "show", "dev", "fast0")

    file = tmp_path / "fast.yaml"
    file.write_text(FAST)
    run("ip", "tuntap", "add", "fast0", "mode", "tap")  # A TAP device can report any speed.
    try:
        negotiate(25_000)
        stack.apply(file)
        until(lambda: has_rate("25Gbit"), "the queue has the speed of the device")
        negotiate(2500)
        until(lambda: has_rate("2500Mbit"), "the queue follows a new speed")
        negotiate(40_000)
        is_old = stack.vsctl("get", "Open_vSwitch", ".", "ovs_version").startswith('"3.1.')
        until(lambda: has_rate("34359Mbit" if is_old else "40Gbit"), "the rate does not overflow")
        assert ("faster than 34gbit" in stack.call("plan", str(file)).stderr) == is_old
    finally:
        stack.cli("destroy", "fast", "--yes")
        run("ip", "link", "delete", "fast0")
