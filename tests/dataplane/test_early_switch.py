"""The daemon's connections to Open vSwitch, while there is no reconcile loop yet."""

import queue
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from tests.support.switch.instances import Ovs
from tests.support.waiting import until
from vswitchctl.daemon.switch import Switch
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

SECONDS = scaled(20)


def test_own_flows_are_read_and_later_changes_noticed(make_ovs: Callable[..., Ovs], tmp_path: Path) -> None:
    ovs = make_ovs(dummy=True)
    for name in ("own", "foreign"):
        ovs.vsctl("add-br", name, "--", "set", "bridge", name, "fail_mode=secure")
    ovs.vsctl("set", "bridge", "own", "external_ids:vswitchctl=net/nodes/own")
    ovs.ofctl("add-flow", "own", "table=3,actions=drop")
    settings = Settings(run_dir=tmp_path, state_dir=tmp_path, ovs_remote=ovs.db)
    with closing(Switch(settings)) as switch:
        until(lambda: switch.openflow.connected("own"), "the OpenFlow session is open")
        assert len(switch.replica.flows("own").foreign) == 1
        ovs.ofctl("add-flow", "own", "table=4,actions=drop")
        until(switch.replica.dirty, "the new flow is noticed")

        changes = queue.Queue[str | None]()
        switch.hand_over(changes.put)
        assert len(switch.replica.flows("own").foreign) == 2
        ovs.ofctl("add-flow", "own", "table=5,actions=drop")
        assert changes.get(timeout=SECONDS) == "own"
        assert len(switch.replica.flows("own").foreign) == 3
        ovs.vsctl("add-br", "other")
        assert changes.get(timeout=SECONDS) is None
        assert not switch.openflow.connected("foreign")


def test_a_clean_up_reads_no_flows(make_ovs: Callable[..., Ovs], tmp_path: Path) -> None:
    ovs = make_ovs(dummy=True)
    ovs.vsctl("add-br", "own", "--", "set", "bridge", "own", "external_ids:vswitchctl=net/nodes/own")
    settings = Settings(run_dir=tmp_path, state_dir=tmp_path, ovs_remote=ovs.db)
    with closing(Switch(settings, served=False)) as switch:
        until(lambda: switch.ovs.connected, "the database is connected")
        changes = queue.Queue[str | None]()
        switch.hand_over(changes.put)
        ovs.vsctl("add-br", "other")
        assert changes.get(timeout=SECONDS) is None
        assert not switch.openflow.connected("own")
