"""A tenant that floods the daemon with packet-ins takes no resets and no log lines from another tenant."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import inside
from tests.support.traffic.pings import pings
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: shares
tenants: {red: {}, blue: {}}
networks:
  red-lan: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.254}
  blue-lan: {tenant: blue, subnets: [10.2.0.0/24], gateway: 10.2.0.254}
routers:
  red-router: {tenant: red, networks: [red-lan]}
  blue-router: {tenant: blue, networks: [blue-lan]}
acls:
  server:
    - {direction: in, action: allow, protocol: udp, ports: 53, stateful: false, log: {rate: 1000}}
    - {direction: in, action: allow, protocol: icmp}
    - {direction: in, action: reject, log: {rate: 100}}
nodes:
  br-shares: {kind: bridge}
  red1: {kind: namespace, tenant: red, interfaces: {eth0: {network: red-lan, ip: 10.1.0.1/24}}}
  red2: {kind: namespace, tenant: red, interfaces: {eth0: {network: red-lan, ip: 10.1.0.2/24, acls: server}}}
  blue1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue-lan, ip: 10.2.0.1/24}}}
  blue2:
    {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue-lan, ip: 10.2.0.2/24, acls: server}}}
links:
  - {ends: ["red1:eth0", br-shares]}
  - {ends: ["red2:eth0", br-shares]}
  - {ends: ["blue1:eth0", br-shares]}
  - {ends: ["blue2:eth0", br-shares]}
"""

FLOOD = """
import socket, time
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sender.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, {ttl})
end, started = time.monotonic() + 120, time.monotonic() + 0.5
while time.monotonic() < end:
    for _ in range(10):
        sender.sendto(b"x", ("{address}", {port}))
    time.sleep(0.002)
    if started and time.monotonic() > started:
        started = print("flooding", flush=True)
"""

CONNECT = """
import socket, time
resets = 0
for port in range(7000, 7030):
    with socket.socket() as client:
        client.settimeout(0.9)  # Linux sends the SYN again after one second.
        try:
            client.connect(("10.2.0.2", port))
        except ConnectionRefusedError:
            resets += 1
        except TimeoutError:
            pass
    time.sleep(0.02)
print(resets)
"""

FLOODS = {
    "no route": {"address": "198.51.100.1", "port": 9, "ttl": 64},
    "expired": {"address": "198.51.100.1", "port": 9, "ttl": 1},
    "same rejecting rule": {"address": "10.1.0.2", "port": 9, "ttl": 64},
    "logged and allowed": {"address": "10.1.0.2", "port": 53, "ttl": 64},
}


@pytest.fixture
def tenants(stack: Stack, tmp_path: Path) -> Stack:
    file = tmp_path / "shares.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    until(lambda: pings("red1", "10.1.0.2") and pings("blue1", "10.2.0.2"), "both servers answer")
    return stack


@contextmanager
def flood_from_red(kind: str) -> Iterator[None]:
    with subprocess.Popen(inside("red1", FLOOD.format(**FLOODS[kind])), stdout=subprocess.PIPE) as sender:
        try:
            assert sender.stdout is not None and sender.stdout.readline() == b"flooding\n"
            yield
        finally:
            sender.kill()


def meter_counts(stack: Stack) -> dict[int, int]:
    """Return the number of packets that reached each meter, as ovs-ofctl reports it."""
    stats = stack.ofctl("meter-stats", "br-shares")
    return {
        int(meter): int(count) for meter, count in re.findall(r"meter:(\d+) .*packet_in_count:(\d+)", stats)
    }


def last_log_number(stack: Stack) -> int:
    return max((int(line["number"]) for line in stack.json("acls", "--log")), default=0)


def logged_ports_of_blue(stack: Stack, after: int) -> set[str]:
    lines = [line for line in stack.json("acls", "--log") if line["number"] > after]
    return {line["packet"].rpartition(":")[2] for line in lines if line["interface"] == "blue2:eth0"}


@pytest.mark.alone
@pytest.mark.parametrize("kind", FLOODS)
def test_blue_gets_all_resets_and_log_lines_while_red_floods(tenants: Stack, kind: str) -> None:
    first = last_log_number(tenants)
    with flood_from_red(kind):
        assert int(run(*inside("blue1", CONNECT))) == 30
    with flood_from_red("logged and allowed"):
        last = last_log_number(tenants)
        until(lambda: last_log_number(tenants) > last + 1000, "red has filled the log")
    assert len(logged_ports_of_blue(tenants, first)) == 30


@pytest.mark.ci
def test_each_tenant_has_its_own_meter_also_after_the_meters_were_deleted(tenants: Stack) -> None:
    meters = {view["entity"]: view["id"] for view in tenants.json("meters") if view["limits"] == "packet-ins"}
    assert meters.keys() == {"tenants/red", "tenants/blue"}
    red, blue = meters["tenants/red"], meters["tenants/blue"]
    reject = "import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', ('10.2.0.2', 9))"
    for _ in range(2):
        before = meter_counts(tenants)
        with flood_from_red("no route"):
            until(lambda old=before: meter_counts(tenants)[red] > old[red] + 100, "red's meter counts")
        assert meter_counts(tenants)[blue] == before[blue]
        run(*inside("blue1", reject))
        until(lambda old=before: meter_counts(tenants)[blue] > old[blue], "blue's meter counts")
        # Another meter takes the datapath's slot of red's meter, which red's flows still refer to.
        tenants.kill_daemon()
        tenants.ofctl("del-meter", "br-shares", f"meter={red}")
        tenants.ofctl("del-meter", "br-shares", "meter=7")
        tenants.ofctl("add-meter", "br-shares", "meter=7,pktps,band=type=drop,rate=1")
        tenants.cli("up")
        until(lambda: red in meter_counts(tenants) and tenants.in_sync("shares"), "the meter is back")
    tenants.ofctl("del-meter", "br-shares", "meter=7")


def test_logged_packets_over_the_share_are_still_forwarded(tenants: Stack) -> None:
    def received() -> int:
        return int(run("ip", "netns", "exec", "red2", "cat", "/sys/class/net/eth0/statistics/rx_packets"))

    def red_meter() -> dict[str, int]:
        return next(view for view in tenants.json("meters") if view["entity"] == "tenants/red")

    burst = (
        "import socket, time\nsender = socket.socket(type=socket.SOCK_DGRAM)\nfor number in range(1000):\n"
    )
    burst += " sender.sendto(b'x', ('10.1.0.2', 53))\n if number % 50 == 0: time.sleep(0.01)"
    packets, dropped = received(), red_meter()["dropped_packets"]
    run(*inside("red1", burst))
    until(lambda: received() >= packets + 1000, "all packets arrive")
    assert red_meter()["dropped_packets"] > dropped
