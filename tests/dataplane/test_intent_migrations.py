"""Records of migrations on a real ovsdb-server: each host writes its own, and anybody reads them together."""

import json
from threading import Thread

from tests.support.database.clients import SECONDS, Open, connect, lans
from tests.support.database.intent_server import IntentServer
from tests.support.samples.migration_records import record
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.views.migrations import Departure, MigrationView, Outcome, Step

__all__ = ["connect"]

MOVE = Move("hv1", "l", "db", 1, "hv2", "br1")


def test_both_hosts_tell_of_a_hand_over_that_both_saw(connect: Open) -> None:
    source, target, other = (connect(host=host) for host in ("hv1", "hv2", "hv3"))
    source.write(lans("l"), {})
    source.report_guests([MOVE], [])
    name = source.handover(MOVE)
    assert name, "it is known at once to who wrote it"
    source.keep_migrations([], [Departure(1, name, 2, 900, 45)])
    found: list[MigrationView | None] = []

    def told(one: MigrationView) -> bool:
        return one.paused_ms is not None

    waiting = Thread(target=lambda: found.append(other.wait_migration("hv2", told, SECONDS)))
    waiting.start()
    target.keep_migrations([record("a", handover=name)], [])
    waiting.join()
    assert found[0] is not None
    assert [(one.step, one.at_ms, one.clock) for one in found[0].steps] == [
        (Step.STOOD_STILL, 498, "hv1"),
        (Step.HANDED_OVER, 500, "hv2"),
        (Step.SOURCE_CLEARED, 1400, "hv1"),
    ]
    assert target.kept_migrations() == ((record("a", handover=name),), ()), "it keeps its own part alone"


def test_a_host_writes_of_guests_that_came_to_it_and_only_what_is_new(
    connect: Open, server: IntentServer
) -> None:
    liar, reader = connect(host="hv3"), connect()
    liar.keep_migrations([record("a"), record("b")], [])
    before = server.versions("Migration")
    liar.keep_migrations([record("a"), record("b", Outcome.FAILED)], [])
    after = server.versions("Migration")
    assert len(before.items() & after.items()) == 1
    row = {"host": "hv4", "id": "c", "record": json.dumps({"began": "soon"})}
    server.transact({"op": "insert", "table": "Migration", "row": row})
    assert reader.wait_migration("hv3", lambda one: one.outcome is Outcome.FAILED, SECONDS)
    assert [(one.id, one.to_host) for one in reader.migrations()] == [("a", "hv3"), ("b", "hv3")]
