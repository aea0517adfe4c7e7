"""The IPv6 of a LAN whose network lists only IPv4 neither passes a denial nor leaves a guest hanging."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.rented_server import ask, serving
from tests.support.waiting import until

ROUTER, BY_HAND, GUEST_BY_HAND = "2001:db8:1::1", "fd99::1", "fd99::7"
SITE = """
name: home
networks:
  lan: {subnets: 192.168.1.0/24}
nodes:
  br0: {kind: bridge}
  wire: {kind: uplink, bridge: br0, interface: to-lan, network: lan}
  fixed: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 192.168.1.8/24}}}
  guest: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, acls: guest}}}
acls:
  guest: [{direction: out, action: allow}, {direction: in, action: allow}]
"""
DENIALS = "{direction: out, action: deny, to: {network: lan}}, "
DENIALS += "{direction: in, action: deny, from: {network: lan}}"
DENYING = SITE.replace("guest: [", f"guest: [{DENIALS}, ")


def has_slaac(namespace: str) -> bool:
    return "2001:db8:1:" in run("ip", "-n", namespace, "address", "show", "eth0", "-tentative")


@pytest.fixture
def file(stack: Stack, tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "home.yaml"
    path.write_text(SITE)
    options = "-k -C /dev/null --port=0 --pid-file= --user=root --leasefile-ro --interface=eth0 --enable-ra"
    options += " --dhcp-range=2001:db8:1::,ra-only --ra-param=eth0,4,600"
    with outsider("lan", "to-lan", "192.168.1.1/24"):
        for address in (ROUTER, BY_HAND):
            inside("ip", "address", "add", f"{address}/64", "dev", "eth0", "nodad", namespace="lan")
        with subprocess.Popen(["ip", "netns", "exec", "lan", "dnsmasq", *options.split()]) as router:
            try:
                stack.apply(path)
                inside(
                    "ip", "address", "add", f"{GUEST_BY_HAND}/64", "dev", "eth0", "nodad", namespace="guest"
                )
                until(lambda: has_slaac("guest"), "the guest has used SLAAC")
                with serving("lan", "guest"):
                    yield path
                stack.cli("destroy", "home", "--yes")
            finally:
                router.terminate()


def list_working(seconds: float) -> list[bool]:
    ways = (("guest", ROUTER), ("guest", BY_HAND), ("lan", GUEST_BY_HAND))
    return [bool(ask(client, address, seconds=seconds)) for client, address in ways]


@pytest.mark.ci
def test_a_denial_covers_the_lan_s_ipv6_once_the_user_consents(stack: Stack, file: Path) -> None:
    assert not has_slaac("fixed")
    assert not run("ip", "-n", "fixed", "-6", "route", "show", "default")
    assert all(list_working(10))
    file.write_text(DENYING)
    assert "--accept lan-ipv6-ends" in " ".join(stack.call("apply", str(file), "--yes").stderr.split())
    stack.apply(file, accept="lan-ipv6-ends")
    assert not any(list_working(0.5))
    stack.cli("verify")


def test_the_key_of_an_upgrade_keeps_that_ipv6(stack: Stack, file: Path) -> None:
    file.write_text(DENYING.replace("192.168.1.0/24", "192.168.1.0/24, exempt_ipv6: true"))
    stack.apply(file)
    assert all(list_working(10))


def test_port_security_ends_that_ipv6_only_with_consent(stack: Stack, file: Path) -> None:
    file.write_text(SITE.replace("acls: guest", "acls: guest, ip: 192.168.1.7/24"))
    assert "--accept lan-ipv6-ends" in " ".join(stack.call("apply", str(file), "--yes").stderr.split())


def test_a_lan_without_ipv6_needs_no_consent(stack: Stack, tmp_path: Path) -> None:
    with outsider("lan", "to-lan", "192.168.1.1/24"):
        for text in (SITE, DENYING):
            (tmp_path / "home.yaml").write_text(text)
            stack.apply(tmp_path / "home.yaml")
        stack.cli("destroy", "home", "--yes")
