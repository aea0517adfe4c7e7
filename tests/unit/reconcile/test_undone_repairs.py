"""Only a repair that is undone again and again counts as a fight with another program."""

from dataclasses import replace

import pytest

from vswitchctl.model.state.changes import Action, Change, Kind
from vswitchctl.model.state.resources import HostPortSpec, Owner
from vswitchctl.reconcile.undone_repairs import LASTING, MAX_REPEATS, UndoneRepairs, describe_difference

LINK = Owner("t", "links/br0--vm")
MTU = Change(Kind.VETH, Action.CHANGE, "eth0", LINK, None, None, "mtu 1400 -> 1500")
PORT = Change(Kind.PORT, Action.ADD, "vnet0", LINK, None, None, "declared, not there")


def after(passes: list[list[Change]], pause: float = 0.0) -> UndoneRepairs:
    repairs = UndoneRepairs()
    for number, changes in enumerate(passes):
        repairs.expire(number * pause)
        repairs.note(changes, [], number * pause)
    return repairs


@pytest.mark.parametrize("change", [MTU, PORT])
def test_the_same_repair_in_a_row_is_contested(change: Change) -> None:
    assert not after([[change]] * (MAX_REPEATS - 1)).contested()
    message = after([[change], []] * MAX_REPEATS).contested()[LINK]
    assert change.reason in message and "another program keeps undoing it" in message


@pytest.mark.parametrize(
    "passes",
    [
        pytest.param([[PORT], [replace(PORT, action=Action.REMOVE)]], id="a VM restarts"),
        pytest.param([[replace(MTU, action=Action.ADD), PORT]], id="a container restarts"),
        pytest.param([[MTU], [replace(MTU, reason="mtu 1500 -> 1400")]], id="the file is edited"),
        pytest.param([[replace(MTU, observed="a")], [replace(MTU, observed="b")]], id="the damage differs"),
    ],
)
def test_ordinary_changes_are_no_fight(passes: list[list[Change]]) -> None:
    assert not after(passes * 2 * MAX_REPEATS).contested()


def test_repairs_that_last_are_no_fight() -> None:
    assert not after([[MTU]] * 2 * MAX_REPEATS, pause=LASTING + 1).contested()


def test_a_fight_ends_only_when_a_repair_has_lasted() -> None:
    repairs = after([[MTU]] * MAX_REPEATS)
    repairs.note([], [MTU], now=1)
    assert not repairs.expire(1000) and not repairs.deadlines(), "the next repair is still held back"
    repairs.note([MTU], [], now=1000)
    assert repairs.deadlines() == [1000 + LASTING]
    assert repairs.expire(1000 + LASTING) == {LINK} and not repairs.contested()


def test_an_address_that_returns_to_a_shared_nic_has_a_remedy() -> None:
    port = HostPortSpec(LINK, "eth0-host")
    change = Change(Kind.HOST_PORT, Action.CHANGE, "eth0", LINK, port, None, "moved False -> True")
    assert "Make it configure 'eth0-host' instead" in describe_difference(change)
