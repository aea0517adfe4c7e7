"""Which DNS records a file may have, and what dnsmasq is told about them."""

import pytest

from tests.support.compiled_parts import compile_services
from vswitchctl.features.dhcp.compile_dnsmasq import ServicePlace
from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.resources import ServiceSpec
from vswitchctl.topology.addresses.automatic import with_chosen_addresses
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text

SITE = """
name: site
tenants: [red, blue]
networks:
  web:
    {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, addresses: {fixed: 10.1.0.11},
     dhcp: {records: RECORDS}}
  db: {tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: {records: {sql.example.org: db1}}}
  apart: {tenant: red, subnets: 10.3.0.0/24, libvirt: true}
  blue: {tenant: blue, subnets: 10.4.0.0/24, gateway: 10.4.0.1}
routers: {edge: {tenant: red, networks: [web, db, blue], connects: [blue]}}
nodes:
  br0: {kind: bridge}
  db1:
    kind: namespace
    tenant: red
    bridge: br0
    interfaces:
      eth0: {network: db, ip: 10.2.0.11/24, acls: out}
      eth1: {network: apart, ip: 10.3.0.11/24}
  blue1: {kind: namespace, tenant: blue, bridge: br0, interfaces: {eth0: {network: blue, ip: 10.4.0.11/24}}}
acls: {out: [{direction: out, action: allow, to: {dns: [deb.example.org, "*.cdn.example.net"]}}]}
"""


def service(records: str, **joined: str) -> ServiceSpec:
    topology = load_text(SITE.replace("RECORDS", records)).require()
    nics = tuple(
        JoinedNic(
            "hv1", "site", "web", "", f"u-{name}", name, f"52:54:00:00:00:0{n}", "", f"{ip}/24", n, n, n
        )
        for n, (name, ip) in enumerate(joined.items(), 1)
    )
    topology = with_joined_nics(Stored(topology, 1, {}), nics).topology
    return compile_services(topology, (ServicePlace("web", "br0", "ns"),))["ns"]


@pytest.mark.parametrize(
    ("records", "words"),
    [
        ('{"a\\nserver=/#/": 10.1.0.5}', "not a DNS name"),
        ('{"a/b": 10.1.0.5}', "not a DNS name"),
        ('{"#": 10.1.0.5}', "not a DNS name"),
        ('{"a*.b": 10.1.0.5}', "whole first label"),
        ('{"*.org.": 10.1.0.5}', "top-level domain"),
        ("{10.1.0.5: api}", "write the name first"),
        ("{api: 10.1.0.5, API: 10.1.0.6}", "the name api has several records"),
        ("{api: 10.1.0.5, api.web.internal: 10.1.0.6}", "already has a record in network 'web'"),
        ("{sql.example.org: 10.1.0.5}", "already has a record in network 'web'"),
        ("{api: []}", "leads nowhere"),
        ("{api: }", "leads nowhere"),
        ("{api: 10.1.0.5/24}", "write 10.1.0.5"),
        ('{api: "fe80::1%eth0"}', "zone ID"),
        ('{api: "10.1.0.5\\naddress=/#/10.1.0.6"}', "not a valid reference"),
        ("{api: www.example.org}", "cannot lead to another DNS name"),
        ("{api: web1}", "such as 'web/web1'"),
        ("{api: blue1}", "same tenant and router"),
        ('{api: "db1:eth1"}', "same tenant and router"),
        ("{api: apart/vm1}", "same tenant and router"),
        ("{deb.example.org: 10.1.0.5}", "network 'db' resolves it with the record deb.example.org"),
        ('{"*.example.net": 10.1.0.5}', "allows the name *.cdn.example.net"),
        ('{"*.example.org": 10.1.0.5}', "allows the name deb.example.org"),
        ('{"*.cdn.example.net": 10.1.0.5}', "allows the name *.cdn.example.net"),
        ("{a.b.cdn.example.net: 10.1.0.5}", "with the record a.b.cdn.example.net"),
        ('{"*.eu.cdn.example.net": 10.1.0.5}', "with the record *.eu.cdn.example.net"),
    ],
)
def test_a_bad_record_is_refused(records: str, words: str) -> None:
    (error,) = load_text(SITE.replace("RECORDS", records)).errors
    assert words in str(error)


@pytest.mark.parametrize("name", ["cdn.example.net", "*.deb.example.org", "a.deb.example.org", "api"])
def test_a_record_may_have_a_name_that_no_rule_opens(name: str) -> None:
    """The rule covers the network's domain, whose names are never forwarded."""
    text = SITE.replace("[deb.example.org,", '[deb.example.org, "*.internal",')
    assert not load_text(text.replace("RECORDS", f'{{"{name}": 10.1.0.5}}')).errors


def test_a_record_needs_hosts_that_can_read_it() -> None:
    assert required_releases(load_text(SITE.replace("RECORDS", "{}")).require())["0.11.0"] == {
        "addresses",
        "records",
    }


def test_a_node_stands_only_for_the_addresses_that_the_network_may_know() -> None:
    assert "10.3.0.11" not in service("{all: db1}").names
    assert "10.2.0.11 all.web.internal all\n" in service("{all: db1}").names


def test_a_record_follows_its_vm_and_no_vm_takes_its_name() -> None:
    records = "{WWW.Example.org.: web/vm1, api: 10.1.0.5}"
    assert "www.example.org" not in service(records).names
    assert "server=/www.example.org/\n" in service(records).servers, "it must not resolve in the public DNS"
    names = service(records, vm1="10.1.0.20", api="10.1.0.21").names
    assert "10.1.0.20 www.example.org\n" in names
    assert [line for line in names.splitlines() if "api" in line] == ["10.1.0.5 api.web.internal api"]


def test_a_wildcard_for_an_assigned_address_needs_no_restart_when_its_vm_joins() -> None:
    absent = service('{"*.apps": web/fixed}').settings
    assert "address=/*.apps.web.internal/10.1.0.11\n" in absent
    assert service('{"*.apps": web/fixed}', fixed="10.1.0.11").settings == absent


@pytest.mark.parametrize(
    "key", ["records: {nas: ADDRESS}", "boot_server: ADDRESS", "resolvers: ADDRESS", "options: {6: ADDRESS}"]
)
def test_an_automatic_address_avoids_a_machine_that_the_service_names(key: str) -> None:
    def chosen(settings: str) -> str:
        text = SITE.replace("records: {sql.example.org: db1}", settings).replace("10.2.0.11/24", "auto")
        topology = with_chosen_addresses(load_text(text.replace("RECORDS", "{}")).require())
        return topology.endpoints()["db1:eth0"].ip[0].partition("/")[0]

    usual = chosen("")
    assert chosen(key.replace("ADDRESS", usual)) != usual


@pytest.mark.parametrize("mac", ["52:54:00:aa:00:01", "52-54-00-AA-00-01"])
def test_a_mac_address_in_place_of_the_name_of_a_vm_is_refused(mac: str) -> None:
    def remedies(entry: str) -> list[str]:
        document = load_text(SITE.replace("RECORDS", "{}").replace("fixed:", f'"{entry}":'))
        return [finding.remedy for finding in document.errors if "MAC address" in finding.message]

    (remedy,) = remedies(mac)
    assert '"NAME:52:54:00:aa:00:01"' in remedy
    assert remedies("web1:52:54:00:aa:00:01") == []
