"""A router's ARP requests cost no machine its address, and attract no traffic to a standby host."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.support.lab.dhcp_clients import DHCLIENT, NETWORKD, dhcpcd, running
from tests.support.lab.nat_site import FIRST, SECOND, SERVER, TOPOLOGY, NatSite, unplugged
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load

pytestmark = pytest.mark.both_datapaths

GATEWAY = "10.5.0.1"
ROUTER = "198.51.100.1"
GUESTS = {"hv1": "guest", "hv2": "neighbour"}
WITH_OFFICE = (
    TOPOLOGY.replace("\nnetworks:", f"\nnetworks:\n  office: {{subnets: 10.5.0.0/24, gateway: {GATEWAY}}}")
    .replace("[db]", "[db, office]")
    .replace("db: 102", "db: 102, office: 105")
    + """\
  desk-hv1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: office, ip: 10.5.0.11/24}}}
  desk-hv2: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: office, ip: 10.5.0.12/24}}}
"""
)
OFFICE_ACTIVE = "hv1"
OFFICE_STANDBY = "hv2"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatSite]:
    with NatSite(tmp_path_factory.mktemp("site"), WITH_OFFICE).running() as lab:
        lab.connect_router()
        lab.wait_for_active(OFFICE_ACTIVE, "office")
        yield lab


def on_machine(site: NatSite, machine: str, *argv: str) -> str:
    return site.site.run("ip", "netns", "exec", machine, *argv)


def has_address(site: NatSite, machine: str, address: str) -> bool:
    return f" {address}/24 " in on_machine(site, machine, "ip", "address", "show", "eth0")


def reaches(site: NatSite, host: str, address: str) -> bool:
    return site.succeeds(host, "ip", "netns", "exec", GUESTS[host], "ping", "-c1", "-W1", address)


@contextmanager
def pinging(site: NatSite, host: str, address: str) -> Iterator[None]:
    ping = "ping", "-q", "-i0.5", f"-w{scaled(120):.0f}", address
    with site.process(host, "ip", "netns", "exec", GUESTS[host], *ping) as process:
        try:
            yield
        finally:
            process.terminate()


@contextmanager
def arp_requests(site: NatSite, machine: str, file: Path) -> Iterator[None]:
    """Write the ARP requests that a machine receives during the block to a file."""
    capture = "tcpdump", "-lnt", "--immediate-mode", "-Qin", "-ieth0", "arp[6:2] = 1"
    command = site.site.command("ip", "netns", "exec", machine, *capture)
    with file.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            until(lambda: "listening on" in file.read_text(), "tcpdump listens")
            yield
        finally:
            process.terminate()


def test_dhcp_clients_get_and_keep_their_addresses_while_guests_ping_them(
    site: NatSite, tmp_path: Path
) -> None:
    clients = {"dhcpcd": dhcpcd(), "dhclient": DHCLIENT, "networkd": NETWORKD}
    addresses = {name: f"10.5.0.{number}" for number, name in enumerate(clients, start=51)}
    log = tmp_path / "dnsmasq.log"
    server = (
        "exec dnsmasq --no-daemon --conf-file=/dev/null --port=0 --no-ping --leasefile-ro --interface=eth0 "
        f"--dhcp-range=10.5.0.0,static --dhcp-option=option:router,{GATEWAY} 2>{log}"
    )
    site.site.machine("server", 105, "10.5.0.2/24")
    for name, address in addresses.items():
        site.site.machine(name, 105)
        mac = on_machine(site, name, "cat", "/sys/class/net/eth0/address").strip()
        server += f" --dhcp-host={mac},{address}"
    requests = tmp_path / "requests"
    with ExitStack() as stack:
        stack.enter_context(running(site.site, "server", server))
        stack.enter_context(arp_requests(site, "server", requests))
        for address in addresses.values():
            for host in GUESTS:
                stack.enter_context(pinging(site, host, address))
        until(lambda: all(one in requests.read_text() for one in addresses.values()), "the router asks")
        for name, script in clients.items():
            stack.enter_context(running(site.site, name, script))
        until(
            lambda: all(has_address(site, *client) for client in addresses.items()),
            "every client has its address",
            scaled(40),
        )
        for name, address in addresses.items():
            for host in GUESTS:
                until(lambda: reaches(site, host, address), f"{host} reaches {name}")  # noqa: B023
        assert all(has_address(site, *client) for client in addresses.items())
    assert "DHCPDECLINE" not in log.read_text()


def test_a_standby_host_finds_a_strict_machine_and_attracts_no_traffic(site: NatSite) -> None:
    """Like a hardware router, the machine ignores requests from outside its subnet."""
    address = "10.5.0.60"
    site.site.machine("strict", 105, f"{address}/24", routes={"0.0.0.0/0": GATEWAY})
    on_machine(site, "strict", "sysctl", "-qw", "net.ipv4.conf.eth0.arp_ignore=2")
    # The machine never asks for the gateway, so only its replies can tell a host about it.
    on_machine(site, "strict", "sysctl", "-qw", "net.ipv4.neigh.eth0.delay_first_probe_time=600")
    topology = load(site.file).require()
    active_mac = topology.lan_gateway_mac("office", f"rack-br-{OFFICE_ACTIVE}")
    desks = [(host, "ip", "netns", "exec", f"desk-{host}") for host in GUESTS]
    for desk in desks:
        site.run(*desk, "ping", "-c1", GATEWAY)

    until(lambda: reaches(site, OFFICE_STANDBY, address), "the standby host has found the machine")
    for host in (OFFICE_ACTIVE, OFFICE_STANDBY):
        assert not reaches(site, host, "10.5.0.61")

    assert active_mac in on_machine(site, "strict", "ip", "neighbour", "show", GATEWAY)
    for desk in desks:
        assert topology.gateway_mac("office") in site.run(*desk, "ip", "neighbour", "show", GATEWAY)


@pytest.mark.parametrize("is_alone", [False, True], ids=["both hosts", "the last host"])
def test_the_router_of_the_site_boots_while_guests_use_nat(
    site: NatSite, tmp_path: Path, is_alone: bool
) -> None:
    requests = tmp_path / "requests"
    hosts = [SECOND] if is_alone else list(GUESTS)
    on_machine(site, "router", "ip", "address", "replace", f"{ROUTER}/24", "dev", "eth0")
    with ExitStack() as stack:
        stack.enter_context(arp_requests(site, "router", requests))
        for host in hosts:
            stack.enter_context(pinging(site, host, SERVER))
        if is_alone:
            stack.enter_context(unplugged(site, f"uplink{FIRST[-1]}-0"))
            site.wait_for_active(SECOND)
            # A next hop that has never answered such a check gets an ARP probe.
            earlier = len(requests.read_text())
            check = f"who-has {ROUTER} tell 169.254."
            until(lambda: check in requests.read_text()[earlier:], "the host checks the router", scaled(45))
        on_machine(site, "router", "ip", "address", "delete", f"{ROUTER}/24", "dev", "eth0")
        earlier = len(requests.read_text())
        asks = f"who-has {ROUTER} "
        until(lambda: asks in requests.read_text()[earlier:], "a host asks for the router", scaled(45))
        stack.enter_context(running(site.site, "router", dhcpcd("--static", f"ip_address={ROUTER}/24")))
        until(lambda: has_address(site, "router", ROUTER), "the router has its address", scaled(30))
        for host in hosts:
            until(lambda: reaches(site, host, SERVER), f"{host} reaches the outside")  # noqa: B023
        assert has_address(site, "router", ROUTER)
    assert "tell 0.0.0.0" not in requests.read_text()
