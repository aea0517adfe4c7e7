"""A topology never takes a device or a namespace of another one, even if both are already stored."""

import contextlib
import json
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.database.clients import Client
from tests.support.waiting import until
from vswitchctl.model.document.device_names import device_name
from vswitchctl.topology import load_text

pytestmark = pytest.mark.both_datapaths

GENERATING = """
name: generating
networks: {lan: {subnets: 10.2.0.0/24, dhcp: true}}
nodes:
  br1: {kind: bridge}
  lb1: {kind: linux-bridge, network: lan, bridge: br1}
  a: {kind: namespace, bridge: br1, interfaces: {eth0: {network: lan, ip: 10.2.0.11/24}}}
  b: {kind: namespace, bridge: br1, interfaces: {eth0: {network: lan, ip: 10.2.0.12/24}}}
  c: {kind: namespace, bridge: lb1, interfaces: {eth0: {network: lan, ip: 10.2.0.13/24}}}
"""
PORT_A = device_name("generating", "a:eth0", "br1")
PORT_B = device_name("generating", "b:eth0", "br1")
PORT_C = device_name("generating", "c:eth0", "lb1")
SERVICE = device_name("generating", "dhcplan", "br1")
NAMING = f"""
name: naming
networks: {{web: {{subnets: 10.1.0.0/24}}}}
nodes:
  br0: {{kind: bridge}}
  {PORT_A}: {{kind: linux-bridge, network: web, bridge: br0}}
  host: {{kind: host-port, bridge: br0, interfaces: {{{PORT_B}: {{network: web, ip: 10.1.0.2/24}}}}}}
  {SERVICE}: {{kind: namespace, bridge: br0, interfaces: {{eth1: {{network: web, ip: 10.1.0.3/24}}}}}}
"""
UPLINK = f"  wan: {{kind: uplink, interface: {PORT_C}, network: web, bridge: br0}}\n"


def store_unchecked(stack: Stack, text: str) -> None:
    """Store a topology as a release did that did not know generated names."""
    (host,) = stack.get("/hosts")
    with contextlib.closing(Client(f"unix:{stack.run_dir}/intent.sock", host=host["name"])) as database:
        database.write(load_text(text).require(), {})


def held_devices() -> list[tuple[int, str, str]]:
    links = json.loads(run("ip", "-j", "link", "show"))
    held = [link for link in links if link["ifname"] in (PORT_A, PORT_B)]
    held += json.loads(run("ip", "-n", SERVICE, "-j", "link", "show"))
    return [(link["ifindex"], link["ifname"], link.get("ifalias", "")) for link in held]


def await_reasons(stack: Stack, *reasons: str) -> None:
    def are_reported() -> bool:
        report = str([stack.get(path) for path in ("/topologies", "/nodes", "/links", "/networks")])
        return all(reason in report for reason in reasons)

    until(are_reported, f"the status says {reasons}")


def await_refusals(stack: Stack, holder: str, *names: str) -> None:
    await_reasons(stack, *(f"'{name}' belongs to {holder}/" for name in names))


def test_a_generated_name_stays_with_its_holder(stack: Stack, tmp_path: Path, datapath: str) -> None:
    file = tmp_path / "topology.yaml"
    file.write_text(GENERATING)
    stack.apply(file)
    before = held_devices()
    file.write_text(NAMING)
    for command in (["plan"], ["apply", "--yes"]):
        assert "generates that name" in " ".join(stack.call(*command, str(file)).stderr.split())

    store_unchecked(stack, NAMING + UPLINK)
    await_refusals(stack, "generating", PORT_A, PORT_B, SERVICE)
    if datapath == "system":  # The check of an uplink's NIC comes first there.
        await_reasons(stack, f"'{PORT_C}' cannot become a bridge port, because it is a member of the bridge")
    else:
        await_refusals(stack, "generating", PORT_C)
    assert PORT_C not in stack.vsctl("list-ports", "br0")
    assert held_devices() == before
    assert stack.in_sync("generating")
    for address in ("10.2.0.12", "10.2.0.13"):
        run("ip", "netns", "exec", "a", "ping", "-c1", "-W10", address)

    store_unchecked(stack, NAMING)
    stack.cli("destroy", "generating", "--yes")
    until(lambda: stack.in_sync("naming"), "the released names are taken")


def test_a_written_name_stays_with_its_holder(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "topology.yaml"
    file.write_text(NAMING)
    stack.apply(file)
    before = held_devices()
    file.write_text(GENERATING)
    assert "generates that name" in " ".join(stack.call("plan", str(file)).stderr.split())

    store_unchecked(stack, GENERATING)
    await_refusals(stack, "naming", PORT_A, PORT_B)
    assert held_devices() == before
    assert PORT_B not in stack.vsctl("list-ports", "br1")
    assert SERVICE not in run("ps", "-o", "args", "-C", "dnsmasq", check=False)
    run("ip", "netns", "exec", SERVICE, "ping", "-c1", "-W10", "10.1.0.3")
    stack.cli("destroy", "generating", "--yes")
    assert held_devices() == before
    until(lambda: stack.in_sync("naming"), "the holder is in sync")
