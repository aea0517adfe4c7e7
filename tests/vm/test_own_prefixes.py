"""Every kind of guest gets a /64 of its own unedited, and is known by it in port security and in rules."""

import json
import os
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from ipaddress import IPv6Address, IPv6Network
from typing import NamedTuple

import pytest

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.vms.ipv6_clients import PRIVATE, list_kinds, running, take_over
from tests.support.waiting import until
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

MACS = [f"52:54:00:aa:00:0{number}" for number in range(1, 9)]
DECLARED, JOINED = MACS[::2], MACS[1::2]
SERVER, INTERNET = "fd00:2::9", "2001:db8:f::1"
OPEN = 80


def rules_for(number: int, mac: str) -> str:
    """One port is closed only to this NIC, and another is open only to it."""
    name = f"declared:{mac}" if mac in DECLARED else f"vms/joined:{mac}"
    rule = f'direction: in, protocol: tcp, from: {{interface: "{name}"}}'
    actions = (("deny", 100 + number), ("allow", 200 + number))
    return "".join(f"    - {{{rule}, action: {action}, ports: {port}}}\n" for action, port in actions)


NICS = ", ".join(f'"{mac}": {{network: vms, ip: auto}}' for mac in DECLARED)
SITE = f"""\
name: site
networks:
  vms: {{subnets: auto, dhcp: true, libvirt: true}}
  far: {{subnets: "fd00:2::/64", gateway: "fd00:2::1"}}
routers:
  edge: {{networks: [vms, far], through_host: true}}
nodes:
  br0: {{kind: bridge}}
  server: {{kind: namespace, bridge: br0,
    interfaces: {{eth0: {{network: far, ip: "{SERVER}/64", acls: server}}}}}}
  declared: {{kind: vm, domain: declared, bridge: br0, interfaces: {{{NICS}}}}}
acls:
  server:
{"".join(rules_for(number, mac) for number, mac in enumerate(MACS))}\
    - {{direction: in, action: allow, protocol: tcp, ports: [{OPEN}, 100-107]}}
"""

ADD_INTERNET = f"""
ip netns add internet
ip link add wan type veth peer eth0 netns internet
ip address add 2001:db8:f::2/64 dev wan nodad
ip address add 198.51.100.2/24 dev wan
ip link set wan up
ip -n internet address add {INTERNET}/64 dev eth0 nodad
ip -n internet link set eth0 up
ip route add default via {INTERNET}
ip route add default via 198.51.100.1
ip netns exec internet ethtool -K eth0 tx off
"""


class Guest(NamedTuple):
    name: str
    stable: IPv6Address

    @property
    def prefix(self) -> IPv6Network:
        return IPv6Network((self.stable, 64), strict=False)


@contextmanager
def socket_in(host: Hypervisor, namespace: str, kind: int = socket.SOCK_STREAM) -> Iterator[socket.socket]:
    path = str(host.machine.path(f"/run/netns/{namespace}"))
    with run_in_namespace(path, lambda: socket.socket(socket.AF_INET6, kind)) as opened:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.settimeout(scaled(0.3))
        yield opened


def source_seen(
    host: Hypervisor, client: str, server: str, address: object, port: int, source: object = ""
) -> str:
    """Connect, and return the address that the server sees, or '' if the connection fails."""
    with socket_in(host, server) as listener, socket_in(host, client) as attempt:
        listener.bind(("", port))
        listener.listen()
        attempt.bind((str(source), 0))
        if attempt.connect_ex((str(address), port)) != 0:
            return ""
        connection, (peer, *_) = listener.accept()
        connection.close()
        return str(peer)


def preferred_addresses(host: Hypervisor, namespace: str) -> list[IPv6Address]:
    selection = "scope", "global", "-tentative", "-deprecated"
    devices = json.loads(host.run("ip", "-n", namespace, "-j", "-6", "address", "show", *selection))
    return [IPv6Address(one["local"]) for device in devices for one in device["addr_info"] if one]


def stable_addresses(stack: HypervisorStack) -> dict[str, IPv6Address]:
    nodes = stack.get("/topologies/site")["document"]["nodes"]
    interfaces = nodes["declared"]["interfaces"] | nodes.get("joined", {}).get("interfaces", {})
    return {mac: IPv6Address(interface["ip"][0].partition("/")[0]) for mac, interface in interfaces.items()}


@pytest.fixture
def taps(host: Hypervisor, stack: HypervisorStack) -> dict[str, str]:
    host.run("sh", "-ec", ADD_INTERNET)
    stack.apply_text(SITE)
    host.define("declared", *map(Nic, DECLARED))
    host.define("joined", *(Nic(mac, kind="network", source="vms") for mac in JOINED))
    for domain in ("declared", "joined"):
        host.virsh("start", domain, "--paused")
    devices = {mac: host.tap("declared" if mac in DECLARED else "joined", mac) for mac in MACS}
    until(lambda: all(map(stack.port_bridge, devices.values())), "all NICs have ports")
    until(lambda: len(stable_addresses(stack)) == len(MACS), "all NICs have addresses")
    return devices


