"""What part of a connection table each interface may fill."""

from __future__ import annotations

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.separate_acls import allow, lan
from vswitchctl.features.conntrack.zone_limits import UPDATE_INTERVAL, ZoneLimiter, calculate_zone_limits
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import PolicyChange, Stored
from vswitchctl.reconcile.diff import Delta
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.snapshot import Snapshot

USERSPACE, KERNEL = 3_000_000, 262_144
"""Connections that Open vSwitch's own table takes, and what Linux often allows."""

BUSY = 32_768
"""Connections of a busy server: 270 new ones a second, each of which TCP remembers for two minutes."""


def tenants_of(interfaces: int) -> dict[int, str]:
    """Tenant red with so many interfaces, and tenant blue with one."""
    return {**dict.fromkeys(range(1, interfaces + 1), "red"), 500: "blue"}


@pytest.mark.parametrize("table", [1000, KERNEL, USERSPACE])
def test_a_tenant_alone_has_the_whole_table(table: int) -> None:
    assert calculate_zone_limits(table, dict.fromkeys(range(1, 9), "red"), {}) == {}


def test_a_router_with_nat_may_have_all_of_its_tenants_part() -> None:
    tenants, used = {1: "red", 2: "red", 3: "blue"}, {1: 60_000, 2: 10}
    assert calculate_zone_limits(KERNEL, tenants, used)[1] == KERNEL // 8
    found = calculate_zone_limits(KERNEL, tenants, used, routers={1})
    assert KERNEL // 8 < 60_000 < found[1] <= KERNEL // 2 and found[1] + found[2] <= KERNEL // 2


@pytest.mark.parametrize(
    ("table", "interfaces", "each"),
    [
        (USERSPACE, 1, 375_000),
        (USERSPACE, 20, 75_000),
        (USERSPACE, 200, 7_500),
        (KERNEL, 1, 32_768),
        (KERNEL, 4, 32_768),
        (KERNEL, 8, 16_384),
        (KERNEL, 50, 2_621),
        (1000, 4, 125),
        (0, 4, None),
    ],
)
def test_idle_interfaces_have_equal_parts(table: int, interfaces: int, each: int | None) -> None:
    found = calculate_zone_limits(table, tenants_of(interfaces), {})
    assert {found.get(zone) for zone in range(1, interfaces + 1)} == {each}


@pytest.mark.parametrize("table", [1000, KERNEL, USERSPACE])
@pytest.mark.parametrize("interfaces", [1, 3, 8, 46, 200])
def test_half_of_the_table_is_left_in_whatever_order_a_tenant_fills_its_interfaces(
    table: int, interfaces: int
) -> None:
    tenants, chance = tenants_of(interfaces), random.Random(interfaces)
    used = dict.fromkeys(tenants, 0)
    for _ in range(100):
        found = calculate_zone_limits(table, tenants, used)
        assert found[500] == table // 8
        for zone in chance.sample(range(1, interfaces + 1), (interfaces + 3) // 4):
            used[zone] = chance.choice([max(used[zone], found[zone]), used[zone] // 2])
        assert sum(used.values()) <= table / 2


def test_a_busy_server_among_idle_interfaces_soon_has_what_it_needs() -> None:
    tenants, used = tenants_of(50), {1: 0}
    for _ in range(3):
        used[1] = calculate_zone_limits(KERNEL, tenants, used)[1]
    assert used[1] == BUSY


def test_the_others_of_its_tenant_keep_a_part_of_their_own() -> None:
    used = dict.fromkeys(range(1, 5), BUSY)
    assert min(calculate_zone_limits(KERNEL, tenants_of(50), used).values()) >= KERNEL // 4 // 50


def test_what_is_open_when_an_interface_is_added_stays() -> None:
    used = dict.fromkeys(range(1, 5), BUSY)
    found = calculate_zone_limits(KERNEL, tenants_of(5), used)
    assert [found[zone] for zone in used] == [BUSY] * 4
    assert found[5] == KERNEL // 4 // 5


def test_limits_are_read_again_for_other_interfaces_or_a_new_switch_and_not_for_a_changed_rule() -> None:
    """ovs-vswitchd lists the limit of every zone, and takes no flows meanwhile."""
    asked: list[str] = []

    def appctl(command: str, *_: str) -> str:
        asked.append(command)
        return str(USERSPACE) if command.endswith("maxconns") else ""

    def reads(pass_changes: PassChanges) -> bool:
        asked.clear()
        watcher.passed(Pass(), Pass(changes=1), pass_changes)
        assert 0 < watcher._look() <= UPDATE_INTERVAL
        return "dpctl/ct-get-limits" in asked

    bridges = {"br": SimpleNamespace(datapath_type="netdev", far=False)}
    last = SimpleNamespace(desired=SimpleNamespace(ovs=SimpleNamespace(bridges=bridges)))
    loop = SimpleNamespace(host="hv1", snapshot=lambda: Snapshot(last))
    stored = Stored(lan(), 1, {}, zones={"a:i": 1})
    watcher = ZoneLimiter(lambda: {"lan": stored}, loop, appctl)
    assert reads(PassChanges())
    change = PolicyChange("acls", "a", (Rule.model_validate(allow()),))
    stored = replace(stored, topology=change.applied(stored.topology))
    assert not reads(PassChanges())
    assert reads(PassChanges(flows=[("br", Delta({}, {}, {}))]))
    stored = replace(stored, zones={"a:i": 1, "b:i": 2})
    assert reads(PassChanges())


def test_a_full_zone_is_reported_once_with_two_datapaths(caplog: pytest.LogCaptureFixture) -> None:
    bridges = {kind: SimpleNamespace(datapath_type=kind, far=False) for kind in ("netdev", "system")}
    last = SimpleNamespace(desired=SimpleNamespace(ovs=SimpleNamespace(bridges=bridges)))
    loop = SimpleNamespace(host="hv1", snapshot=lambda: Snapshot(last))
    watcher = ZoneLimiter(lambda: {"lan": Stored(lan(), 1, {}, zones={"a:i": 1})}, loop, lambda *_: "")
    counts = [{1: SimpleNamespace(most=5, full=True)}, {}] * 2
    watcher._share = lambda *_: counts.pop(0)
    for _ in range(2):
        watcher._due = 0.0
        watcher._look()
    assert caplog.text.count("has reached its limit") == 1
