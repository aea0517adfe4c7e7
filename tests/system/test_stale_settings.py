"""A plan announces exactly the traffic that a guest loses by keeping its old settings.

The namespace `guest` stands in for the VM `vm1` of the same network. It keeps its routes in a table of its
own, which the daemon does not update.
"""

import subprocess
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.offline_changes import daemon_stopped
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

SITE = """
name: stale
tenants: [red]
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: true}
  db: {tenant: red, subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
routers:
  edge: {tenant: red, networks: [web, db]}
nodes:
  br0: {kind: bridge}
  vm1:
    {kind: vm, domain: vm1, tenant: red, bridge: br0,
     interfaces: {"52:54:00:00:00:01": {network: web, ip: [10.1.0.12/24, "fd00:1::12/64"]}}}
  guest:
    {kind: namespace, tenant: red, bridge: br0,
     interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}}
  peer: {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.200/24}}}
  db1:
    {kind: namespace, tenant: red, bridge: br0,
     interfaces: {eth0: {network: db, ip: [10.2.0.5/24, "fd00:2::5/64"]}}}
"""

PING = "ping -c 1 -i 0.3 -w 60 -m 100"
LOOKUP = "busybox nslookup -type=a guest.web.internal"

# The command of each probe, and the words that announce its failure.
PROBES = {
    "ipv4": (f"{PING} 10.2.0.5", ["routed IPv4"]),
    "ipv6": (f"{PING} fd00:2::5", ["routed IPv6", "advertised IPv6"]),
    "dns4": (f"{LOOKUP} 10.1.0.1", ["server 10.1.0.1 ", "ends DNS"]),
    "dns6": (f"{LOOKUP} fd00:1::1", ["server fd00:1::1 ", "ends DNS"]),
    "peer": (f"{PING} 10.1.0.200", ["replaces the prefix"]),
    "large": (f"{PING} -s 1472 -M do 10.1.0.200", ["large packets", "replaces the prefix"]),
}

CASES = {
    "ipv4-gateway": ({"[10.1.0.1,": "[10.1.0.254,"}, "ipv4 dns4"),
    "ipv6-gateway": ({'"fd00:1::1"': '"fd00:1::fe"'}, "dns6"),
    "no-router": ({"[web, db]": "[db]", ' gateway: [10.1.0.1, "fd00:1::1"],': ""}, "ipv4 ipv6 dns4 dns6"),
    "no-dhcp": ({", dhcp: true": ""}, "ipv6 dns4 dns6"),
    "smaller-mtu": ({"dhcp: true": "dhcp: true, mtu: 1400"}, "large"),
    "wider-subnet": ({"/24": "/23"}, ""),
    "split-subnet": (
        {
            "/24": "/25",
            "network: web, ip: 10.1.0.200": "network: upper, ip: 10.1.0.200",
            "[web, db]": "[web, db, upper]",
            "routers:": "  upper: {tenant: red, subnets: 10.1.0.128/25, gateway: 10.1.0.129}\nrouters:",
        },
        "peer large",
    ),
}


def ip(command: str) -> str:
    return run("ip", "-n", "guest", *command.split())


def keep_routes() -> None:
    advertised = "-6 route show default proto ra"
    until(lambda: ip(advertised), "a router is advertised")
    _, _, router, *_ = ip(advertised).split()
    ip("route add 10.1.0.0/24 dev eth0 table 100")
    ip("route add default via 10.1.0.1 dev eth0 table 100")
    ip(f"-6 route add default via {router} dev eth0 table 100")
    for version in ("-4", "-6"):
        ip(f"{version} rule add fwmark 100 lookup 100")


def failing_probes() -> set[str]:
    ip("neighbour flush all")
    prefix = ["ip", "netns", "exec", "guest", "timeout", f"{scaled(3)}"]
    running = {
        name: subprocess.Popen([*prefix, *command.split()], stdout=subprocess.DEVNULL)
        for name, (command, _) in PROBES.items()
    }
    return {name for name, process in running.items() if process.wait()}


@pytest.mark.parametrize("name", CASES)
def test_the_plan_announces_what_a_guest_loses(name: str, stack: Stack, tmp_path: Path) -> None:
    edits, lost = CASES[name]
    file = tmp_path / "site.yaml"
    file.write_text(SITE)
    stack.apply(file)
    until_addressed("guest", "db1")
    keep_routes()
    until(lambda: not failing_probes(), "everything works")

    text = SITE
    for old, new in edits.items():
        text = text.replace(old, new)
    file.write_text(text)
    entries = stack.json("apply", str(file), "--yes").get("interruptions", ())
    said = " ".join(entry["message"] for entry in entries if entry["kind"] == "stale-settings")
    announced = {probe for probe, (_, phrases) in PROBES.items() if any(words in said for words in phrases)}
    assert announced == set(lost.split())

    with daemon_stopped(stack):  # The daemon would correct the MTU.
        ip("link set eth0 mtu 1500")
        until(lambda: failing_probes() == announced, f"only these probes fail: {lost}")
    if name == "ipv4-gateway":
        assert "replaces the gateway 10.1.0.254 with 10.1.0.1." in stack.cli("rollback", "stale", "--yes")
