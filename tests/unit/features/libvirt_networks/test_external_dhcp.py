"""A network can leave the addresses of its joined VMs to another DHCP server."""

from __future__ import annotations

import pytest

from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.addresses.reservations import JoinedAddresses
from vswitchctl.topology.load import load_text

SITE = """\
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, portgroups: {default: {acls: web}}}
  office:
    subnets: [10.2.0.0/24, "fd00:2::/64"]
    gateway: 10.2.0.1
    libvirt: true
    external_dhcp: true
    addresses: {dc: 10.2.0.5}
routers: {edge: {networks: [web, office], through_host: true, forwards: [{port: 80, to: "office/dc:80"}]}}
nodes: {br0: {kind: bridge}}
acls:
  web: [{direction: in, action: allow, from: {interface: office/dc}}]
"""
MAC = "52:54:00:00:00:01"


def test_a_joined_nic_gets_only_the_addresses_that_the_file_assigns_to_it() -> None:
    pool = JoinedAddresses(load_text(SITE).require(), "office")
    former = ["10.2.0.2/24", "fd00:2::2/64"]
    pool.hold("pc", former)
    assert not pool.keeps("pc", MAC, " ".join(former))
    assert pool.assign("pc", MAC, current=former) == ()
    assert pool.assign("dc", MAC, current=(), assigned=["10.2.0.5"]) == ("10.2.0.5/24",)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("{interface: office/dc}", "{interface: office/pc}", "VM 'office/pc' has no known address"),
        ("{interface: office/dc}", "{portgroup: office/default}", "have no known addresses"),
        ("office/dc:80", "office/pc:80", "VM 'office/pc' has no known address"),
        ("acls:\n", "groups: {some: {members: [office/pc]}}\nacls:\n", "has no known address"),
        ("external_dhcp: true", "external_dhcp: true\n    dhcp: true", "from the other server"),
    ],
)
def test_nothing_may_depend_on_an_address_that_the_file_lacks(old: str, new: str, message: str) -> None:
    (error,) = load_text(SITE.replace(old, new)).errors
    assert message in error.message


@pytest.mark.parametrize(("value", "status"), [("true", "broken"), ("false", "holds")])
def test_assertions_assume_that_such_a_vm_forges_addresses(value: str, status: str) -> None:
    text = SITE.replace("external_dhcp: true", f"external_dhcp: {value}")
    text = text.replace("{interface: office/dc}", "10.1.0.0/24")
    text += "expect: {never: [{from: {network: office}, to: {network: web}}]}\n"
    (outcome,) = decide_assertions(load_text(text).require()).values()
    assert outcome.status == status
