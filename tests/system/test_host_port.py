"""A `host-port` node lets the host reach endpoints with TCP, and keeps the endpoints out of the host."""

import socket
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.database.earlier_release import forget_upgrade_keys
from tests.support.installed.sockets import accept, connect, listen, open_socket
from tests.support.traffic.frames import socket_in
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

HOST, WEB1 = Path("/proc/self/ns/net"), Path("/run/netns/web1")
TOPOLOGY = """
name: t
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: {resolvers: []}}
routers: {r1: {networks: [web]}}
nodes:
  br-a: {kind: bridge}
  host:
    {kind: host-port, bridge: br-a, interfaces: {host0: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"]}}}
  web1:
    {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}}
"""
OPEN = (
    TOPOLOGY.replace("host0: {", "host0: {acls: all, ")
    + "acls: {all: [{direction: in, action: allow}, {direction: out, action: allow}]}\n"
)
MASQUERADE = (
    "table inet guests { chain out { type nat hook postrouting priority 100; iifname guests0 masquerade; }; }"
)


@pytest.fixture
def apply(stack, tmp_path):
    def apply_text(text, command="apply"):
        (tmp_path / "t.yaml").write_text(text)
        return stack.call(command, str(tmp_path / "t.yaml"), *(["--yes"] if command == "apply" else []))

    return apply_text


@contextmanager
def host_device(address):
    run("ip", "link", "add", "mgmt0", "up", "type", "veth", "peer", "name", "mgmt1")
    try:
        run("ip", "address", "add", address, "dev", "mgmt0")
        yield
    finally:
        run("ip", "link", "delete", "mgmt0")


def assert_tcp_works(client, server, address):
    with listen(server, address, 8000) as listener, connect(client, address, 8000) as connection:
        connection.sendall(b"x" * 5000)
        with accept(listener) as accepted:
            assert accepted.recv(5000, socket.MSG_WAITALL)


@pytest.mark.ci
def test_the_host_reaches_an_endpoint_and_is_not_reached(stack, apply):
    assert apply(TOPOLOGY).returncode == 0
    assert_tcp_works(HOST, WEB1, "10.1.0.11")
    run("ping", "-c1", "-w20", "fd00:1::11")
    assert "10.1.0.11" in run("busybox", "nslookup", "-type=a", "web1.web.internal", "10.1.0.1")
    with listen(HOST, "0.0.0.0", 8001), pytest.raises(TimeoutError):
        connect(WEB1, "10.1.0.9", 8001, 2).close()
    assert "default" not in run("ip", "-6", "route"), "the network's router advertisements are ignored"
    assert apply(TOPOLOGY, "plan").stdout == "Plan: 0 to add, 0 to change, 0 to remove\n"
    stack.cli("verify", "t")
    assert not [finding for finding in stack.json("doctor") if "host0" in finding["found"]]

    run("ip", "address", "delete", "10.1.0.9/24", "dev", "host0")
    until(lambda: "10.1.0.9/24" in run("ip", "address", "show", "host0"), "the address is restored")
    stack.cli("destroy", "t", "--yes")
    assert "host0" not in run("ip", "link")


@contextmanager
def masqueraded_guest():
    """Yield a namespace for which the host forwards both IP versions, as it does for a container."""
    switches = [Path(f"/proc/sys/net/{name}") for name in ("ipv4/ip_forward", "ipv6/conf/all/forwarding")]
    before = [switch.read_text() for switch in switches]
    run("ip", "netns", "add", "guest")
    try:
        run("ip", "link", "add", "guests0", "up", "type", "veth", "peer", "name", "eth0", "netns", "guest")
        run("ip", "netns", "exec", "guest", "ethtool", "-K", "eth0", "tx", "off")
        run("ip", "-n", "guest", "link", "set", "eth0", "up")
        for prefix, length, options in (("172.17.0.", 16, ()), ("fd17::", 64, ("nodad",))):
            run("ip", "address", "add", f"{prefix}1/{length}", "dev", "guests0", *options)
            run("ip", "-n", "guest", "address", "add", f"{prefix}2/{length}", "dev", "eth0", *options)
            run("ip", "-n", "guest", "route", "add", "default", "via", f"{prefix}1")
        for switch in switches:
            switch.write_text("1")
        run("nft", MASQUERADE)
        yield Path("/run/netns/guest")
    finally:
        run("nft", "table inet guests; delete table inet guests")
        run("ip", "link", "delete", "guests0")
        run("ip", "netns", "delete", "guest")
        for switch, value in zip(switches, before, strict=True):
            switch.write_text(value)


def arriving_from(sender):
    """Return the addresses of web1 at which a datagram from a namespace arrives."""
    arrived = set()
    for family, address in ((socket.AF_INET, "10.1.0.11"), (socket.AF_INET6, "fd00:1::11")):
        run("ping", "-c1", "-w20", address)
        with (
            socket_in("web1", family, socket.SOCK_DGRAM) as server,
            socket_in(sender.name, family, socket.SOCK_DGRAM) as client,
            suppress(TimeoutError),
        ):
            server.bind((address, 8003))
            server.settimeout(scaled(2))
            client.sendto(b"guest", (address, 8003))
            server.recv(100)
            arrived.add(address)
    return arrived


