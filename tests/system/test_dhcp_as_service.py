"""DHCP and DNS work under the umask and the capabilities of the systemd unit, also after an upgrade."""

import json
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.dhcp_network import (
    GATEWAY,
    SERVICES,
    apply_endpoints,
    dnsmasq_pids,
    service_directory,
    write_topology,
)
from tests.support.traffic.dhcp_clients import lease_ipv4, resolve
from tests.support.waiting import until
from vswitchctl.drivers.processes.restart_log import RestartLog

pytestmark = pytest.mark.both_datapaths


def assert_served(stack: Stack) -> None:
    """Check that exactly one dnsmasq runs, that it serves web1, and that `doctor` agrees."""
    until(lambda: stack.in_sync("leases"), "the topology is in sync")
    assert resolve("web1", "web1.web.internal", GATEWAY) == "10.1.0.11"
    assert lease_ipv4("web1") == "10.1.0.11"
    assert dnsmasq_pids() == [int((service_directory() / "pid").read_text())]
    assert [check for check in stack.json("doctor") if check["level"] == "error"] == []


@pytest.mark.soak_on_kernel
def test_a_restarted_daemon_keeps_the_running_dnsmasq(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11)
    assert_served(stack)
    pids = dnsmasq_pids()

    stack.cli("restart")

    assert_served(stack)
    assert dnsmasq_pids() == pids


@pytest.mark.soak_on_kernel
def test_an_upgrade_repairs_what_an_older_release_left(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11)
    directory, (pid,) = service_directory(), dnsmasq_pids()
    command = [
        "ip",
        "netns",
        "exec",
        directory.name,
        *Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1],
    ]
    stack.kill_daemon()
    kill(int((SERVICES / "keeper.pid").read_text()))
    kill(pid)
    # The older release wrote no marker, created both directories with mode 0700, and started dnsmasq again
    # although it was running. dnsmasq 2.89 starts a second time; later versions do so only without DNS.
    (directory / "loaded").unlink(missing_ok=True)
    SERVICES.chmod(0o700)
    directory.chmod(0o700)
    run(*command)
    run(*command, "--port=0")
    RestartLog(SERVICES).add("dnsmasq of leases/networks/web", "journalctl", "Address already in use")
    assert len(dnsmasq_pids()) == 2
    assert resolve("web1", "web1.web.internal", GATEWAY) == "NXDOMAIN"

    stack.cli("up")

    assert_served(stack)


def test_dhcp_works_on_a_device_that_was_created_again(stack: Stack, tmp_path: Path) -> None:
    """The network has no IPv6 subnet, because with one dnsmasq moves to the new device by itself."""
    file = write_topology(tmp_path, web1=11)
    topology = json.loads(file.read_text())
    topology["networks"]["web"] |= {"subnets": ["10.1.0.0/24"], "gateway": [GATEWAY]}
    topology["nodes"]["web1"]["interfaces"]["eth0"]["ip"] = ["10.1.0.11/24"]
    file.write_text(json.dumps(topology))
    stack.apply(file)
    service = service_directory().name

    run("ip", "link", "delete", service)

    until(lambda: GATEWAY in run("ip", "-n", service, "address", "show"), "the device is back")
    assert lease_ipv4("web1") == "10.1.0.11"
    assert_served(stack)


def test_dnsmasq_moves_to_a_namespace_that_was_created_again(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11)
    namespace, (former_pid,) = service_directory().name, dnsmasq_pids()
    stack.kill_daemon()
    run("ip", "netns", "delete", namespace)

    stack.cli("up")

    assert_served(stack)
    (pid,) = dnsmasq_pids()
    assert pid != former_pid
    assert Path(f"/proc/{pid}/ns/net").samefile(f"/run/netns/{namespace}")
