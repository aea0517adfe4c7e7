"""When the table that keeps plugged TAPs out of Linux bridges is looked for, and created again."""

import pytest

from vswitchctl.model.state.resources import NetlinkState, ObservedNetlink, Owner, TapSpec
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.tap_guard import TapGuard


class Table:
    """Stands for the kernel's table. broken: the kernel has no nftables for bridges."""

    def __init__(self) -> None:
        self.there = False
        self.broken = False

    def guard(self) -> bool:
        if self.broken:
            raise OSError("refused")
        missing = not self.there
        self.there = True
        return missing


def after(*masters: str, stale: str = "") -> Pass:
    """A pass that ended with TAPs in these Linux bridges, '' for none."""
    owner = Owner("t", "links/a--b")
    taps = {f"vnet{number}": TapSpec(owner, master=master) for number, master in enumerate(masters)}
    return Pass(netlink=ObservedNetlink(NetlinkState(taps=taps), {}, {}, {}), stale=stale)


def test_it_is_restored_after_a_pass_and_at_the_end(caplog: pytest.LogCaptureFixture) -> None:
    table = Table()
    watcher = TapGuard(table.guard)
    watcher.passed(Pass(), after("", "lan0"), PassChanges())
    assert table.there, "at the daemon's start"
    watcher.passed(Pass(), after(""), PassChanges())
    assert len(caplog.messages) == 1, "nothing to tell of while it is there"
    table.there = False
    watcher.restore()
    assert table.there
    assert "table 'bridge vswitchctl' was deleted, and the daemon restored it" in caplog.messages[-1]


@pytest.mark.parametrize("done", [Pass(), after(), after("lan0"), after("", stale="no answer")])
def test_it_is_not_made_where_no_tap_is_known_to_be_plugged(done: Pass) -> None:
    table = Table()
    watcher = TapGuard(table.guard)
    watcher.passed(Pass(), done, PassChanges())
    watcher.restore()
    assert not table.there


def test_a_kernel_without_such_tables_ends_no_pass() -> None:
    table = Table()
    table.broken = True
    TapGuard(table.guard).passed(Pass(), after(""), PassChanges())
    assert not table.there


def test_the_table_is_restored_while_the_switch_is_unreachable() -> None:
    table = Table()
    watcher = TapGuard(table.guard)
    watcher.passed(Pass(), after(""), PassChanges())
    watcher.passed(Pass(), after("", stale="no answer"), PassChanges())
    table.there = False
    watcher.restore()
    assert table.there
