"""The machines on a LAN keep their addresses, and are found again when they move to another uplink."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from openflow_apps.routing.next_hop import REACHABLE
from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.pipeline.tables import OUTER_LEARNED
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

NAS = "10.2.0.50"
ROUTED = """
name: routed
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, range: 10.2.0.50-10.2.0.51}
routers: {edge: {networks: [web, office]}}
nodes:
  br-lan: {kind: bridge}
  rack: {kind: uplink, bridge: br-lan, interface: to-nas, network: office}
  web1: {kind: namespace, bridge: br-lan, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
"""

TWO_LANS = """
name: two-lans
networks: {office: {subnets: 10.2.0.0/24}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  east: {kind: uplink, bridge: br-a, interface: to-east, network: office, lan: separate}
  west: {kind: uplink, bridge: WEST, interface: to-west, network: office, lan: separate}
  desk: {kind: namespace, bridge: br-b, interfaces: {eth0: {network: office, ip: 10.2.0.11/24}}}
links: [{ends: [br-a, br-b]}]
"""


def guest(name: str, ip: str) -> str:
    interfaces = f"{{eth0: {{network: office, ip: {ip}}}}}"
    return f"  {name}: {{kind: namespace, bridge: br-lan, interfaces: {interfaces}}}\n"


def mac_of(namespace: str) -> str:
    return inside("cat", "/sys/class/net/eth0/address", namespace=namespace).strip()


@pytest.fixture
def file(stack: Stack, tmp_path: Path) -> Iterator[Path]:
    """The file of a routed LAN, whose router has learned the file server."""
    file = tmp_path / "routed.yaml"
    file.write_text(ROUTED)
    with outsider("nas", "to-nas", f"{NAS}/24"):
        run("ip", "-n", "nas", "route", "add", "default", "via", "10.2.0.1")
        stack.apply(file)
        until_pinged("web1", NAS, "the file server is reached")
        yield file
        stack.cli("destroy", "routed", "--yes")


def test_a_learned_address_is_not_handed_out(stack: Stack, file: Path) -> None:
    file.write_text(ROUTED + guest("first", "auto") + guest("second", "auto"))
    refused = stack.call("apply", str(file), "--yes")
    assert refused.returncode and "range" in refused.stderr, refused
    file.write_text(ROUTED + guest("first", "auto"))
    assert "10.2.0.51" in stack.cli("plan", str(file), code=2)
    stack.apply(file)
    assert "10.2.0.51/24" in run("ip", "-n", "first", "address", "show", "eth0")
    assert reaches("web1", NAS)
    stack.cli("status")


def test_status_names_both_holders_of_an_address_while_they_share_it(stack: Stack, file: Path) -> None:
    def make_entries_stale() -> None:
        flows = stack.ofctl("--no-stats", "dump-flows", "br-lan", f"table={OUTER_LEARNED.id}")
        for line in flows.splitlines():
            if f"priority={REACHABLE}," in line:
                match = line[line.index("priority=") : line.index(" actions=")]
                stack.ofctl("--strict", "del-flows", "br-lan", f"table={OUTER_LEARNED.id},{match}")

    def names_both() -> bool:
        status = stack.call("status")
        words = status.stdout.split()
        return status.returncode != 0 and "'rival:eth0'" in words and mac_of("nas") in words

    file.write_text(ROUTED + guest("rival", f"{NAS}/24"))
    stack.call("apply", str(file), "--yes")
    until(names_both, "status names the endpoint and the machine")
    make_entries_stale()
    until(names_both, "the silent machine has confirmed its claim")
    run("ip", "-n", "nas", "address", "flush", "eth0")
    make_entries_stale()
    until(lambda: stack.call("status").returncode == 0, "all is well again")


@pytest.mark.parametrize("west", ["br-a", "br-b"])
def test_a_silent_machine_is_found_after_its_uplink_has_lost_the_carrier(
    stack: Stack, tmp_path: Path, west: str
) -> None:
    file = tmp_path / "two-lans.yaml"
    file.write_text(TWO_LANS.replace("WEST", west))
    with outsider("east", "to-east", f"{NAS}/24"), outsider("west", "to-west", "10.2.0.60/24"):
        inside("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1", namespace="west")
        stack.apply(file)
        until_pinged("desk", NAS, "the machine is reached")
        mac = mac_of("east")
        run("ip", "-n", "desk", "neighbour", "replace", NAS, "lladdr", mac, "dev", "eth0")
        run("ip", "-n", "east", "link", "set", "eth0", "down")
        run("ip", "-n", "west", "link", "set", "eth0", "address", mac)
        run("ip", "-n", "west", "address", "add", f"{NAS}/24", "dev", "eth0")
        until(lambda: reaches("desk", NAS, 1), "the machine is reached in the other LAN", scaled(10))
        stack.cli("destroy", "two-lans", "--yes")
