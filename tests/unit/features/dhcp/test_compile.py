"""DHCP and DNS of a network: which addresses and names it serves, and what is refused."""

import re
import signal
import time
from pathlib import Path

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.compiler.compile import compile_topology
from vswitchctl.drivers.dnsmasq.dns_relay import server_failure
from vswitchctl.drivers.dnsmasq.dns_resolvers import host_search_domains
from vswitchctl.drivers.dnsmasq.driver import start_keeper
from vswitchctl.errors import Conflict
from vswitchctl.features.dhcp.plan import hidden_domain_warnings, service_warnings
from vswitchctl.model.state.resources import Facts, ServiceSpec
from vswitchctl.pipeline.app import load_apps
from vswitchctl.topology import load_text
from vswitchctl.topology.addresses.automatic import NetworkAddresses
from vswitchctl.topology.queries.dhcp import host_name, service_addresses

FILE = """
name: site
hosts: {{hv1: {{address: 192.0.2.1}}, hv2: {{address: 192.0.2.2}}, hv3: {{address: 192.0.2.3}}}}
tenants: {{red: {{}}}}
networks:
  web: {{tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: {gateway}, dhcp: {dhcp}}}
  db: {{tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: true}}
routers: {{edge: {{tenant: red, networks: {routed}}}}}
nodes:
  br-1: {{kind: bridge, host: hv1}}
  br-2: {{kind: bridge, host: hv2}}
  br-3: {{kind: bridge, host: hv3}}
  fabric: {{kind: overlay, encryption: none}}
  Web_1:
    kind: namespace
    tenant: red
    interfaces: {{eth0: {{network: web, ip: {ip}, mac: "02:00:00:00:00:01"}}}}
  web2:
    kind: namespace
    tenant: red
    interfaces: {{eth0: {{network: web, ip: "fd00:1::2/64", mac: "02:00:00:00:00:02"}}}}
  db1: {{kind: namespace, tenant: red, interfaces: {{eth0: {{network: db, ip: 10.2.0.11/24}}}}}}
links:
  - {{ends: ["Web_1:eth0", br-1]}}
  - {{ends: ["web2:eth0", br-2]}}
  - {{ends: ["db1:eth0", br-2]}}
  - {{ends: [br-1, fabric]}}
  - {{ends: [br-2, fabric]}}
  - {{ends: [br-3, fabric]}}
"""


WHOLE = ("10.1.0.1", "10.1.0.3", "10.1.0.4", "10.1.0.5")
"""All of 10.1.0.0/29 but the gateway's 10.1.0.2 and the service's 10.1.0.6."""


def text(dhcp: str = "true", ip: str = "10.1.0.11/24", routed: bool = True) -> str:
    """routed: whether `web` is in the router."""
    gateway, networks = ("10.1.0.1", "[web, db]") if routed else ("[]", "[db]")
    return FILE.format(dhcp=dhcp, ip=ip, gateway=gateway, routed=networks)


def services(host: str) -> list[ServiceSpec]:
    topology = load_text(text()).require()
    return list(compile_topology(allocated(topology), Facts(host=host), load_apps()).services.values())


def test_every_host_with_endpoints_serves_the_same_and_others_nothing() -> None:
    (first,) = services("hv1")
    assert first in services("hv2")
    assert {one.owner.entity for one in services("hv2")} == {"networks/web", "networks/db"}
    assert services("hv3") == []


def test_endpoints_of_all_hosts_are_known_and_neighbours_behind_the_router_by_name() -> None:
    (service,) = services("hv1")
    assert service.reservations == (
        "02:00:00:00:00:01,10.1.0.11,web-1.web.internal\n02:00:00:00:00:02,[fd00:1::2],web2.web.internal\n"
    )
    assert service.names.splitlines() == [
        "10.1.0.11 web-1.web.internal web-1",
        "fd00:1::2 web2.web.internal web2",
        "10.2.0.11 db1.db.internal",
    ]


