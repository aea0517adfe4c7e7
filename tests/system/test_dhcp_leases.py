"""The leases that dnsmasq keeps in memory never override the topology."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.dhcp_network import (
    GATEWAY,
    apply_endpoints,
    dnsmasq_pids,
    service_directory,
    write_topology,
)
from tests.support.traffic.dhcp_clients import REBIND, RENEW, Dhcp6Client, lease_ipv4, resolve
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths


def leases(namespace: str) -> tuple[str | None, str | None]:
    return lease_ipv4(namespace), Dhcp6Client(namespace).lease()


@pytest.mark.ci
def test_a_replacement_gets_the_addresses_of_its_predecessor(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, old=11)
    assert leases("old") == ("10.1.0.11", "fd00:1::11")

    apply_endpoints(stack, tmp_path, new=11)

    assert leases("new") == ("10.1.0.11", "fd00:1::11")


def test_two_endpoints_swap_their_addresses(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, left=11, right=12)
    assert [leases("left"), leases("right")] == [("10.1.0.11", "fd00:1::11"), ("10.1.0.12", "fd00:1::12")]

    apply_endpoints(stack, tmp_path, left=12, right=11)

    assert [leases("left"), leases("right")] == [("10.1.0.12", "fd00:1::12"), ("10.1.0.11", "fd00:1::11")]


@pytest.mark.soak_on_kernel
def test_a_former_ipv6_address_is_not_renewed(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11)
    client = Dhcp6Client("web1")
    assert client.lease() == "fd00:1::11"
    assert client.renew("fd00:1::11") == "fd00:1::11"

    apply_endpoints(stack, tmp_path, web1=21)

    for message_type in (RENEW, REBIND):
        assert client.lifetimes(message_type, "fd00:1::11") == {"fd00:1::11": 0, "fd00:1::21": 3600}
    assert [client.confirm("fd00:1::11"), client.confirm("fd00:1::21")] == [4, 0]  # NotOnLink and Success
    assert client.lease() == "fd00:1::21"


@pytest.mark.ci
@pytest.mark.soak_on_kernel
def test_the_name_of_a_deleted_endpoint_stops_resolving(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, old=11, other=12)
    assert lease_ipv4("old") == "10.1.0.11"
    assert resolve("other", "old.web.internal", GATEWAY) == "10.1.0.11"

    apply_endpoints(stack, tmp_path, other=12)

    assert resolve("other", "old.web.internal", GATEWAY) == "NXDOMAIN"


@pytest.mark.soak_on_kernel
def test_a_new_endpoint_is_served_without_a_restart_of_dnsmasq(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11)
    pids = dnsmasq_pids()

    apply_endpoints(stack, tmp_path, web1=11, web2=12)

    assert leases("web2") == ("10.1.0.12", "fd00:1::12")
    assert dnsmasq_pids() == pids


@pytest.mark.soak_on_kernel
def test_the_next_daemon_finishes_an_interrupted_update(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, old=11)
    assert leases("old") == ("10.1.0.11", "fd00:1::11")
    pids, directory = dnsmasq_pids(), service_directory()
    # The daemon writes the names after the reservations, and blocks when it opens this pipe as their draft.
    os.mkfifo(directory / ".names")
    file = write_topology(tmp_path, new=11)
    command = [sys.executable, "-m", "vswitchctl.cli.main", "apply", str(file), "--yes"]
    with subprocess.Popen(command, env=stack.env) as apply:
        try:
            until(lambda: "new.web" in (directory / "reservations").read_text(), "the new reservations")
            stack.kill_daemon()
        finally:
            apply.kill()
            (directory / ".names").unlink()
    assert dnsmasq_pids() == pids

    stack.cli("up")

    until(lambda: stack.in_sync("leases"), "the topology is in sync")
    until_addressed("new")
    assert leases("new") == ("10.1.0.11", "fd00:1::11")
