"""An endpoint cannot use the DHCP and DNS service to reach or to harm another endpoint."""

import json
import os
import signal
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv6Address
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.dhcp_network import SERVICES, service_directory
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.service_isolation import (
    DECLINE,
    SENDER,
    VICTIM,
    apply_network,
    ask_service,
    capture,
    decline_frame,
    declined_address,
    dhcp4_frame,
    forwarded_to_victim,
    send_to_service,
)
from tests.support.traffic import dhcp_clients, frames
from tests.support.traffic.dhcp_clients import Dhcp6Client, dhcp4_message, lease_ipv4
from tests.support.traffic.frames import Host, socket_in
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths


@pytest.fixture
def service(stack: Stack, tmp_path: Path) -> Host:
    return apply_network(stack, tmp_path, acls=True)


def remove_protection(service: Host) -> None:
    """Bring the namespace into the state in which earlier releases left it on a host that forwards."""
    inside("sysctl", "-qw", "net.ipv4.ip_forward=1", namespace=service.namespace)
    run("tc", "-n", service.namespace, "qdisc", "del", "dev", "eth0", "clsact", check=False)
    for version in ("-4", "-6"):
        run("ip", "-n", service.namespace, version, "rule", "del", "priority", "1", check=False)


def is_protected(service: Host) -> bool:
    rules = [run("ip", "-n", service.namespace, version, "rule") for version in ("-4", "-6")]
    filters = run("tc", "-n", service.namespace, "filter", "show", "dev", "eth0", "ingress")
    return all("iif eth0 blackhole" in text for text in rules) and "bytecode" in filters


def keeper_pid() -> int:
    return int((SERVICES / "keeper.pid").read_text())


@contextmanager
def paused_keeper() -> Iterator[None]:
    """Keep the keeper from repairing anything."""
    pid = keeper_pid()
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.ci
def test_the_service_forwards_nothing_past_the_acls(service: Host) -> None:
    inside("sysctl", "-qw", "net.ipv4.ip_forward=1", namespace=service.namespace)
    assert forwarded_to_victim(service) == set()
    for address in (service.ip, service.ip6):
        assert pings(SENDER.namespace, address)


def test_the_flows_alone_stop_forwarding_and_the_keeper_repairs_the_namespace(service: Host) -> None:
    with paused_keeper():
        remove_protection(service)
        assert forwarded_to_victim(service) == set()
    until(lambda: is_protected(service), "the protection is back")
    remove_protection(service)
    until(lambda: is_protected(service), "the protection is back again")


def test_the_rules_alone_stop_forwarding_and_the_kernel_reports_them(service: Host) -> None:
    from vswitchctl.drivers.dnsmasq import no_forwarding
    from vswitchctl.drivers.dnsmasq.namespace_netlink import with_channel_in

    def forwards_packets(namespace: str) -> bool:
        return with_channel_in(namespace, no_forwarding.forwards_packets)

    def forwarded_datagrams() -> int:
        counters = inside("cat", "/proc/net/snmp6", namespace=service.namespace).split()
        return int(counters[counters.index("Ip6OutForwDatagrams") + 1])

    with paused_keeper():
        run("tc", "-n", service.namespace, "qdisc", "del", "dev", "eth0", "clsact")
        forwarded_to_victim(service)
        assert (forwards_packets(service.namespace), forwarded_datagrams()) == (False, 0)
        remove_protection(service)
        run("ip", "-n", service.namespace, "-4", "rule", "add", "priority", "1", "iif", "eth0", "blackhole")
        partial_rule = ("priority", "1", "iif", "eth0", "from", "fd00:9::/64", "blackhole")
        run("ip", "-n", service.namespace, "-6", "rule", "add", *partial_rule)
        forwarded_to_victim(service)
        assert forwards_packets(service.namespace) and forwarded_datagrams() > 0
    until(lambda: not forwards_packets(service.namespace), "the rule is back")
    with pytest.raises(OSError, match="not on this host"):
        forwards_packets("no-such-namespace")


@pytest.mark.soak_on_kernel
def test_verify_and_doctor_report_an_unprotected_service(stack: Stack, service: Host) -> None:
    (topology,) = (view["name"] for view in stack.get("/topologies"))

    def reported_problem() -> str:
        (failed,) = stack.json("verify", topology, code=1)["protections"]["failed"]
        assert failed["reason"] in [finding["found"] for finding in stack.json("doctor", code=1)]
        return str(failed["reason"])

    with paused_keeper():
        run("tc", "-n", service.namespace, "qdisc", "del", "dev", "eth0", "clsact")
        assert "lacks the tc filter" in reported_problem()
        remove_protection(service)
        assert reported_problem().startswith("IP forwarding is enabled for the DHCP and DNS service")
    until(lambda: is_protected(service), "the protection is back")
    assert "dns" in {assumption["kind"] for assumption in stack.json("verify", topology)["assumptions"]}