def test_an_endpoint_may_have_options_of_its_own() -> None:
    own = 'mac: "02:00:00:00:00:01"'
    file = text(dhcp="{ntp: 10.1.0.9, boot_file: all.efi}")
    file = file.replace(own, f"{own}, dhcp: {{boot_file: own.efi, options: {{66: x}}}}")
    topology = load_text(file).require()
    (service,) = compile_topology(allocated(topology), Facts(host="hv1"), load_apps()).services.values()
    assert service.reservations.startswith("02:00:00:00:00:01,set:own,set:020000000001,10.1.0.11,web-1.")
    assert [line for line in service.options.splitlines() if re.search("ntp|bootfile|,66,", line)] == [
        "tag:!own,option:ntp-server,10.1.0.9",
        'tag:!own,option:bootfile-name,"all.efi"',
        'tag:020000000001,66,"x"',
        "tag:020000000001,option:ntp-server,10.1.0.9",
        'tag:020000000001,option:bootfile-name,"own.efi"',
    ]


TWO_SUBNETS = """
name: site
tenants: {red: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, 10.2.0.0/24], gateway: [10.1.0.1, 10.2.0.1], dhcp: true}
  wan: {tenant: red, subnets: 192.0.2.0/24, gateway: 192.0.2.254,
        dhcp: {gateway: 192.0.2.1, address: 192.0.2.249}}
routers:
  edge:
    {tenant: red, networks: web, outside: wan, nat: 192.0.2.250-253, routes: {to: default, via: 192.0.2.1}}
nodes:
  br: {kind: bridge}
  site: {kind: uplink, interface: eno1, network: wan}
  both: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: [10.2.0.5/24, 10.1.0.5/24]}}}
  direct: {kind: namespace, tenant: red, interfaces: {eth0: {network: wan, ip: 192.0.2.5/24}}}
links:
  - {ends: [site, br]}
  - {ends: ["both:eth0", br]}
  - {ends: ["direct:eth0", br]}
"""


def test_each_subnet_has_its_router_and_an_outer_network_that_of_the_site() -> None:
    topology = load_text(TWO_SUBNETS).require()
    found = compile_topology(allocated(topology), Facts(), load_apps()).services.values()
    web, wan = (
        next(one for one in found if one.owner.entity == f"networks/{name}") for name in ("web", "wan")
    )
    assert "dhcp-range=set:subnet2,10.2.0.0,static,255.255.255.0,1h" in web.settings
    assert "tag:subnet1,option:router,10.1.0.1\n" in web.options
    assert "tag:subnet2,option:router,10.2.0.1\n" in web.options
    assert ",10.2.0.5,both." in web.reservations, "dnsmasq takes one IPv4 address of a client"
    assert "option:router,192.0.2.1\n" in wan.options
    assert str(service_addresses(topology, "wan")[0]) == "192.0.2.249/24"


def test_the_mtu_is_what_tunnels_leave() -> None:
    (service,) = services("hv1")
    assert "option:mtu,1450" in service.options
    assert "ra-param=eth0,mtu:1450,0,0" in service.settings, "the router has no IPv6"


def test_the_service_has_the_gateways_address_or_one_that_is_free() -> None:
    for changes, address in (
        ({}, "10.1.0.1/24"),
        ({"routed": False}, "10.1.0.254/24"),
        ({"routed": False, "dhcp": "{gateway: 10.1.0.254}"}, "10.1.0.253/24"),
        ({"routed": False, "dhcp": "{address: 10.1.0.5}"}, "10.1.0.5/24"),
    ):
        topology = load_text(text(**changes)).require()
        assert str(service_addresses(topology, "web")[0]) == address


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"routed": False, "ip": "10.1.0.254/24"}, "is used by the DHCP server of network 'web'"),
        ({"dhcp": "{address: 10.3.0.1}"}, "10.3.0.1 is not in any subnet of this network"),
        ({"dhcp": '{boot_file: "a\\ndhcp-script=/bin/sh"}'}, "letters, digits, spaces"),
        ({"dhcp": '{options: {66: "x # y"}}'}, "letters, digits, spaces"),
        ({"dhcp": "{options: {300: x}}"}, "1 to 254"),
        ({"dhcp": "{options: {42: pool.ntp.org}}"}, "option 42 needs IPv4 addresses"),
        ({"dhcp": "{domain: a_b}"}, "domain"),
        ({"dhcp": '{ntp: "fd00:1::9"}'}, "write an IPv4 address"),
    ],
)
def test_what_cannot_be_is_refused(changes: dict[str, str | bool], message: str) -> None:
    errors = [str(one) for one in load_text(text(**changes)).findings if one.severity == "error"]
    assert any(message in error for error in errors), errors


