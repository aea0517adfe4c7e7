"""A host stays reachable when its services start in the order of a boot, with or without the daemon."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.paths import ROOT
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.traffic.pings import ping, pings, until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.supervisor_process import stop_supervisor
from vswitchctl.settings import Settings

HOST, ENDPOINT = "192.0.2.10", "192.0.2.11"

TOPOLOGY = f"""
name: lan
networks: {{site: {{subnets: 192.0.2.0/24}}}}
nodes:
  br-a: {{kind: bridge}}
  wan: {{kind: uplink, interface: eth0, network: site, shared_with_host: true, bridge: br-a}}
  web: {{kind: namespace, bridge: br-a, interfaces: {{eth0: {{network: site, ip: {ENDPOINT}/24}}}}}}
"""


@pytest.fixture(autouse=True)
def shared_nic(stack: Stack, tmp_path: Path) -> Iterator[None]:
    with outsider("site", "eth0", "192.0.2.1/24"):
        configure("eth0")
        (tmp_path / "lan.yaml").write_text(TOPOLOGY)
        stack.apply(tmp_path / "lan.yaml")
        until((stack.state_dir / "used-nics/eth0").exists, "the daemon has recorded the NIC")
        yield
        stack.cli("up")
        stack.cli("destroy", "lan", "--yes")
        until_pinged("site", HOST, "the host has its NIC back")
        until(lambda: not list(stack.state_dir.glob("*-nics")), "the daemon has deleted its records")


def configure(device: str) -> None:
    """Do what the host's network configuration does."""
    run("ip", "link", "set", device, "up")
    run("ip", "address", "add", f"{HOST}/24", "dev", device)


def restart_switch_without_daemon(stack: Stack) -> None:
    settings = Settings(run_dir=stack.run_dir, state_dir=stack.state_dir)
    stack.kill_daemon()
    stop_supervisor(settings)
    Embedded(settings).down()
    Embedded(settings).up_ovs()
    until(Path("/sys/class/net/eth0/master").exists, "Open vSwitch has taken the NIC again")


def boot_switch(stack: Stack) -> None:
    """Leave the host as a boot does after Open vSwitch has started: without flows and without a host port."""
    restart_switch_without_daemon(stack)
    run("ip", "link", "delete", "eth0-host")
    run("ip", "link", "set", "eth0", "down")


def run_boot_service(stack: Stack, directory: Path, configured_device: str) -> None:
    configuration = directory / "interfaces"
    configuration.write_text(f"# A comment may mention eth0-host.\nauto {configured_device}\n")
    variables = {"OVS_RUNDIR": str(stack.rundir), "NETWORK_CONFIGURATION": str(configuration)}
    run(str(ROOT / "vswitchctl/host-network"), env=stack.env | variables)


def assert_bridge_carries_the_host() -> None:
    until_pinged("site", ENDPOINT, "the uplink works")
    until_pinged("web", HOST, "the host is connected to the bridge")
    replies = ping("site", HOST, "-c", "3", "-i", "0.2")
    assert " 3 received" in replies and "DUP" not in replies
    assert "mirred" not in run("tc", "filter", "show", "dev", "eth0", "ingress")


def test_a_probe_reaches_the_host_as_a_machine_of_the_lan(stack: Stack) -> None:
    until_pinged("web", HOST, "the host is connected to the bridge")
    assert "left through wan" in stack.cli("trace", "web", HOST, "--send")


def test_the_host_gets_its_nic_back_and_the_daemon_waits_for_the_address(
    stack: Stack, tmp_path: Path
) -> None:
    boot_switch(stack)
    configure("eth0")
    assert not reaches("site", HOST, 2)
    run_boot_service(stack, tmp_path, "eth0")
    until_pinged("site", HOST, "the host is reachable without the daemon")

    run("ip", "address", "flush", "dev", "eth0")
    stack.cli("up")
    until(lambda: "waiting for the host" in str(stack.get("/topologies/lan")), "the daemon waits")
    assert not Path("/sys/class/net/eth0/master").exists()
    configure("eth0")
    assert_bridge_carries_the_host()


def test_the_host_port_works_without_the_daemon(stack: Stack, tmp_path: Path) -> None:
    boot_switch(stack)
    for records in stack.state_dir.glob("*-nics"):  # Release 0.3.0 wrote no records.
        shutil.rmtree(records)
    run_boot_service(stack, tmp_path, "eth0-host")
    configure("eth0-host")
    until_pinged("site", HOST, "the host is reachable without the daemon")

    index_file = Path("/sys/class/net/eth0-host/ifindex")
    index = index_file.read_text()
    stack.cli("up")
    assert_bridge_carries_the_host()
    assert index_file.read_text() == index, "the host's DHCP client keeps its device"


def test_the_host_survives_a_restart_of_the_switch_without_the_daemon(stack: Stack, tmp_path: Path) -> None:
    port = stack.vsctl("get", "Port", "eth0", "_uuid")
    run_boot_service(stack, tmp_path, "eth0")
    assert stack.vsctl("get", "Port", "eth0", "_uuid") == port and pings("web", HOST)

    restart_switch_without_daemon(stack)
    assert not reaches("site", HOST, 2)
    run_boot_service(stack, tmp_path, "eth0")
    until_pinged("site", HOST, "the host is reachable without the daemon")
    stack.cli("up")
    assert_bridge_carries_the_host()


def test_a_nic_that_is_not_shared_is_not_taken_before_its_address_arrives(
    stack: Stack, tmp_path: Path
) -> None:
    file = tmp_path / "other.yaml"
    file.write_text(
        "name: other\nnetworks: {office: {}}\n"
        "nodes: {br-b: {kind: bridge}, out: {kind: uplink, interface: eth1, network: office, bridge: br-b}}"
    )
    with outsider("office", "eth1", "198.51.100.1/24"):
        stack.apply(file)
        # Only a file that was applied on another host can name a NIC in use. These steps give the same state.
        stack.kill_daemon()
        stack.vsctl("del-port", "eth1")
        run("ip", "address", "add", "198.51.100.10/24", "dev", "eth1")
        stack.cli("up")
        until((stack.state_dir / "used-nics/eth1").exists, "the daemon has recorded the NIC")

        stack.kill_daemon()
        run("ip", "address", "flush", "dev", "eth1")
        stack.cli("up")
        until(lambda: "waiting for the host" in str(stack.get("/topologies/other")), "the daemon waits")
        run("ip", "address", "add", "198.51.100.10/24", "dev", "eth1")
        until_pinged("office", "198.51.100.10", "the host has kept its NIC")
        stack.cli("destroy", "other", "--yes")
