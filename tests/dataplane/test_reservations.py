"""Automatic addresses return after every way back, in a real database whose hosts report their VMs."""

import contextlib
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.database import cluster_hosts
from tests.support.database.clients import SECONDS, Client, document_write
from tests.support.database.joined_nic_hosts import JoinedNicHost
from tests.support.waiting import until
from vswitchctl.changes.declared.addresses import renumbered_joined_nics
from vswitchctl.changes.requests import AddressRequest
from vswitchctl.diagnostics.inventory.address_use import address_views, subnet_views
from vswitchctl.features.libvirt_networks.plan import renumbered_interfaces
from vswitchctl.intent.joined_nics import reservations
from vswitchctl.intent.joined_nics.reserved_nics import reserve_host_addresses
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.topology.address_change import AddressChoice
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.vms.recovery.release import release_vm

WEB = "web: {tenant: red, subnets: 10.1.0.0/24, range: 10.1.0.101-10.1.0.104, libvirt: lan}"
NARROW = f"""
name: site
hosts: [hv1, hv2]
tenants: {{red: {{}}, blue: {{}}}}
networks:
  {WEB}
  other: {{tenant: red, subnets: 10.9.0.0/24}}
nodes:
  br1: {{kind: bridge, host: hv1}}
  br2: {{kind: bridge, host: hv2}}
"""
WIDE = NARROW.replace("0.104", "0.250")
"""A NIC that has joined the narrow range would get another address if it joined this one."""

VMS = (1, 2, 3, 4)
DESK = "  desk: {kind: namespace, tenant: red, bridge: br1, interfaces: {eth0: {network: web, ip: auto}}}\n"


class Site:
    """Each call uses a new client, which has therefore seen all earlier writes."""

    def __init__(self, remote):
        self.remote = remote

    def on(self, host="hv1"):
        return contextlib.closing(Client(self.remote, host=host, timeout=SECONDS))

    def read(self):
        with self.on() as client:
            return client.read()["site"]

    def apply(self, text):
        with self.on() as client:
            return client.write(load_text(text, "yaml").require(), {})

    def report(self, numbers=VMS, network="web", host="hv2"):
        """Report the VMs of a host, prune before and afterwards as a member may, and return the addresses."""
        nics = [
            JoiningNic("site", network, "", f"uuid-{n}", f"vm{n}", f"52:54:00:00:00:0{n}") for n in numbers
        ]
        with self.on(host) as client:
            client.register()
            client.prune_recoveries()
            client.report_joined_nics(nics)
        with self.on() as client:
            client.prune_recoveries()
            stored = client.read().get("site")
        return {nic.name: nic.ip for nic in stored.joined_nics} if stored else {}

    def change(self, text, network="web"):
        """Apply a file, check the plan's prediction, and return the addresses."""
        predicted = renumbered_joined_nics(self.read(), load_text(text, "yaml").require())
        self.apply(text)
        addresses = self.report(network=network)
        assert {nic.name: nic.ip for nic in predicted} == addresses
        return addresses


@pytest.fixture
def site():
    with cluster_hosts.hosts(1) as (server,):
        server.embedded.up_intent()
        site = Site(server.remote)
        site.apply(NARROW)
        yield site


@pytest.fixture
def first(site):
    addresses = site.report()
    site.apply(WIDE)
    return addresses


def without(addresses):
    blocked = ", ".join(address.removesuffix("/24") for address in addresses)
    return WIDE.replace("libvirt: lan", f"libvirt: lan, reserved: [{blocked}]")


BLOCKING = without(["10.1.0.101-10.1.0.110"])
EACH_MISTAKE = pytest.mark.parametrize(
    "mistake",
    [
        WIDE.replace("10.1.0.", "10.11.0."),
        WIDE.replace("0.0/24, range: 10.1.0.101", "0.128/25, range: 10.1.0.130"),
        BLOCKING,
    ],
    ids=["subnet", "smaller subnet", "reserved"],
)


