"""A router reaches the machines of its networks that the file does not declare, and believes no liar."""

import re
import socket
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from openflow_apps.routing.floating import MAX_LEARNED
from openflow_apps.routing.undeclared import NOTICE
from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.scenarios.virtual_ips import announce
from tests.support.traffic.frames import arp, packet_socket, socket_in
from tests.support.traffic.pings import until_addressed, until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.openflow.arp_limit import MAX_REQUESTS
from vswitchctl.pipeline.fields import BROADCAST_MAC
from vswitchctl.pipeline.tables import L2_LEARNED, OUTER_LEARNED
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load_text

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """\
name: open
tenants: [red, blue]
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  office:
    tenant: red
    subnets: [10.2.0.0/16, "fd00:2::/64"]
    range: 10.2.0.2-10.2.0.254
    gateway: [10.2.0.1, "fd00:2::1"]
    addresses: {absent: 10.2.0.40}
    libvirt: true
  shop: {tenant: red, subnets: [10.3.0.0/16, "fd00:3::/64"], gateway: [10.3.0.1, "fd00:3::1"]}
  front: {tenant: blue, subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  back: {tenant: blue, subnets: 10.2.0.0/16, gateway: 10.2.0.1}
routers:
  red: {tenant: red, networks: [web, office, shop]}
  blue: {tenant: blue, networks: [front, back]}
nodes:
  br-lan: {kind: bridge}
  br-web: {kind: bridge}
  rack: {kind: uplink, bridge: br-lan, interface: to-nas, network: office}
  counter: {kind: uplink, bridge: br-web, interface: to-till, network: shop}
  web1:
    kind: namespace
    tenant: red
    bridge: br-web
    interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: web}}
  pc:
    kind: namespace
    tenant: red
    bridge: br-lan
    interfaces:
      eth0:
        network: office
        mac: "02:00:00:00:02:11"
        ip: [10.2.0.11/16, "fd00:2::11/64"]
        allowed: {ip: 10.2.0.96/28}
        storm: {broadcast: 40pps}
  loose:
    kind: namespace
    tenant: red
    bridge: br-web
    interfaces: {eth0: {network: shop, port_security: false}}
  free:
    kind: namespace
    tenant: red
    bridge: br-lan
    interfaces: {eth0: {network: office, mac: "02:00:00:00:02:12", storm: {broadcast: 40pps}}}
  capped:
    kind: namespace
    tenant: red
    bridge: br-web
    interfaces: {eth0: {network: office, ip: [10.2.0.12/16, "fd00:2::12/64"], qos: capped}}
  blue1:
    kind: namespace
    tenant: blue
    bridge: br-web
    interfaces: {eth0: {network: front, ip: 10.1.0.11/24}}
  blue2: {kind: namespace, tenant: blue, bridge: br-lan, interfaces: {eth0: {network: back}}}
links: [{ends: [br-lan, br-web]}]
qos: {capped: {max_pps: 1kpps}}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: 80}]
"""
PC_MAC = "02:00:00:00:02:11"
FREE_MAC = "02:00:00:00:02:12"
WEB = ("10.1.0.11", "fd00:1::11")
NAS = ("10.2.0.50", "fd00:2::50")
TILL = ("10.3.0.50", "fd00:3::50")
FREE = ("10.2.0.60", "fd00:2::60")
MARK = b"a routed datagram"


def add_address(namespace: str, address: str) -> None:
    """Give a machine an address, which it does not announce."""
    suffix = ["/64", "nodad"] if ":" in address else ["/16"]
    run("ip", "-n", namespace, "address", "replace", address + suffix[0], "dev", "eth0", *suffix[1:])