def test_no_endpoint_is_given_the_address_of_the_service() -> None:
    small = text(routed=False, ip="auto", dhcp="{gateway: 10.1.0.2}").replace("10.1.0.0/24", "10.1.0.0/29")
    topology = load_text(small).require()
    web, mac = NetworkAddresses(topology, "web"), "02:00:00:00:00:03"
    assert {web.choose(number, mac)[0] for number in range(4)} == {f"{address}/29" for address in WHOLE}
    with pytest.raises(Conflict):
        web.choose(4, mac)


def test_what_is_not_served_is_named() -> None:
    file = text(ip="[]").replace("nodes:", "nodes:\n  lan0: {kind: linux-bridge, network: web}", 1)
    former = 'ip: "fd00:1::2/64", mac: "02:00:00:00:00:02"}'
    assert former in file
    file = file.replace(former, 'ip: "fd00:1::2/64"}, eth1: {network: web, ip: 10.1.0.9/24}')
    file += '  - {ends: ["web2:eth1", lan0]}\n  - {ends: [lan0, br-2]}\n'
    warnings = [str(one) for one in load_text(file).findings if one.severity == "warning"]
    assert any(
        "'Web_1:eth0' gets no address from DHCP, because the topology declares no address" in one
        for one in warnings
    ), warnings
    assert any(
        "'web2:eth1', because the endpoint is linked to Linux bridge 'lan0'" in one for one in warnings
    ), warnings


def test_a_name_is_one_that_dns_allows() -> None:
    assert [host_name(one) for one in ("web1", "Web_1.a", "x--", "9")] == ["web1", "web-1-a", "x", "9"]


def test_a_query_without_an_answer_fails_at_once() -> None:
    query = bytes.fromhex("abcd01000001000000000000") + b"\1a\0\0\1\0\1"
    assert server_failure(query) == bytes.fromhex("abcd81820001000000000000") + b"\1a\0\0\1\0\1"


def test_a_host_without_dnsmasq_says_so_before_an_apply(monkeypatch: pytest.MonkeyPatch) -> None:
    topology = load_text(text()).require()
    desired = compile_topology(allocated(topology), Facts(host="hv1"), load_apps())
    monkeypatch.setattr("vswitchctl.drivers.dnsmasq.instance.PROGRAM", "no-such-program")
    (warning,) = map(str, service_warnings("site", desired))
    assert warning.startswith(
        "networks/web: this host cannot serve DHCP and DNS, because dnsmasq is not installed"
    )
    assert "apt install dnsmasq-base" in warning


def test_the_search_list_begins_with_the_own_domain_in_both_ip_versions() -> None:
    topology = load_text(text(dhcp="{search: [Corp.example, web.internal]}")).require()
    (service,) = compile_topology(allocated(topology), Facts(host="hv1"), load_apps()).services.values()
    for option in ("option", "option6"):
        assert f"{option}:domain-search,web.internal,corp.example\n" in service.options
    assert not load_text(text(dhcp="{search: a.test, options: {119: b.test}}")).topology


def test_a_domain_that_hides_a_search_domain_of_the_host_gets_a_warning(tmp_path: Path) -> None:
    (tmp_path / "resolv.conf").write_text("domain old.example\n\nsearch lab.Corp.example.\n")
    searched = host_search_domains(tmp_path / "resolv.conf")
    for domain, count in (("corp.example", 1), ("vms.lab.corp.example", 0), ("old.example", 0)):
        topology = load_text(text(dhcp=f"{{domain: {domain}}}")).require()
        assert len(list(hidden_domain_warnings(topology, searched))) == count


def test_a_change_just_after_its_start_does_not_end_what_keeps_services_running(tmp_path: Path) -> None:
    keeper = start_keeper(tmp_path)
    keeper.send_signal(signal.SIGHUP)
    status = Path(f"/proc/{keeper.pid}/status")
    while keeper.poll() is None and not _caught(status.read_text()) & 1 << signal.SIGHUP - 1:
        time.sleep(0.01)
    assert keeper.poll() is None
    keeper.terminate()
    keeper.wait()


def _caught(status: str) -> int:
    """Signals that a process has handlers for, as bits: proc_pid_status(5)."""
    return int(status.partition("SigCgt:")[2].split()[0], 16)
