"""Check a limit's drops, the traffic with a LAN, and a tenant's view of the metrics with real packets."""

import subprocess
import sys
import time

import pytest

from tests.support.alerts import samples
from tests.support.api.metrics import Scrape
from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.waiting import until

stack = fresh_stack

TOPOLOGY = """
name: used
tenants: {red: {}, blue: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"]}
  other: {tenant: blue, subnets: 10.2.0.0/24}
nodes:
  br-used: {kind: bridge}
  wan: {kind: uplink, bridge: br-used, interface: used0, network: web}
  slow:
    kind: namespace
    tenant: red
    bridge: br-used
    interfaces: {eth0: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"], qos: slow}}
  secret: {kind: namespace, tenant: blue, bridge: br-used, interfaces: {eth0: {network: other}}}
qos: {slow: {max_pps: {out: 100pps}}}
"""
LAN = """
ip netns add used-lan
ip link add used0 type veth peer name eth0 netns used-lan
ip -n used-lan link set eth0 up
ip -n used-lan address add 10.1.0.1/24 dev eth0
ip -n used-lan address add 2001:db8::1/64 dev eth0 nodad
ip -n used-lan route add fd00:1::/64 dev eth0
"""


@pytest.fixture
def site(stack, tmp_path):
    run("sh", "-ec", LAN)
    try:
        (tmp_path / "used.yaml").write_text(TOPOLOGY)
        stack.apply(tmp_path / "used.yaml")
        yield stack
        stack.cli("destroy", "used", "--yes")
    finally:
        run("ip", "link", "delete", "used0")
        run("ip", "netns", "delete", "used-lan")


def ping(*arguments):
    return "ip", "netns", "exec", "slow", "ping", "-q", *arguments


def test_the_figures_mean_what_they_say(site):
    run("ip", "-n", "slow", "route", "add", "2001:db8::/64", "dev", "eth0")
    until(
        lambda: subprocess.run(ping("-c1", "-W1", "2001:db8::1"), check=False).returncode == 0, "IPv6 works"
    )
    for address in ("10.1.0.1", "2001:db8::1"):
        run(*ping("-c50", "-i0.02", "-s1000", address))
    for direction in ("in", "out"):

        def outside(direction=direction):
            return Scrape(site)("vswitchctl_interface_outside_bytes_total", node="slow", direction=direction)

        until(lambda outside=outside: outside() >= 50 * 1062, "the IPv6 pings count as outside traffic")
        assert outside() < 52 * 1062
    assert Scrape(site)("vswitchctl_tenant_receive_bytes_total", tenant="red") < 110 * 1062

    with subprocess.Popen(ping("-f", "-l50", "-w20", "10.1.0.1")) as flood:
        try:
            for by in ("port", "tenant"):
                until(lambda by=by: site.json("top", "--once", "--by", by)[0]["dropped"], "top shows drops")
        finally:
            flood.terminate()

    def drops_agree():
        (meter,) = (meter for meter in site.json("meters") if meter["entity"] == "interfaces/slow:eth0")
        counted = Scrape(site)("vswitchctl_limit_dropped_packets_total", node="slow", direction="out")
        return counted == meter["dropped_packets"] > 0

    until(drops_agree, "the metric has the meter's drops")

    site.cli("pki", "init")
    site.cli("pki", "issue", "--here", "--address", "127.0.0.1")
    site.env["VSWITCHCTL_API_LISTEN"] = "127.0.0.1:8443"
    site.cli("restart")
    token = site.state_dir / "red.token"
    site.cli("token", "create", "--role", "viewer", "--tenant", "red", "--output", str(token))
    options = "--cacert", f"{site.state_dir}/pki/ca.crt", "--oauth2-bearer", token.read_text().strip()
    text = run("curl", "-qsf", "--noproxy", "*", *options, "https://127.0.0.1:8443/metrics")
    assert {sample.labels["tenant"] for sample in samples(text)} == {"red"}
    assert {sample.labels["node"] for sample in samples(text, "vswitchctl_interface_bytes_total")} == {"slow"}
    assert "secret" not in text


def test_traffic_is_not_counted_again_when_a_network_loses_an_ip_version(site, tmp_path):
    def outside():
        return Scrape(site)("vswitchctl_interface_outside_bytes_total", node="slow", direction="out")

    run("ip", "-n", "used-lan", "address", "add", "192.0.2.1/24", "dev", "eth0")
    run("ip", "-n", "slow", "route", "add", "192.0.2.0/24", "dev", "eth0")
    run(*ping("-c50", "-i0.02", "-s1000", "192.0.2.1"))
    until(lambda: outside() == 50 * 1042, "the pings count as outside traffic")
    file = tmp_path / "used.yaml"
    file.write_text(TOPOLOGY.replace(', "fd00:1::/64"', "").replace(', "fd00:1::9/64"', ""))
    site.apply(file)
    run("ip", "-n", "slow", "route", "replace", "192.0.2.0/24", "dev", "eth0")
    run(*ping("-c1", "-s1000", "192.0.2.1"))
    until(lambda: outside() > 50 * 1042, "the last ping is counted")
    assert outside() == 51 * 1042


def outside_bytes(site, direction):
    return Scrape(site)("vswitchctl_interface_outside_bytes_total", node="slow", direction=direction)


def reach_outside(address):
    """Give the LAN an address, and wait until the endpoint reaches it."""
    run("ip", "-n", "used-lan", "address", "add", f"{address}/32", "dev", "eth0")
    run("ip", "-n", "slow", "route", "add", address, "dev", "eth0")
    until(lambda: subprocess.run(ping("-c1", "-W1", address), check=False).returncode == 0, "it is reached")


