"""What is read ahead at the start is read once, and what changes after that is noticed as ever."""

import queue
from collections.abc import Callable, Iterator

import pytest

from tests.support.switch.instances import Ovs
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.errors import Unreachable
from vswitchctl.reconcile.flow_replica import FlowReplica

SECONDS = 20


class Ahead:
    """A switch, and a replica of its flows; `events` has a bridge whenever that was marked."""

    def __init__(self, ovs: Ovs) -> None:
        self.ovs = ovs
        self.events: queue.Queue[str] = queue.Queue()
        self.driver = OpenFlowDriver(ovs.rundir, self._mark)
        self.replica = FlowReplica(self.driver)
        ovs.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "fail_mode=secure")

    def _mark(self, bridge: str) -> None:
        self.replica.changed(bridge)
        self.events.put(bridge)

    def add_flow(self, table: int) -> None:
        self.ovs.ofctl("add-flow", "br0", f"table={table},actions=drop")


@pytest.fixture
def ahead(make_ovs: Callable[..., Ovs]) -> Iterator[Ahead]:
    made = Ahead(make_ovs(dummy=True))
    try:
        yield made
    finally:
        made.driver.close()


def test_what_changes_after_it_was_read_is_noticed(ahead: Ahead) -> None:
    ahead.add_flow(3)
    ahead.replica.read_ahead(["br0"])
    assert ahead.events.get(timeout=SECONDS) == "br0"
    first = ahead.replica.flows("br0")
    assert len(first.foreign) == 1
    assert ahead.replica.flows("br0") is first  # the session's own event costs no second read
    ahead.add_flow(4)
    assert ahead.events.get(timeout=SECONDS) == "br0"
    assert len(ahead.replica.flows("br0").foreign) == 2


def test_what_changes_before_it_is_looked_at_is_noticed(ahead: Ahead) -> None:
    ahead.add_flow(3)
    ahead.replica.read_ahead(["br0"])
    ahead.driver.reach("br0")
    assert ahead.events.get(timeout=SECONDS) == "br0"
    ahead.add_flow(4)
    assert ahead.events.get(timeout=SECONDS) == "br0"
    assert len(ahead.replica.flows("br0").foreign) == 2


def test_a_switch_that_was_away_is_read_again(ahead: Ahead) -> None:
    ahead.ovs.kill("ovs-vswitchd")
    ahead.replica.read_ahead(["br0"])
    with pytest.raises(Unreachable):
        ahead.driver.reach("br0")  # asked later than what is read ahead, so that has failed by now
    ahead.ovs.start_vswitchd()
    ahead.add_flow(5)
    ahead.driver.reach("br0")
    assert len(ahead.replica.flows("br0").foreign) == 1