@pytest.mark.soak_on_kernel
def test_a_new_daemon_protects_a_running_service(stack: Stack, service: Host) -> None:
    dnsmasq = (service_directory() / "pid").read_text()
    stack.kill_daemon()
    kill(keeper_pid())
    remove_protection(service)
    stack.cli("up")
    until(lambda: is_protected(service), "the service is protected")
    assert (service_directory() / "pid").read_text() == dnsmasq


def test_dhcp_replies_cannot_be_directed_at_another_endpoint(service: Host) -> None:
    discover, inform = bytes([53, 1, 1]), bytes([53, 1, 8])
    ask_service(VICTIM, service)
    with capture(VICTIM.namespace) as received:
        send_to_service(
            service,
            dhcp4_frame(dhcp4_message(SENDER.mac, discover, giaddr=VICTIM.ip)),
            dhcp4_frame(dhcp4_message(SENDER.mac, inform, ciaddr=VICTIM.ip)),
            dhcp4_frame(dhcp4_message(VICTIM.mac, discover)),
        )
        ask_service(VICTIM, service)
    assert [frame for frame in received if frame[12:14] == b"\x08\0" and frame[34:36] == b"\0\x43"] == []


def test_no_other_port_of_the_namespace_is_reachable(service: Host) -> None:
    with socket_in(service.namespace, socket.AF_INET, socket.SOCK_DGRAM) as listener:
        listener.bind(("", 7000))
        datagram = frames.ipv4(SENDER.mac, service.mac, SENDER.ip, service.ip, 17, frames.udp(7000, 7000))
        send_to_service(service, datagram)
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.recv(100)


@pytest.mark.ci
def test_an_endpoint_cannot_decline_the_ipv4_address_of_another(service: Host) -> None:
    send_to_service(service, decline_frame(VICTIM))
    assert lease_ipv4(VICTIM.namespace) == VICTIM.ip


def test_no_form_of_a_decline_disables_the_own_reservation(service: Host) -> None:
    named = declined_address(SENDER)
    messages = [
        dhcp4_message(SENDER.mac, DECLINE + named),
        dhcp4_message(SENDER.mac, named + bytes(3) + DECLINE),
        dhcp4_message(SENDER.mac, bytes(100) + named + DECLINE),
        dhcp4_message(SENDER.mac, bytes([53, 0]) + DECLINE + named),
        dhcp4_message(SENDER.mac, bytes([52, 1, 1]) + named, file=DECLINE + b"\xff"),
    ]
    send_to_service(service, *map(dhcp4_frame, messages))
    assert lease_ipv4(SENDER.namespace) == SENDER.ip


def test_unusual_requests_of_a_client_are_answered(service: Host) -> None:
    messages = {
        "the message type is not the first option": dhcp4_message(
            SENDER.mac, bytes([0, 12, 1, 97, 53, 1, 1])
        ),
        "BOOTP": dhcp4_message(SENDER.mac, b""),
        "rebinding from 0.0.0.0": dhcp4_message(SENDER.mac, bytes([53, 1, 3]), ciaddr=SENDER.ip),
    }
    for name, message in messages.items():
        with capture(SENDER.namespace) as received:
            send_to_service(service, dhcp4_frame(message))
        offered = [frame[58:62] for frame in received if frame[34:38] == struct.pack("!HH", 67, 68)]
        assert offered == [socket.inet_aton(SENDER.ip)], name


def has_ipv4_lease(service: Host, host: Host) -> bool:
    """Ask dnsmasq to confirm another address. The text of its NAK shows whether the client has a lease."""
    request = dhcp4_message(host.mac, bytes([53, 1, 3, 50, 4, 10, 1, 0, 99]))
    with capture(host.namespace) as received:
        send_to_service(service, dhcp4_frame(request, mac=host.mac), namespace=host.namespace)
        ask_service(host, service)
    return any(b"wrong address" in frame for frame in received)


