"""The health of every kind of next hop, with real packets."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

DECLARED_MAC = "02:00:00:00:00:fd"
TOPOLOGY = """
name: hops
tenants: {red: {}}
networks:
  lan: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  out: {tenant: red, subnets: [192.0.2.0/24, "fd00:2::/64"], gateway: [192.0.2.254, "fd00:2::fe"]}
routers:
  edge:
    tenant: red
    networks: [lan, out]
    routes:
      - {to: 10.101.0.0/24, via: 192.0.2.1}
      - {to: "fd00:101::/64", via: "fd00:2::1"}
      - {to: 10.102.0.0/24, via: 192.0.2.2, mac: "02:00:00:00:00:fd"}
      - {to: "fd00:102::/64", via: "fd00:2::2", mac: "02:00:00:00:00:fd"}
      - {to: 10.103.0.0/24, via: 10.1.0.3}
      - {to: "fd00:103::/64", via: "fd00:1::3"}
      - {to: 10.104.0.0/24, via: 10.1.0.4}
      - {to: 10.105.0.0/24, via: 10.1.0.5}
      - {to: 10.106.0.0/24, via: 10.1.0.100}
acls:
  closed: [{direction: in, action: deny}, {direction: out, action: deny}]
nodes:
  hop-a: {kind: bridge}
  hop-b: {kind: bridge}
  hop-linux: {kind: linux-bridge, network: lan}
  wan: {kind: uplink, interface: wan-out, network: out}
  filtered:
    kind: namespace
    tenant: red
    interfaces:
      eth0:
        network: lan
        ip: [10.1.0.3/24, "fd00:1::3/64"]
        acls: closed
        allowed: [{ip: 10.103.0.0/24}, {ip: "fd00:103::/64"}]
  bridged: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.4/24}}}
  holder:
    kind: namespace
    tenant: red
    interfaces:
      eth0:
        network: lan
        ip: 10.1.0.5/24
        allowed: [{ip: 10.1.0.100}, {ip: 10.105.0.0/24}, {ip: 10.106.0.0/24}]
links:
  - {ends: [wan, hop-a]}
  - {ends: [hop-a, hop-b]}
  - {ends: [hop-linux, hop-a]}
  - {ends: ["filtered:eth0", hop-b]}
  - {ends: ["bridged:eth0", hop-linux]}
  - {ends: ["holder:eth0", hop-b]}
"""
VIRTUAL_IP = "10.1.0.100"
NAMESPACES = {
    **dict.fromkeys(("192.0.2.1", "fd00:2::1", "192.0.2.2", "fd00:2::2"), "site"),
    **dict.fromkeys(("10.1.0.3", "fd00:1::3"), "filtered"),
    "10.1.0.4": "bridged",
    **dict.fromkeys(("10.1.0.5", VIRTUAL_IP), "holder"),
}


def add_address(address: str) -> None:
    prefix = (f"{address}/64", "nodad") if ":" in address else (f"{address}/24",)
    inside("ip", "address", "replace", *prefix, "dev", "eth0", namespace=NAMESPACES[address])


def next_hops(stack: Stack) -> dict[str, str]:
    return {view["name"]: view["health"] for view in stack.get("/health?kind=next-hop")}


def all_ok_except(*dead: str) -> dict[str, str]:
    return {address: "down" if address in dead else "ok" for address in NAMESPACES}


@pytest.fixture
def file(tmp_path: Path) -> Iterator[Path]:
    """Return the topology file. The site's router runs meanwhile."""
    path = tmp_path / "hops.yaml"
    path.write_text(TOPOLOGY)
    with outsider("site", "wan-out", "192.0.2.1/24"):
        inside("ip", "link", "set", "eth0", "address", DECLARED_MAC, namespace="site")
        for address in ("fd00:2::1", "192.0.2.2", "fd00:2::2"):
            add_address(address)
        yield path


@pytest.mark.ci
def test_a_next_hop_is_down_until_it_replies(stack: Stack, file: Path) -> None:
    stack.apply(file)
    until(lambda: next_hops(stack) == all_ok_except(VIRTUAL_IP), "only the virtual IP has no holder")
    problem, *others = stack.json("status", code=1)["problems"]
    assert others == [], problem
    assert f"next hop {VIRTUAL_IP} in network lan does not reply to ARP requests" in problem["reason"]
    add_address(VIRTUAL_IP)
    until(lambda: next_hops(stack) == all_ok_except(), "all next hops reply")
    assert stack.ofctl("dump-flows", "hop-a", "table=85").count(
        f"0x{int(DECLARED_MAC.replace(':', ''), 16):x}"
    )
    stack.cli("destroy", "hops", "--yes")


def test_apply_names_no_working_next_hop_and_a_learned_mac_proves_nothing(stack: Stack, file: Path) -> None:
    warnings = stack.call("apply", str(file), "--yes").stderr
    assert [address for address in NAMESPACES if f"next hop {address} " in warnings] == [VIRTUAL_IP]
    add_address(VIRTUAL_IP)
    until(lambda: next_hops(stack) == all_ok_except(), "all next hops reply")
    inside("ip", "link", "set", "eth0", "address", "02:00:00:00:00:fc", namespace="site")
    wrong_mac = all_ok_except("192.0.2.2", "fd00:2::2")
    until(lambda: next_hops(stack) == wrong_mac, "the next hops with another MAC than declared are down")
    for namespace in set(NAMESPACES.values()):
        drop_all = "tc qdisc replace dev eth0 root pfifo limit 0"  # The daemon would restore an address.
        inside(*drop_all.split(), namespace=namespace)
    until(lambda: next_hops(stack) == all_ok_except(*NAMESPACES), "all next hops are down")
    stack.cli("destroy", "hops", "--yes")