@pytest.fixture(scope="module")
def site(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("open") / "open.yaml"
    file.write_text(TOPOLOGY)
    with outsider("nas", "to-nas", f"{NAS[0]}/16"), outsider("till", "to-till", f"{TILL[0]}/16"):
        shared.apply(file)
        for namespace, addresses in (("nas", NAS), ("till", TILL), ("free", FREE), ("blue2", NAS[:1])):
            for address in addresses:
                add_address(namespace, address)
                gateway = address[:-2] + "1"
                run("ip", "-n", namespace, "route", "add", "default", "via", gateway)
        until_addressed("web1", "pc", "nas", "till", "free")
        yield shared
        shared.cli("destroy", "open", "--yes")


def forget(site: Stack, *tables: int) -> None:
    for bridge in ("br-lan", "br-web"):
        for table in tables:
            site.ofctl("del-flows", bridge, f"table={table}")
    run("env", f"OVS_RUNDIR={site.rundir}", "ovs-appctl", "revalidator/purge")


def received(listener: socket.socket) -> list[bytes]:
    frames = []
    listener.settimeout(0)
    with suppress(BlockingIOError):
        while True:
            frames.append(listener.recv(2000))
    return frames


def send_datagram(address: str, source: str = "web1") -> None:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket_in(source, family, socket.SOCK_DGRAM) as sender:
        sender.sendto(MARK, (address, 9))


@pytest.mark.ci
def test_silent_machines_and_a_guest_connect_to_each_other_as_the_acls_allow(site: Stack) -> None:
    for address in (*NAS, *FREE):
        assert reaches("web1", address, interval=scaled(1)), "only the first packet is lost"
    forget(site, OUTER_LEARNED.id)
    inside("ip", "neighbour", "flush", "all", namespace="nas")
    with server("web1", 80, 81), server("nas", 80):
        for web, nas in zip(WEB, NAS, strict=True):
            assert ask("nas", web, 80) == "question"
            assert ask("nas", web, 81, patience=SILENCE) == "silence"
            assert ask("web1", nas, 80) == "question"


def test_every_bridge_learns_from_a_request_for_the_gateway_without_the_daemon(site: Stack) -> None:
    assert reaches("web1", FREE[0], interval=scaled(1))  # The daemon must first find the machine.
    inside("ip", "neighbour", "flush", "all", namespace="nas")
    with server("web1", 80):
        site.kill_daemon()
        try:
            assert reaches("web1", FREE[0])
            forget(site, OUTER_LEARNED.id)
            for web in WEB:
                assert ask("nas", web, 80) == "question"
        finally:
            site.cli("up")


@pytest.mark.parametrize("version", [0, 1], ids=["IPv4", "IPv6"])
def test_a_liar_gets_no_address_that_it_may_not_use(site: Stack, version: int) -> None:
    declared = ("10.2.0.11", "fd00:2::11")[version]
    assert reaches("web1", NAS[version])
    with packet_socket("pc", "eth0") as at_pc, packet_socket("free", "eth0") as at_free:
        announce("pc", NAS[version], PC_MAC)
        announce("free", declared, FREE_MAC)
        announce("nas", NAS[version], PC_MAC)
        assert reaches("web1", declared)
        send_datagram(NAS[version])
        assert reaches("web1", NAS[version])
        assert not any(MARK in frame for frame in received(at_pc))
        send_datagram(declared)
        assert reaches("web1", declared)
        assert not any(MARK in frame for frame in received(at_free))


def test_no_machine_answers_for_an_address_that_the_file_sets_apart(site: Stack) -> None:
    with packet_socket("free", "eth0") as listener:
        for address in ("10.2.0.40", "10.2.0.100", "10.2.255.255"):
            announce("free", address, FREE_MAC)
            assert reaches("web1", FREE[0])
            send_datagram(address)
        assert reaches("web1", FREE[0])
        assert not any(MARK in frame for frame in received(listener))


def test_packets_for_a_mac_address_that_has_aged_out_reach_no_other_guest(site: Stack) -> None:
    assert reaches("web1", NAS[0])
    forget(site, L2_LEARNED.id)
    with packet_socket("pc", "eth0") as at_pc, packet_socket("nas", "eth0") as at_nas:
        send_datagram(NAS[0])
        until(lambda: any(MARK in frame for frame in received(at_nas)), "the datagram is flooded")
        assert not any(MARK in frame for frame in received(at_pc))


def test_another_mac_address_is_followed(site: Stack) -> None:
    for address in NAS:
        assert reaches("web1", address)
    inside("ip", "link", "set", "eth0", "address", "02:00:00:00:05:01", namespace="nas")
    for address in NAS:
        announce("nas", address, "02:00:00:00:05:01")
        until(lambda address=address: reaches("web1", address), "the announcement is followed")
    inside("ip", "link", "set", "eth0", "address", "02:00:00:00:05:02", namespace="nas")
    for line in site.ofctl("dump-flows", "br-web", f"table={OUTER_LEARNED.id}").splitlines():
        if recent := re.search(r"priority=2,\S+", line):  # Let the entry become stale at once.
            site.ofctl("--strict", "del-flows", "br-web", f"table={OUTER_LEARNED.id},{recent[0]}")
    for address in NAS:
        until_pinged("web1", address, "the router asks again")


@pytest.mark.parametrize("prefix", ["10.2.{}.{}", "fd00:2::{}:{}"], ids=["IPv4", "IPv6"])
def test_a_scan_causes_few_requests_and_disturbs_no_other_machine(site: Stack, prefix: str) -> None:
    known = NAS[":" in prefix]
    for address in NAS:  # A scan uses up the tenant's requests for a moment, also in the other IP version.
        assert reaches("web1", address)
    family = socket.AF_INET6 if ":" in prefix else socket.AF_INET
    with packet_socket("nas", "eth0") as listener, socket_in("web1", family, socket.SOCK_DGRAM) as scanner:
        start = time.monotonic()
        for number in range(1500):
            scanner.sendto(b"", (prefix.format(100 + number // 250, 1 + number % 250), 9))
            time.sleep(0.0005)
            if number == 1000:
                is_resolved = reaches("blue1", NAS[0], interval=scaled(0.2))
                assert is_resolved, "another tenant resolves its own neighbour"
                assert reaches("web1", known)
        requests = [frame for frame in received(listener) if frame[0] & 1]
        seconds = int(time.monotonic() - start) + 1
    assert "unknown addresses per second in network office" in " ".join(site.call("status").stdout.split())
    assert MAX_REQUESTS // 2 < len(requests) <= (MAX_REQUESTS + 4) * seconds
    assert site.ofctl("dump-flows", "br-web", f"table={OUTER_LEARNED.id}").count("priority=1,") < 12


def test_the_commands_know_these_machines(site: Stack) -> None:
    forget(site, OUTER_LEARNED.id)
    for address in (*NAS, *FREE):
        until(partial(reaches, "web1", address), "the earlier scan no longer uses up the requests")
    addresses = {
        view["port"]: set(view["ip"])
        for view in site.json("macs", "--bridge", "br-lan", "--network", "office")
        if view["ip"]
    }
    assert addresses["rack"] == set(NAS)
    assert addresses["free:eth0"] == set(FREE)
    shown = {
        (row["address"], row["holder"])
        for row in site.json("show", "addresses", "office")
        if row["kind"] == "learned"
    }
    assert shown >= {*((address, "rack") for address in NAS), *((address, "free:eth0") for address in FREE)}
    assert FREE[0] in site.cli("show", "interfaces", "free:eth0")
    for address in NAS:
        forth = site.json("trace", "web1", address)["forth"]
        assert (forth["reached"], forth["unresolved"]) == (["rack"], [])
    assert site.json("trace", "web1", FREE[0])["forth"]["reached"] == ["free:eth0"]
    assert site.json("trace", NAS[0], "web1", "--tcp", "80")["sentence"].endswith("would carry a reply")
    for address in ("10.2.0.77", "fd00:2::77"):
        sentence = site.json("trace", "web1", address, code=1)["sentence"]
        assert f"not yet learned the MAC address of neighbour {address}" in sentence
        assert "would carry a reply" not in sentence
    assert "has not yet learned which endpoint" in site.cli("trace", "blue1", "10.2.0.77", code=1)
    assert "knows no interface" in site.cli("trace", "web1", "10.2.0.40", code=2)
    assert "the flows match the topology" in site.cli("verify", "open")


def test_the_commands_trace_a_guest_with_the_addresses_that_it_really_has(site: Stack) -> None:
    for version, address in zip(("4", "6"), FREE, strict=True):
        assert reaches("web1", address)
        for ends in (("web1", "free"), ("free", "web1")):
            view = site.json("trace", *ends, "--tcp", "80", "--ip", version)
            assert address in view["forth"]["packet"]
            assert view["sentence"].endswith("would carry a reply")


@pytest.mark.parametrize(
    ("guest", "mac", "address", "copied_to"),
    [("free", FREE_MAC, FREE[0], NOTICE), ("pc", PC_MAC, "10.2.0.101", BROADCAST_MAC)],
    ids=["undeclared", "virtual"],
)
def test_replies_to_the_gateway_stay_within_the_storm_limit(
    site: Stack, guest: str, mac: str, address: str, copied_to: int
) -> None:
    gateway = load_text(TOPOLOGY).require().gateway_mac("office")
    reply = bytes.fromhex(gateway.replace(":", "")) + arp(mac, op=2, sha=mac, spa=address, tpa="10.2.0.1")[6:]
    with packet_socket("nas", "eth0") as listener, packet_socket(guest, "eth0") as sender:
        copies = []
        start = time.monotonic()
        for _ in range(50):  # A shorter sleep would still last a whole tick in User Mode Linux.
            for _ in range(10):
                sender.send(reply)
            copies += received(listener)
            time.sleep(0.01)
        assert reaches("web1", FREE[0])
        copies += received(listener)
        count = sum(frame.startswith(copied_to.to_bytes(6) + reply[6:12]) for frame in copies)
        assert 0 < count <= 40 * (time.monotonic() - start + 1) < 400


def test_a_guest_with_a_meter_finds_its_gateway(site: Stack) -> None:
    """A copy behind the meter would make the switch hang on the kernel datapath."""
    for guest in ("free", "capped"):
        run("ip", "-n", guest, "neighbour", "flush", "all")
        assert reaches(guest, "10.2.0.1")
        assert reaches(guest, "fd00:2::1")


def test_a_guest_without_port_security_leaves_room_for_the_lan(site: Stack) -> None:
    forged = "02:00:00:00:66:01"
    with packet_socket("loose", "eth0") as sender:
        for number in range(1500):
            address = f"10.3.{100 + number // 250}.{number % 250}"
            sender.send(arp(forged, op=1, sha=forged, spa=address, tpa=address))
            time.sleep(scaled(0.001))
    add_address("till", "10.3.0.51")
    until_pinged("web1", "10.3.0.51", "a new machine is found")
    entries = site.ofctl("dump-flows", "br-web", f"table={OUTER_LEARNED.id}")
    assert 0 < entries.count("0x20000006601") <= MAX_LEARNED
    forget(site, OUTER_LEARNED.id)


def test_two_lans_are_connected_unless_an_acl_would_have_to_judge_them(site: Stack, tmp_path: Path) -> None:
    file = tmp_path / "open.yaml"
    with server("nas", 80), server("till", 80), server("free", 80):
        for nas, till in zip(NAS, TILL, strict=True):
            assert ask("till", nas, 80) == ask("nas", till, 80) == "question"
        file.write_text(
            TOPOLOGY.replace(
                "    libvirt: true\n", "    libvirt: true\n    portgroups: {default: {acls: web}}\n"
            )
        )
        assert "the LAN of network shop" in site.call("plan", str(file), "--impact").stdout
        site.apply(file, accept="lan-cut-off")
        with packet_socket("nas", "eth0") as at_nas, packet_socket("till", "eth0") as at_till:
            for nas, till, free in zip(NAS, TILL, FREE, strict=True):
                send_datagram(nas, "till")
                send_datagram(till, "nas")
                assert ask("till", free, 80) == ask("web1", nas, 80) == "question"
                assert reaches("web1", till)
                assert "the receiver's network has ACLs" in site.json("trace", till, nas, code=2)["sentence"]
                assert "the sender's network has ACLs" in site.json("trace", nas, till, code=2)["sentence"]
            for listener in (at_nas, at_till):  # Each sees only the two datagrams that it has sent itself.
                assert sum(MARK in frame for frame in received(listener)) <= 2
    file.write_text(TOPOLOGY)
    site.apply(file)


def test_a_namespace_with_its_own_default_routes_can_be_given_an_ip(site: Stack, tmp_path: Path) -> None:
    file = tmp_path / "open.yaml"
    addresses = f'ip: [{FREE[0]}/16, "{FREE[1]}/64"]'
    file.write_text(TOPOLOGY.replace(f'mac: "{FREE_MAC}"', f'mac: "{FREE_MAC}", {addresses}'))
    site.apply(file)
    for address in TILL:
        until_pinged("free", address, "the routes still work")