@EACH_MISTAKE
def test_the_old_file_restores_renumbered_vms(site, first, mistake):
    second = site.change(mistake)
    assert set(second.values()).isdisjoint(first.values())
    assert site.change(mistake.replace("10.9.", "10.7.")) == second
    assert site.change(WIDE) == first
    assert site.change(WIDE.replace("10.9.", "10.8.")) == first, "the next change must not swap them again"


def test_each_old_file_restores_its_addresses_after_two_mistakes(site, first):
    second = site.change(BLOCKING)
    assert set(site.change(without([*first.values(), *second.values()])).values()).isdisjoint(second.values())
    assert site.change(BLOCKING) == second
    assert site.change(WIDE) == first
    assert site.read().reservations == ()


def assigning(**addresses):
    entries = ", ".join(f"{vm}: {address}" for vm, address in addresses.items())
    return WIDE.replace("libvirt: lan", f"libvirt: lan, addresses: {{{entries}}}")


@pytest.mark.parametrize(("taker", "holder"), [("vm1", "vm2"), ("vm2", "vm1")])
def test_an_assigned_address_renumbers_its_holder_until_it_is_taken_back(site, first, taker, holder):
    second = site.change(assigning(**{taker: first[holder]}))
    assert second[taker] == first[holder] != second[holder]
    assert site.change(assigning(**{taker: first[holder]}).replace("10.9.", "10.7.")) == second
    predicted = renumbered_joined_nics(site.read(), load_text(WIDE, "yaml").require())
    site.apply(WIDE)
    site.report()  # A host reports again after each change of its rows.
    assert site.report() == first == {nic.name: nic.ip for nic in predicted}


def test_a_single_assignment_reserves_only_the_automatic_address(site, first):
    def choose(*addresses):
        with site.on() as client:
            client.submit(AddressRequest("site", AddressChoice("web", "vm1", addresses)))
        return site.report()["vm1"]

    assert choose(first["vm1"]) == first["vm1"]
    assert choose() == first["vm1"]
    assert site.read().reservations == ()
    assert choose("10.1.0.5") == "10.1.0.5/24"
    assert choose("10.1.0.6") == "10.1.0.6/24"
    assert [one.addresses for one in site.read().reservations] == [(first["vm1"],)]
    assert choose() == first["vm1"]


def test_an_assigned_address_overrides_the_reservation_of_an_absent_nic(site, first):
    site.change(BLOCKING)
    site.report(numbers=())
    site.apply(assigning(vm5=first["vm1"]))
    assert site.report(numbers=(1,))["vm1"] != first["vm1"]
    assert site.report(numbers=(1, 5))["vm5"] == first["vm1"]


def test_a_released_reservation_renumbers_nothing(site, first):
    second = site.change(BLOCKING)
    with site.on() as client:
        (nic,) = release_vm(client, None, "52:54:00:00:00:01").nics
    assert (nic.topology, nic.network) == ("site", "web")
    assert site.change(WIDE) == {**first, "vm1": second["vm1"]}


@EACH_MISTAKE
def test_the_old_file_restores_a_declared_interface(site, mistake):
    def address(text):
        interface = site.apply(text + DESK).topology.interface("desk:eth0")
        site.report(())
        return interface.ip

    own = address(NARROW)
    assert address(mistake) == address(mistake.replace("10.9.", "10.7.")) != own
    assert address(WIDE) == address(WIDE.replace("10.9.", "10.8.")) == own


@pytest.mark.parametrize(
    "mistake",
    [WIDE.replace(WEB.replace("0.104", "0.250"), ""), WIDE.replace(", libvirt: lan", ""), None],
    ids=["network", "libvirt", "destroy"],
)
def test_vms_return_with_their_network(site, first, mistake):
    if mistake:
        site.apply(mistake)
    else:
        with site.on() as client:
            client.delete("site")
    assert site.report(()) == {}
    site.apply(WIDE)
    assert site.report() == first
    assert site.read().reservations == ()