def wait_for_slaac(host: Hypervisor, guest: Guest) -> list[IPv6Address]:
    """Return the addresses of a guest once SLAAC has given it one, and it reaches the server from them."""

    def has_slaac() -> bool:
        addresses = host.run("ip", "-n", guest.name, "-6", "address", "show", "scope", "global", "-tentative")
        return "/64" in addresses

    until(has_slaac, f"{guest.name} has used SLAAC")
    until(lambda: source_seen(host, guest.name, "server", SERVER, OPEN), f"{guest.name} reaches the server")
    return preferred_addresses(host, guest.name)


def test_eight_kinds_of_guest_reach_everything_and_keep_to_their_prefixes(
    host: Hypervisor, stack: HypervisorStack, taps: dict[str, str]
) -> None:
    kinds = list_kinds()
    stable = stable_addresses(stack)
    guests = [Guest(name, stable[mac]) for name, mac in zip(kinds, MACS, strict=True)]
    assert len({guest.prefix for guest in guests}) == len(guests)
    with ExitStack() as programs:
        for (name, kind), mac in zip(kinds.items(), MACS, strict=True):
            take_over(host, name, taps[mac], mac, kind.settings)
            programs.enter_context(running(host, name, kind.script))
        chosen = {}
        for guest in guests:
            wait_for_slaac(host, guest)
            if kinds[guest.name].takes_stable:
                way = host, "server", guest.name, guest.stable, OPEN
                until(lambda way=way: source_seen(*way), f"{guest.name} answers at its stable address")
            chosen[guest] = preferred_addresses(host, guest.name)
            assert all(address in guest.prefix for address in chosen[guest]), chosen
            assert guest.name == "eui64" or set(chosen[guest]) - {guest.stable}, chosen

        for number, guest in enumerate(guests):
            neighbour = guests[number - 1]
            assert source_seen(host, neighbour.name, "server", SERVER, 100 + number)
            assert not source_seen(host, neighbour.name, "server", SERVER, 200 + number)
            for address in chosen[guest]:
                for way in (
                    (guest.name, "internet", INTERNET, OPEN, address),
                    (guest.name, "server", SERVER, 200 + number, address),
                    (neighbour.name, guest.name, address, OPEN),
                ):
                    until(lambda way=way: source_seen(host, *way), f"the connection {way} works")
                assert not source_seen(host, guest.name, "server", SERVER, 100 + number, address)
        assert "wrong address" not in stack.call("status").stdout
        stack.cli("verify")
        for number, guest in enumerate(guests):
            own, forged = guest.prefix[0x77], guests[number - 1].prefix[0x77]
            assert arrives(host, guest.name, own)
            assert not arrives(host, guest.name, forged)


def arrives(host: Hypervisor, sender: str, source: IPv6Address) -> bool:
    """Send a datagram to the internet, which needs no reply to show that its source has passed."""
    host.run("ip", "-n", sender, "address", "add", f"{source}/128", "dev", "eth0", "nodad")
    with (
        socket_in(host, "internet", socket.SOCK_DGRAM) as receiver,
        socket_in(host, sender, socket.SOCK_DGRAM) as client,
    ):
        receiver.bind(("", OPEN))
        client.bind((str(source), 0))
        client.sendto(b"hello", (INTERNET, OPEN))
        try:
            return receiver.recv(5) == b"hello"
        except TimeoutError:
            return False


def test_a_guest_gets_its_prefix_without_the_daemon_and_gives_up_a_former_one(
    host: Hypervisor, stack: HypervisorStack, taps: dict[str, str]
) -> None:
    mac = DECLARED[0]
    guest = Guest("guest", stable_addresses(stack)[mac])
    daemon = stack.daemon_pid()
    os.kill(daemon, signal.SIGSTOP)
    try:
        take_over(host, guest.name, taps[mac], mac, PRIVATE)
        assert all(address in guest.prefix for address in wait_for_slaac(host, guest))
    finally:
        os.kill(daemon, signal.SIGCONT)

    def has_only(subnet: IPv6Network) -> bool:
        addresses = preferred_addresses(host, guest.name)
        return bool(addresses) and all(address in subnet for address in addresses)

    stack.apply_text(
        SITE.replace("subnets: auto", 'subnets: "fd00:5::/56", gateway: "fd00:5::1"'), accept="vm-renumbered"
    )
    until(lambda: has_only(IPv6Network("fd00:5::/56")), "the guest uses only its new prefix")
    until(lambda: source_seen(host, guest.name, "server", SERVER, OPEN), "it reaches the server again")

    stack.apply_text(
        SITE.replace("subnets: auto", 'subnets: "fd00:6::/64", gateway: "fd00:6::1"'), accept="vm-renumbered"
    )
    until(lambda: not preferred_addresses(host, guest.name), "a shared /64 has no SLAAC")
    assert host.run("ip", "-n", guest.name, "-6", "route", "show", "default")
