"""The lists show everything that the file of an adopted network declares, also while it has no effect."""

from dataclasses import replace

import pytest

from tests.support.samples.adoption import DEFAULT, adopt_network, completed
from vswitchctl.diagnostics.inventory.address_use import address_views
from vswitchctl.diagnostics.inventory.endpoints import interface_views, portgroup_views
from vswitchctl.features.nat.views import nat_views
from vswitchctl.features.routing.views import route_views, router_views
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.common import Status
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.resolved.listed import as_listed
from vswitchctl.topology.resolved.nat import nat_entries

PLAIN = adopt_network().text
FORWARDING = PLAIN.replace("  edge:\n", "  edge:\n    forwards: {port: 8080, to: 'default/web:80'}\n")
NIC = JoinedNic(
    "", "default", "default", "", "uuid", "web", "52:54:00:00:00:01", "", "192.168.122.10/24", 1, 1, 1
)


def adopted(text, forward="nat"):
    return with_joined_nics(completed(text, replace(DEFAULT, forward=forward)), (NIC,))


def in_sync(owners):
    return Status.IN_SYNC, ""


@pytest.mark.parametrize("text", [PLAIN, FORWARDING])
def test_the_router_and_the_acl_are_listed_with_the_gateway_of_the_guests(text):
    listed = as_listed(adopted(text))
    assert [(view.name, view.gateways) for view in router_views(listed, in_sync)] == [
        ("edge", ("192.168.122.1",))
    ]
    assert "192.168.122.0/24" in [view.to for view in route_views(listed)]
    assert [view.acls for view in interface_views(listed, in_sync)] == [("vms",)]
    assert [view.policy.acls for view in portgroup_views(listed)] == [("vms",)]
    uses = address_views(listed, route_views(listed), nat_views(listed))
    assert [(use.address, use.kind) for use in uses if use.network == "default"] == [
        ("192.168.122.1", "gateway"),
        ("192.168.122.10", "vm"),
    ]


@pytest.mark.parametrize(
    ("text", "forward", "kinds"),
    [
        (PLAIN, "nat", ["source"]),
        (FORWARDING, "nat", ["source", "forward"]),
        (PLAIN, "route", []),
        (FORWARDING, "route", ["forward"]),
        (PLAIN, "", ["source"]),
    ],
)
def test_nat_is_listed_on_the_hosts_address_if_the_router_or_libvirt_does_it(text, forward, kinds):
    views = list(nat_views(as_listed(adopted(text, forward))))
    assert [(view.kind, view.through_host) for view in views] == [(kind, True) for kind in kinds]


def test_a_forward_of_an_adopted_network_listens_on_the_host():
    assert [entry.is_on_host for entry in nat_entries(adopted(FORWARDING).topology)] == [True]