def test_a_renamed_network_keeps_its_addresses(site, first):
    assert site.change(WIDE.replace("web:", "front:"), "front") == first
    assert site.change(WIDE) == first


@pytest.mark.parametrize("name", ["web", "front"])
def test_another_tenant_gets_no_reservation(site, first, name):
    with site.on() as client:
        client.delete("site")
    site.report(())
    site.apply(WIDE.replace("web: {tenant: red", f"{name}: {{tenant: blue"))
    assert list(address_views(site.read(), (), ())) == []
    assert set(site.report(network=name).values()).isdisjoint(first.values())


def test_a_replaced_host_keeps_the_addresses_of_its_vms(site, first):
    reserve_host_addresses(site.remote, "hv2")
    assert site.report((), host="hv1") == first, "VMs that still run on the removed host stay connected"
    assert site.report(()) == {}
    stored = site.read()
    listed = {f"{view.address}/24" for view in address_views(stored, (), ()) if view.kind == "reserved"}
    assert listed == set(first.values())
    assert next(subnet_views(stored, (), ())).free == 150 - len(VMS)
    assert site.report() == first
    site.report(())
    assert site.read().reservations == (), "a deleted VM keeps nothing"


def test_a_forgotten_host_keeps_the_addresses_of_its_vms(site, first):
    site.apply(WIDE.replace(", hv2]", "]").replace("  br2: {kind: bridge, host: hv2}\n", ""))
    with site.on() as client:
        client.forget_host("hv2")
    assert site.report(host="hv1") == first


def test_a_declared_interface_gets_its_address_back(site):
    def address(text):
        return site.apply(text).topology.interface("desk:eth0").ip

    own = address(NARROW + DESK)
    assert address((WIDE + DESK).replace("10.1.0.", "10.11.0.")) != own
    assert address(WIDE + DESK) == own
    assert address((WIDE + DESK).replace("web", "front")) == own
    with site.on() as client:
        client.delete("site")
    assert address(WIDE + DESK) == own


def test_a_reservation_yields_with_a_warning(site):
    site.report()
    reserve_host_addresses(site.remote, "hv2")
    site.report(())
    with site.on() as client:
        write = document_write(load_text(NARROW + DESK, "yaml").require(), {})
        (warning,) = write.prepare(client.basis("site")).warnings
    assert (warning.code, warning.entity) == ("reservation-yields", "interfaces/desk:eth0")


def test_a_joining_vm_takes_a_reserved_address_with_a_warning(site, caplog):
    reserved = site.report()
    reserve_host_addresses(site.remote, "hv2")
    site.report(())
    with site.on() as client:
        host = JoinedNicHost("hv1", client)
        host.report()
        client.report_joined_nics([JoiningNic("site", "web", "", "uuid-9", "vm9", "52:54:00:00:00:09")])
        (nic,) = until(lambda: client.read()["site"].joined_nics, "the VM has joined")
        host._record_join_events(client.read())
    assert nic.ip in reserved.values()
    assert f"address {nic.ip.removesuffix('/24')} was reserved for an absent NIC" in caplog.text


def test_reservations_are_bounded(site, first, monkeypatch):
    for subnet in range(20, 26):
        site.change(WIDE.replace("10.1.0.", f"10.{subnet}.0."))
    assert len(site.read().reservations) == reservations.MAX_PER_NIC * len(VMS)
    monkeypatch.setattr(reservations, "MAX_PER_TENANT", len(VMS))
    site.apply(WIDE)
    assert {one.addresses[0][:6] for one in site.read().reservations} == {"10.25."}


def test_the_plan_lists_renumbered_vms_as_interruptions(site, first):
    before = site.read()
    topology = load_text(WIDE.replace("10.1.0.", "10.11.0."), "yaml").require()
    proposed = replace(before, topology=topology, document=None)
    after = with_joined_nics(proposed, renumbered_joined_nics(before, topology))
    found = renumbered_interfaces(SimpleNamespace(before=before, after=after))
    assert {f"{one.addresses[0]}/24" for one in found} == set(first.values())
