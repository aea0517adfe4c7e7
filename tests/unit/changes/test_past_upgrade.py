"""The history knows the undeclared machines, and that release 0.12.0 did not route to them."""

import pytest

from tests.support.samples.histories import history_of
from vswitchctl.changes.past.periods import UPGRADE
from vswitchctl.changes.past.service import HistoryService
from vswitchctl.model.views.history import TrafficPeriod, TrafficQuery

SITE = """\
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers: {edge: {networks: [web, office]}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
"""
WITH_LAN = SITE + "  rack: {kind: uplink, bridge: br0, interface: eth1, network: office}\n"
EDITED = WITH_LAN + "description: edited\n"


def periods(history: HistoryService, source: str = "web1") -> tuple[TrafficPeriod, ...]:
    return history.traffic("shop", TrafficQuery(source, "10.2.0.50", "tcp", 445)).periods


@pytest.mark.parametrize("upgraded", [1, 2, 3])
def test_the_traffic_begins_with_the_upgrade(upgraded: int) -> None:
    before, after = periods(history_of(WITH_LAN, EDITED, WITH_LAN, upgraded=upgraded))
    assert (before.verdict, before.begins.generation, before.last_generation) == ("blocked", 1, upgraded)
    assert (after.verdict, after.begins.generation, after.last_generation) == ("allowed", upgraded, 3)
    assert (after.begins.summary, after.begins.time, after.begins.changes) == (UPGRADE, None, ())


def test_other_traffic_has_no_turn_at_the_upgrade() -> None:
    (period,) = periods(history_of(SITE, SITE + "description: edited\n", upgraded=1))
    assert period.begins.time is not None


@pytest.mark.parametrize(("upgraded", "is_gained"), [(1, True), (2, False)])
def test_an_impact_is_that_of_its_own_release(upgraded: int, is_gained: bool) -> None:
    traffic = history_of(SITE, WITH_LAN, upgraded=upgraded).impact("shop", 2).declared.traffic
    assert any(line.source.startswith("web1") for line in traffic) == is_gained


def test_an_address_that_a_guest_may_have_chosen_is_undecided() -> None:
    guest = "  free: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office}}}\n"
    assert [period.verdict for period in periods(history_of(SITE, SITE + guest))] == ["blocked", "undecided"]