def assert_only_the_host_arrives(guest):
    assert_tcp_works(HOST, WEB1, "10.1.0.11")
    assert arriving_from(guest) == set()


def test_a_probe_names_the_key_whose_rule_drops_the_reply_of_a_published_port(stack, apply):
    probe = ("trace", "web1", "host", "--tcp", "5000", "--send")
    publish = "type nat hook prerouting priority -100; tcp dport 5000 dnat ip to 172.17.0.2"
    with masqueraded_guest():
        run("nft", f"table inet guests {{ chain in {{ {publish}; }}; }}")
        assert apply(OPEN).returncode == 0
        until_addressed("web1")
        assert "until node host has 'admit_forwarded: true'" in " ".join(stack.cli(*probe, code=2).split())
        assert apply(OPEN.replace("host-port,", "host-port, admit_forwarded: true,")).returncode == 0
        assert "refuses port 5000" in " ".join(stack.cli(*probe, code=2).split())


def test_what_the_host_masquerades_enters_only_on_request_or_after_an_upgrade(stack, apply):
    trace = ("trace", "172.17.0.2", "web1", "--tcp", "8000")
    with masqueraded_guest() as guest:
        assert apply(TOPOLOGY.replace("host-port,", "host-port, admit_forwarded: true,")).returncode == 0
        until_addressed("web1")
        assert_tcp_works(guest, WEB1, "10.1.0.11")
        until(lambda: len(arriving_from(guest)) == 2, "both IP versions arrive")
        assert stack.json(*trace)["delivered"]

        assert apply(TOPOLOGY).returncode == 0
        assert_only_the_host_arrives(guest)
        assert "admit_forwarded" in stack.cli(*trace, code=2)
        run("nft", f"flush ruleset; {MASQUERADE}")
        assert_only_the_host_arrives(guest)

        forget_upgrade_keys(f"unix:{stack.run_dir}/intent.sock")
        until(lambda: "vswitchctl-host-ports" not in run("nft", "list", "tables"), "the rules are gone")
        assert_tcp_works(guest, WEB1, "10.1.0.11")
        assert "count as that host" in " ".join(stack.cli("status", code=1).split())
        plan = apply(TOPOLOGY, "plan")
        assert "can no longer use these host ports: host" in " ".join((plan.stdout + plan.stderr).split())


def test_apply_returns_only_when_forwarded_packets_are_admitted(stack, apply, tmp_path):
    """The client returns sooner than the command, whose exit would hide a late removal of the rules."""
    file = tmp_path / "admitting.yaml"
    file.write_text(TOPOLOGY.replace("host-port,", "host-port, admit_forwarded: true,"))
    assert apply(TOPOLOGY).returncode == 0
    assert "vswitchctl-host-ports" in run("nft", "list", "tables")
    with Client(socket=stack.run_dir / "api.sock") as client:
        client.apply(file)
        assert "vswitchctl-host-ports" not in run("nft", "list", "tables")


def test_an_open_acl_exposes_no_other_address_of_the_host(apply):
    assert apply(OPEN).returncode == 0
    assert_tcp_works(WEB1, HOST, "10.1.0.9")
    with host_device("192.0.2.1/24"), open_socket(HOST, socket.SOCK_DGRAM) as server:
        server.bind(("0.0.0.0", 8002))
        run("ip", "-n", "web1", "route", "add", "192.0.2.0/24", "via", "10.1.0.9")
        with open_socket(WEB1, socket.SOCK_DGRAM) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            for address in ("192.0.2.1", "10.1.0.255", "10.1.0.9"):
                client.sendto(address.encode(), (address, 8002))
        assert server.recv(100) == b"10.1.0.9"


def test_a_subnet_that_the_host_uses_gets_no_port(apply):
    with host_device("10.1.0.200/16"):
        refused = apply(TOPOLOGY)
        assert "its device 'mgmt0' already has the address 10.1.0.200/16" in " ".join(refused.stderr.split())
        assert "host0" not in run("ip", "link")


def test_the_port_yields_to_an_address_that_the_host_gets_later(apply):
    assert apply(TOPOLOGY).returncode == 0
    with host_device("10.1.0.200/24"):
        until(lambda: "host0" not in run("ip", "link"), "the port is withdrawn", 20)
    until(lambda: "host0" in run("ip", "link"), "the port is back", 20)


def test_two_topologies_cannot_give_the_host_the_same_subnet(apply):
    assert apply(TOPOLOGY).returncode == 0
    second = TOPOLOGY.replace("name: t", "name: u")
    for name in ("br-a", "host0", "web1"):
        second = second.replace(name, f"{name}u")
    refused = apply(second)
    assert refused.returncode == 1
    assert "already uses the route to the subnet 10.1.0.0/24" in " ".join(refused.stderr.split())