def settled(site, direction):
    time.sleep(2)  # The switch updates the counters of flows twice a second, and a scrape reuses them.
    return outside_bytes(site, direction)


@pytest.mark.parametrize("is_routed", [False, True])
def test_the_subnet_of_another_tenant_is_inside_only_behind_a_common_router(site, tmp_path, is_routed):
    if is_routed:
        text = TOPOLOGY.replace("10.2.0.0/24", "10.2.0.0/24, gateway: 10.2.0.1")
        text = text.replace('"fd00:1::/64"]', '"fd00:1::/64"], gateway: 10.1.0.254')
        text += "routers: {common: {tenant: red, connects: blue, networks: [web, other]}}"
        (tmp_path / "used.yaml").write_text(text)
        site.apply(tmp_path / "used.yaml")
    reach_outside("10.2.0.77")
    before = {direction: settled(site, direction) for direction in ("in", "out")}
    for address in ("10.2.0.77", "10.1.0.1"):
        run(*ping("-c50", "-i0.02", "-s1000", address))
    for direction, earlier in before.items():
        assert settled(site, direction) - earlier == (0 if is_routed else 50 * 1042)


SEND = """
import socket, sys, time
sender = socket.socket(type=socket.SOCK_DGRAM)
sender.bind((sys.argv[1], 0))
for _ in range(int(sys.argv[2])):
    sender.sendto(bytes(1000), ("10.1.0.9", 9))
    time.sleep(float(sys.argv[3]))
"""


@pytest.mark.parametrize(
    ("limit", "flooder"),
    [
        ("max_rate: {in: 800kbit}", "10.1.0.1"),
        ("max_rate: {in: 3mbit}, max_pps: {in: 100pps}", "192.0.2.1"),
    ],
)
def test_the_drops_of_an_inbound_limit_count_for_their_own_side(site, tmp_path, limit, flooder):
    def send(source, count, pause):
        """Return the bytes that arrive at the endpoint."""
        read = "ip", "netns", "exec", "slow", "cat", "/sys/class/net/eth0/statistics/rx_bytes"
        before = int(run(*read))
        run("ip", "netns", "exec", "used-lan", sys.executable, "-c", SEND, source, str(count), str(pause))
        time.sleep(0.5)  # The limit's bucket fills again.
        return int(run(*read)) - before

    (tmp_path / "used.yaml").write_text(TOPOLOGY.replace("max_pps: {out: 100pps}", limit))
    site.apply(tmp_path / "used.yaml")
    reach_outside("192.0.2.1")
    before = settled(site, "in")
    arrived = {
        source: send(source, 1000, 0.001) if source == flooder else send(source, 100, 0.02)
        for source in ("10.1.0.1", "192.0.2.1")
    }
    assert settled(site, "in") - before == pytest.approx(arrived["192.0.2.1"], rel=0.01)
    assert Scrape(site)("vswitchctl_limit_dropped_bytes_total", node="slow", direction="in") > 300_000
    assert {meter["direction"] for meter in site.json("meters") if meter["limits"] != "packet-ins"} == {"in"}
    # The count continues when the limit is removed.
    (tmp_path / "used.yaml").write_text(TOPOLOGY)
    before += send("192.0.2.1", 20, 0.02) + arrived["192.0.2.1"]
    site.apply(tmp_path / "used.yaml")
    before += send("192.0.2.1", 20, 0.02)
    assert settled(site, "in") == pytest.approx(before, rel=0.01)


@pytest.mark.both_datapaths
@pytest.mark.parametrize(
    "limit", ["{max_rate: {out: 1mbit}}", "{max_rate: 100mbit, max_pps: {out: 100pps}, dscp: 10}"]
)
def test_what_an_outbound_limit_drops_is_not_outside_traffic(site, tmp_path, limit):
    def arrived():
        return int(run("ip", "netns", "exec", "used-lan", "cat", "/sys/class/net/eth0/statistics/rx_bytes"))

    (tmp_path / "used.yaml").write_text(TOPOLOGY.replace("{max_pps: {out: 100pps}}", limit))
    site.apply(tmp_path / "used.yaml")
    reach_outside("192.0.2.1")
    counted_before, arrived_before = settled(site, "out"), arrived()
    subprocess.run(ping("-c1000", "-i0.002", "-l20", "-W1", "-s1000", "192.0.2.1"), check=False)
    counted = settled(site, "out") - counted_before
    assert Scrape(site)("vswitchctl_limit_dropped_bytes_total", node="slow", direction="out") > counted / 10
    assert counted == pytest.approx(arrived() - arrived_before, rel=0.01)


def test_the_clients_of_a_tun_node_are_inside(site, tmp_path):
    tun = """  vpn:
    kind: tun
    tenant: red
    bridge: br-used
    ip: 10.8.0.1/24
    interfaces: {eth0: {network: web, ip: 10.1.0.20/24, allowed: [{ip: 10.8.0.0/24}]}}
qos:"""
    (tmp_path / "used.yaml").write_text(TOPOLOGY.replace("\nqos:", f"\n{tun}"))
    site.apply(tmp_path / "used.yaml")
    reach_outside("192.0.2.1")
    run("ip", "-n", "slow", "route", "add", "10.8.0.0/24", "via", "10.1.0.20")
    before = {direction: settled(site, direction) for direction in ("in", "out")}
    for address in ("10.8.0.1", "192.0.2.1"):
        run(*ping("-c50", "-i0.02", "-s1000", address))
    for direction, earlier in before.items():
        assert settled(site, direction) - earlier == 50 * 1042