def test_only_its_holder_can_release_an_ipv4_lease(service: Host) -> None:
    assert lease_ipv4(VICTIM.namespace) == VICTIM.ip
    release = bytes([53, 1, 7, 54, 4, *socket.inet_aton(service.ip)])
    client_id = bytes([61, 7, 1]) + frames.octets(VICTIM.mac)
    send_to_service(
        service,
        dhcp4_frame(dhcp4_message(VICTIM.mac, release, ciaddr=VICTIM.ip)),
        dhcp4_frame(dhcp4_message(SENDER.mac, release + client_id, ciaddr=VICTIM.ip)),
        # dnsmasq deletes the lease of a client identifier that requests another address.
        dhcp4_frame(dhcp4_message(SENDER.mac, bytes([53, 1, 3]) + declined_address(SENDER) + client_id)),
    )
    assert has_ipv4_lease(service, VICTIM)
    own_release = dhcp4_frame(dhcp4_message(VICTIM.mac, release, ciaddr=VICTIM.ip), VICTIM.ip, VICTIM.mac)
    send_to_service(service, own_release, namespace=VICTIM.namespace)
    assert not has_ipv4_lease(service, VICTIM)


def send_dhcp6(service: Host, host: Host, message: bytes) -> None:
    with socket_in(host.namespace, socket.AF_INET6, socket.SOCK_DGRAM) as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        client.bind(("::", dhcp_clients.CLIENT_PORT))
        client.sendto(message, (dhcp_clients.ALL_SERVERS, dhcp_clients.SERVER_PORT))
    ask_service(host, service)


@pytest.mark.parametrize("message_type", [dhcp_clients.RELEASE, dhcp_clients.DECLINE])
def test_an_endpoint_cannot_end_the_ipv6_lease_of_another(service: Host, message_type: int) -> None:
    client = Dhcp6Client(VICTIM.namespace)
    assert client.lease() == VICTIM.ip6
    message = client.message(message_type, VICTIM.ip6)
    # A Relay-forward message names the client's MAC address in option 79 (RFC 6939).
    relayed = bytes([12, 0]) + IPv6Address(VICTIM.ip6).packed * 2 + struct.pack("!HHH", 79, 8, 1)
    relayed += frames.octets(VICTIM.mac) + struct.pack("!HH", 9, len(message)) + message
    send_dhcp6(service, SENDER, message)
    send_dhcp6(service, SENDER, relayed)
    other_client = Dhcp6Client(SENDER.namespace)
    assert other_client.lease() == SENDER.ip6
    other_client.release(SENDER.ip6)  # Its reply shows that the keeper has handled the earlier Release.
    assert other_client.renew(VICTIM.ip6) == SENDER.ip6
    assert client.renew(VICTIM.ip6) == VICTIM.ip6


def test_a_client_releases_its_ipv6_lease_and_cannot_disable_its_reservation(service: Host) -> None:
    client = Dhcp6Client(VICTIM.namespace)
    assert client.lease() == VICTIM.ip6
    assert client.decline(VICTIM.ip6) == 0
    client.release(VICTIM.ip6)
    assert Dhcp6Client(VICTIM.namespace).lease() == VICTIM.ip6


def test_a_machine_behind_an_uplink_cannot_make_the_service_reply_to_an_endpoint(
    stack: Stack, service: Host, tmp_path: Path
) -> None:
    file = tmp_path / "guarded.json"
    topology = json.loads(file.read_text())
    topology["nodes"]["lan"] = {"kind": "uplink", "interface": "lan0", "network": "web"}
    topology["networks"]["web"]["dhcp"]["address"] = service.ip
    topology["nodes"]["witness"] = {
        "kind": "namespace",
        "tenant": "red",
        "interfaces": {"eth0": {"network": "web", "ip": "10.1.0.13/24"}},
    }
    topology["links"] += [{"ends": ["lan", "br-a"]}, {"ends": ["witness:eth0", "br-a"]}]
    file.write_text(json.dumps(topology))
    query = struct.pack("!6H", 1, 0x0100, 1, 0, 0, 0) + b"\x09reflected\x03web\x08internal\0\0\1\0\1"
    forged = frames.ipv4(
        "02:00:00:00:00:99", service.mac, VICTIM.ip, service.ip, 17, frames.udp(7000, 53, query)
    )
    with outsider("lan", "lan0", "10.1.0.99/24"):
        stack.apply(file)
        until_pinged("lan", "10.1.0.13", "the uplink carries frames")
        ask_service(VICTIM, service)
        with capture(VICTIM.namespace) as received:
            send_to_service(service, forged, namespace="lan")
            ask_service(VICTIM, service)
        stack.cli("destroy", "guarded", "--yes")
    assert not any(b"reflected" in frame for frame in received)
