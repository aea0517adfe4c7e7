"""Only the MAC address of a DHCPv6 client decides its lease."""

import json
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.dhcp_network import (
    apply_endpoints,
    dnsmasq_pids,
    service_directory,
    write_topology,
)
from tests.support.scenarios.service_isolation import SENDER, VICTIM, apply_network
from tests.support.traffic import frames
from tests.support.traffic.dhcp_clients import ALL_SERVERS, REBIND, RENEW, SOLICIT, Dhcp6Client
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

UUID = bytes(range(16))


@pytest.mark.ci
def test_new_and_cloned_identities_get_the_address_of_their_nic(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11, clone=12)
    pids = dnsmasq_pids()
    original, clone = Dhcp6Client("web1", UUID), Dhcp6Client("clone", UUID)
    assert original.lease() == "fd00:1::11"

    assert clone.lifetimes(REBIND, "fd00:1::11") == {"fd00:1::11": 0, "fd00:1::12": 3600}
    assert clone.lease() == "fd00:1::12"
    assert Dhcp6Client("web1").lease() == "fd00:1::11"
    assert Dhcp6Client("web1", UUID, iaid=2).lease() == "fd00:1::11"

    assert original.renew("fd00:1::11") == "fd00:1::11"
    assert dnsmasq_pids() == pids


def test_a_lease_survives_a_new_dnsmasq_a_new_device_and_more_addresses(stack: Stack, tmp_path: Path) -> None:
    apply_endpoints(stack, tmp_path, web1=11)
    client, pids, service = Dhcp6Client("web1"), dnsmasq_pids(), service_directory().name
    assert client.lease() == "fd00:1::11"
    file = write_topology(tmp_path, web1=11)
    topology = json.loads(file.read_text())
    topology["networks"]["web"]["subnets"].append("fd00:2::/64")
    topology["nodes"]["web1"]["interfaces"]["eth0"]["ip"] += ["fd00:1::99/64", "fd00:2::11/64"]
    file.write_text(json.dumps(topology))
    expected = {"fd00:1::11": 3600, "fd00:2::11": 3600}

    stack.apply(file)
    assert dnsmasq_pids() != pids
    assert client.lifetimes(RENEW, "fd00:1::11") == expected

    run("ip", "link", "delete", service)
    until(lambda: "fe80" in run("ip", "-n", service, "address", "show", "-tentative"), "the device is back")
    assert client.lifetimes(RENEW, "fd00:1::11") == expected


def test_a_broken_client_does_not_disturb_another(stack: Stack, tmp_path: Path) -> None:
    apply_network(stack, tmp_path, acls=True)
    broken, other = Dhcp6Client(SENDER.namespace), Dhcp6Client(VICTIM.namespace)
    assert other.lease() == VICTIM.ip6
    solicit = broken.message(SOLICIT, SENDER.ip6)
    truncated = [solicit[:length] for length in range(0, len(solicit), 7)]

    with frames.packet_socket(SENDER.namespace, "eth0") as sending:
        for message in truncated + [solicit] * 500:
            datagram = frames.udp(546, 547, message)
            sending.send(frames.ipv6(SENDER.mac, "33:33:00:01:00:02", SENDER.ip6, ALL_SERVERS, 17, datagram))
        assert other.renew(VICTIM.ip6) == VICTIM.ip6

    assert broken.lease() == SENDER.ip6
