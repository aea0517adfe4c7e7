"""`apply --confirm`: a change is rolled back by the daemon unless it is confirmed in time."""

import json
import time
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.waiting import until
from vswitchctl.changes.rollback_deadlines import DEADLINES_FILE
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

stack = fresh_stack

SOON = str(int(scaled(8)))
"""Seconds after which a change is rolled back: a slow machine has done by then what is to happen before."""
LATER = str(int(scaled(600)))


def write(directory: Path, *bridges: str) -> str:
    file = directory / f"{'-'.join(bridges)}.yaml"
    file.write_text(
        yaml.safe_dump({"name": "trial", "nodes": {name: {"kind": "bridge"} for name in bridges}})
    )
    return str(file)


def kinds(stack: Stack) -> list[tuple[str, str]]:
    return [(view["kind"], view["summary"]) for view in stack.json("history", "trial")]


def test_a_change_stays_once_it_is_confirmed(stack: Stack, tmp_path: Path) -> None:
    one, two = write(tmp_path, "br-a"), write(tmp_path, "br-a", "br-b")
    stack.cli("apply", one, "--yes")
    stack.cli("apply", two, "--yes", "--confirm", LATER)
    assert "rolled back at" in stack.cli("history", "trial")
    assert "vswitchctl confirm trial" in stack.cli("show", "topology", "trial")
    refused = stack.call("apply", one, "--yes")
    assert refused.returncode == 1 and "vswitchctl confirm trial" in refused.stderr
    assert stack.json("confirm", "trial")["generation"] == 2
    stack.cli("apply", write(tmp_path, "br-a", "br-c"), "--yes", "--confirm", SOON)
    with stack.http() as http:
        http.post("/topologies/trial:confirm").raise_for_status()
    time.sleep(int(SOON) + 1)  # past the time at which it would have been rolled back
    assert stack.get("/topologies/trial")["view"]["generation"] == 3
    assert stack.call("confirm", "trial").returncode == 1
    events = stack.cli("events", "--kind", "confirmation")
    assert "confirmation.awaited" in events and "confirmation.given" in events


def test_an_unconfirmed_change_is_rolled_back_after_a_restart(stack: Stack, tmp_path: Path) -> None:
    """To the last generation that was confirmed, though two changes were tried since."""
    stack.cli("apply", write(tmp_path, "br-a"), "--yes")
    stack.cli("apply", write(tmp_path, "br-a", "br-b"), "--yes", "--confirm", LATER)
    stack.cli("apply", write(tmp_path, "br-a", "br-c"), "--yes", "--confirm", SOON)
    stack.kill_daemon()
    time.sleep(int(SOON) + 1)  # the time is up while no daemon runs
    assert "br-c" in stack.vsctl("list-br").split()
    stack.cli("up")
    until(lambda: stack.vsctl("list-br").split() == ["br-a"], "the change is rolled back")
    kind, summary = kinds(stack)[-1]
    assert (kind, summary) == ("rollback", "not confirmed in time: to generation 1: node br-c removed")
    until(lambda: "confirmation.expired" in stack.cli("events", "--kind", "confirmation"), "an event says so")


def test_an_unconfirmed_first_apply_is_destroyed(stack: Stack, tmp_path: Path) -> None:
    stack.cli("apply", write(tmp_path, "br-a"), "--yes", "--confirm", SOON)
    assert stack.vsctl("list-br").split() == ["br-a"]
    until(lambda: not stack.vsctl("list-br"), "the topology is removed")
    assert kinds(stack)[-1] == ("destroy", "not confirmed in time: 0 networks, 1 node, 0 links")


@pytest.mark.parametrize("hours", [1, -1])
@pytest.mark.parametrize("is_own", [True, False])
def test_a_wrong_date_does_not_move_the_rollback(
    stack: Stack, tmp_path: Path, hours: int, is_own: bool
) -> None:
    """Moving the stored deadline while no daemon runs has the effect of stepping the clock the other way."""

    def transact(*operations: dict[str, Any]) -> Any:
        request = json.dumps(["vswitchctl", *operations])
        return json.loads(run("ovsdb-client", "transact", f"unix:{stack.run_dir}/intent.sock", request))

    begun = time.monotonic()
    stack.cli("apply", write(tmp_path, "br-a"), "--yes", "--confirm", SOON)
    stack.cli("down")
    Embedded(Settings(run_dir=stack.run_dir, state_dir=stack.state_dir)).up_intent()
    timers = {"table": "Cluster_Record", "where": [["kind", "==", "rollback-timer"]]}
    (timer,) = transact({"op": "select", **timers})[0]["rows"]
    record = json.loads(timer["record"])
    record["until"] += hours * 3600_000
    row = {"until": record["until"]} if is_own else {"until": record["until"], "host": "dead"}
    transact(
        {"op": "update", **timers, "row": {"record": json.dumps(record)}},
        {"op": "update", "table": "Confirmation", "where": [], "row": row},
    )
    if not is_own:  # A step of the clock would not make this host forget that it has seen the change.
        file = stack.run_dir / DEADLINES_FILE
        ((boot, topology, _, due),) = json.loads(file.read_text())
        file.write_text(json.dumps([[boot, topology, record["until"] / 1000, due]]))
    stack.cli("up")
    until(lambda: not stack.get("/topologies"), "the change is rolled back")
    assert time.monotonic() - begun >= int(SOON)
    assert not transact({"op": "select", **timers})[0]["rows"]
