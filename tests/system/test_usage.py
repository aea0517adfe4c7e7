"""Check a limit's drops, the traffic with a LAN, and a tenant's view of the metrics with real packets."""

import subprocess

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
