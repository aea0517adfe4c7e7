"""Changes that await their confirmation: what a write sees of them when it runs again on a newer replica."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from uuid import uuid4

import pytest

from tests.support.database.clients import policy_write
from tests.support.simulation.compiled import allocated
from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.row_decoding import to_stored
from vswitchctl.intent.rows import Part, set_rule_numbers, to_part
from vswitchctl.intent.tables import CONFIRMATION, MEMBER
from vswitchctl.intent.write_command import DocumentWrite, WriteCommand
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.topology import Topology


def trial(*bridges: str) -> Topology:
    return Topology.model_validate({"name": "trial", "nodes": {name: {"kind": "bridge"} for name in bridges}})


class Replica:
    """The replica with generation 2 of a topology."""

    def __init__(self, topology: Topology) -> None:
        stored = allocated(topology)
        self.rows: dict[str, Any] = {}
        self.tables = {CONFIRMATION: SimpleNamespace(rows=self.rows), MEMBER: SimpleNamespace(rows={})}
        self._part = to_part(topology, {}, stored.tags, "hv1", None, stored.zones, stored.meters, stored.vnis)
        self._part.columns |= {"generation": 2, "revision": 2}
        for below in self._part.walk():
            below.row = uuid4()

    def await_confirmation(self) -> None:
        self.rows["one"] = SimpleNamespace(topology="trial", generation=2, back=1, until=0, host="hv1")

    def part(self, name: str) -> Part:
        return self._part

    def stored(self, name: str) -> Any:
        return to_stored(self._part)

    def past(self, name: str) -> None:
        return None

    def is_complete(self, _part: object) -> bool:
        return False

    def others(self, name: str) -> list[Part]:
        return []

    def hosts(self) -> list[Any]:
        return []


TRANSACTION = SimpleNamespace(add_op=lambda operation: None)


def test_a_roll_back_that_a_confirmation_overtakes_changes_nothing() -> None:
    """The database has refused its first run, for the confirmation was stored before."""
    replica: Any = Replica(trial("br-a", "br-b"))
    replica.await_confirmation()
    command = WriteCommand(
        replica, "hv1", DocumentWrite(trial("br-a"), {}), 2, rolled_back_to=1, unconfirmed=True
    )
    command.run_idl(TRANSACTION)
    replica.rows.clear()
    with pytest.raises(NotFound, match="has no change that is waiting for confirmation"):
        command.run_idl(TRANSACTION)


def test_a_write_that_a_change_with_confirmation_overtakes_is_refused() -> None:
    replica: Any = Replica(trial("br-a"))
    whole = WriteCommand(replica, "hv1", DocumentWrite(trial("br-a", "br-b"), {}), None)
    one = WriteCommand(replica, "hv1", policy_write("trial", PolicyChange("acls", "web", ())))
    for command in (whole, one):
        command.run_idl(TRANSACTION)
    replica.await_confirmation()
    for command in (whole, one):
        with pytest.raises(Conflict, match="is not confirmed yet, and will be rolled back"):
            command.run_idl(TRANSACTION)


def test_what_another_client_wrote_first_is_not_taken_for_its_own() -> None:
    """Rows that another release wrote may lack columns, so they must not count as written here."""
    replica: Any = Replica(trial("br-a"))
    rules = (Rule.model_validate({"direction": "in", "action": "allow"}),)
    change = PolicyChange("acls", "web", rules)
    command = WriteCommand(replica, "hv1", policy_write("trial", change))
    command.run_idl(TRANSACTION)
    assert command.row == replica.part("trial").row
    overtaken: Any = Replica(trial("br-a").model_copy(update={"acls": {"web": rules}}))
    replica._part = overtaken.part("trial")
    set_rule_numbers(replica._part.parts["acls"]["web", 0], (1,))
    command.run_idl(TRANSACTION)
    assert command.row is None
