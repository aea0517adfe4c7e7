"""Rows that cost less are what ovs' own rows are."""

import copy
from collections.abc import Callable, Iterable
from random import Random
from typing import Any
from uuid import UUID

import pytest
from ovs.db import idl

from tests.support.call_counts import calls
from vswitchctl.drivers.ovsdb.replica_schema import idl_schema
from vswitchctl.drivers.ovsidl.rows import MAX_EAGER_SET_SIZE, QuickParser, QuickRow, read_columns

OWN = QuickRow.__mro__[1]
"""ovs' own row, whatever this process uses."""

PORT, LOCAL, UPLINK = (str(UUID(int=number)) for number in (1, 2, 3))

FIRST: dict[str, Any] = {
    "Port": {
        PORT: {
            "initial": {
                "name": "bond0",
                "interfaces": ["set", [["uuid", UPLINK], ["uuid", LOCAL]]],
                "trunks": ["set", [7, 5]],
                "tag": 3,
                "vlan_mode": "of a later version",
                "bond_mode": "active-backup",
                "external_ids": ["map", [["b", "2"], ["a", "1"]]],
                "nonsense": "a column of a later version",
            }
        }
    },
    "Interface": {
        LOCAL: {
            "initial": {"name": "eth0", "ofport": 4, "error": "", "cfm_mpid": "no number", "mtu_request": 5}
        },
        UPLINK: {"insert": {"name": "eth1", "lacp_current": True, "type": "geneve"}},
    },
}
SHORTER = ["map", [["b", "2"]]]
THEN: dict[str, Any] = {
    "Port": {
        PORT: {
            "modify": {"tag": ["set", []], "trunks": ["set", [5, 9]], "external_ids": ["map", [["b", "2"]]]}
        }
    },
    "Interface": {LOCAL: {"modify": {"ofport": 6, "name": "eth2", "type": 5}}, UPLINK: {"delete": None}},
}


LIMITED: dict[str, dict[str, Any]] = {
    "Port": {
        "vlan_mode": {"key": {"type": "string", "enum": ["set", ["access", "trunk"]]}, "min": 0},
        "bond_mode": {"key": {"type": "string", "enum": ["set", ["active-backup"]]}, "min": 0},
    },
    "Interface": {
        "mtu_request": {"key": {"type": "integer", "minInteger": 68, "maxInteger": 9000}, "min": 0}
    },
}
"""Columns with limits, which the driver's own schema leaves out."""


class Quick(QuickParser, idl.Idl):  # type: ignore[misc]
    """ovs' Idl with the quick parser alone: nothing connects."""


def replica(kind: type, *updates: dict[str, Any]) -> Any:
    whole = copy.deepcopy(idl_schema())
    for table, columns in LIMITED.items():
        whole["tables"][table]["columns"].update({name: {"type": one} for name, one in columns.items()})
    schema = idl.SchemaHelper(None, whole)
    schema.register_all()
    made = kind("unix:/nowhere", schema)
    for update in updates:
        made._Idl__parse_update(copy.deepcopy(update), idl.OVSDB_UPDATE3)
    return made


def contents(where: Any) -> dict[str, Any]:
    return {
        f"{name} {row.uuid} {column}": plain(getattr(row, column))
        for name, table in where.tables.items()
        for row in table.rows.values()
        for column in table.columns
    }


@pytest.fixture
def quick_rows(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    monkeypatch.setattr(idl, "Row", OWN)
    return lambda: monkeypatch.setattr(idl, "Row", QuickRow)


def plain(value: Any) -> Any:
    """References as UUIDs: the rows of two replicas are never the same."""
    if isinstance(value, list):
        return [getattr(one, "uuid", one) for one in value]
    return value


@pytest.mark.parametrize("updates", [(FIRST,), (FIRST, THEN)])
def test_every_column_reads_as_ovs_reads_it(
    updates: tuple[dict[str, Any], ...], quick_rows: Callable[[], None]
) -> None:
    own = contents(replica(idl.Idl, *updates))
    quick_rows()
    quick = replica(Quick, *updates)
    assert contents(quick) == own
    assert quick.tables["Port"].rows[UUID(PORT)].trunks == ([5, 7] if len(updates) == 1 else [7, 9])


@pytest.mark.parametrize("updates", [(FIRST,), (FIRST, THEN)])
def test_ovs_is_given_what_it_would_have_kept(
    updates: tuple[dict[str, Any], ...], quick_rows: Callable[[], None]
) -> None:
    """It compares these with what the server sends, and verifies them in transactions."""
    own = replica(idl.Idl, *updates)
    quick_rows()
    quick = replica(Quick, *updates)
    compared = 0
    for name, table in own.tables.items():
        for uuid, row in table.rows.items():
            for column in dict.keys(row._data):  # those that came
                kept = quick.tables[name].rows[uuid]._data[column]
                assert kept.to_json() == row._data[column].to_json(), column
                compared += 1
    assert compared > 5


@pytest.mark.parametrize("kind", [idl.OVSDB_UPDATE, idl.OVSDB_UPDATE3])
def test_a_row_that_was_never_read_changes_as_a_whole(kind: str, quick_rows: Callable[[], None]) -> None:
    """What came first is kept, whatever is read first."""
    quick_rows()
    quick = replica(Quick, FIRST)
    was, now = {"name": "bond0", "tag": 3}, {"name": "bond0", "tag": 4}
    change = {"old": was, "new": now} if kind == idl.OVSDB_UPDATE else {"modify": {"tag": 4}}
    quick._Idl__parse_update({"Port": {PORT: change}}, kind)
    row = quick.tables["Port"].rows[UUID(PORT)]
    assert (row.name, row.tag, row.trunks) == ("bond0", [4], [5, 7])


def test_columns_that_are_read_together_are_as_each_alone(quick_rows: Callable[[], None]) -> None:
    quick_rows()
    quick = replica(Quick, FIRST)
    row, names = quick.tables["Port"].rows[UUID(PORT)], ("name", "trunks", "tag", "external_ids", "lacp")
    transaction = idl.Transaction(quick)
    for tag in ([3], [12]):
        row.tag = tag
        assert read_columns(row, names) == {name: getattr(row, name) for name in names}
        assert row.tag == tag
    transaction.abort()
    found = read_columns(row, names)
    assert found == {name: getattr(row, name) for name in names}
    found["external_ids"].clear()
    assert row.external_ids, "the row keeps its own"


def test_a_transaction_reads_what_it_wrote(quick_rows: Callable[[], None]) -> None:
    quick_rows()
    quick = replica(Quick, FIRST)
    row = quick.tables["Port"].rows[UUID(PORT)]
    transaction = idl.Transaction(quick)
    row.tag = 12
    row.delvalue("interfaces", quick.tables["Interface"].rows[UUID(LOCAL)])
    assert row.tag == [12]
    assert [one.name for one in row.interfaces] == ["eth1"]
    transaction.abort()
    assert row.tag == [3]


def test_an_unknown_column_is_no_attribute(quick_rows: Callable[[], None]) -> None:
    quick_rows()
    with pytest.raises(AttributeError):
        _ = replica(Quick, FIRST).tables["Port"].rows[UUID(PORT)].nonsense


def test_a_new_row_is_a_change_also_where_it_has_nothing_but_defaults(quick_rows: Callable[[], None]) -> None:
    """ovsdb-server leaves out all of its columns."""
    empty = {"Open_vSwitch": {PORT: {"insert": {}}}}
    own = replica(idl.Idl, empty).change_seqno
    quick_rows()
    assert replica(Quick, empty).change_seqno == own == 1


@pytest.mark.parametrize(
    ("column", "value"),
    [
        ("interfaces", ["set", [["uuid", 5]]]),
        ("interfaces", {"uuid": UPLINK}),
        ("trunks", ["set", [[]]]),
        ("trunks", ["set", [[]] * (MAX_EAGER_SET_SIZE + 1)]),
        ("tag", float("inf")),
        ("tag", "x" * 10_000),
        ("x" * 10_000, 1),
    ],
)
def test_a_value_that_no_server_sends_is_named_once_and_left_out(
    column: str, value: Any, quick_rows: Callable[[], None], caplog: pytest.LogCaptureFixture
) -> None:
    """Those of a remote machine are read by the reconcile loop, which a defect would end."""
    quick_rows()
    rows = {str(UUID(int=number)): {"initial": {"name": "eth0", column: value}} for number in range(3)}
    for row in replica(Quick, {"Port": rows}).tables["Port"].rows.values():
        assert (row.name, row.interfaces, row.trunks, row.tag) == ("eth0", [], [], [])
    (record,) = caplog.records
    assert len(record.getMessage()) < 400


def test_what_is_no_row_ends_the_connection(quick_rows: Callable[[], None]) -> None:
    quick_rows()
    with pytest.raises(TypeError, match="an invalid row for table Port: 5"):
        replica(Quick, {"Port": {PORT: {"initial": 5}}})


@pytest.mark.parametrize("modified", [False, True])
def test_a_large_set_is_read_when_it_is_asked_for(modified: bool, quick_rows: Callable[[], None]) -> None:
    quick_rows()
    tags = list(range(MAX_EAGER_SET_SIZE + 1))
    quick = replica(Quick, {"Port": {PORT: {"initial": {"name": "eth0", "trunks": ["set", tags]}}}})
    row = quick.tables["Port"].rows[UUID(PORT)]
    assert row.name == "eth0"
    assert isinstance(dict.get(row._data, "trunks"), bytes)
    if modified:
        quick._Idl__parse_update({"Port": {PORT: {"modify": {"trunks": 0}}}}, idl.OVSDB_UPDATE3)
    assert row.trunks == tags[modified:]


def _change_interfaces(kind: str, numbers: Iterable[int]) -> dict[str, Any]:
    references = [["uuid", str(UUID(int=number))] for number in numbers]
    return {"Port": {PORT: {kind: {"interfaces": ["set", references]}}}}


def test_a_set_of_references_changes_as_in_ovs(quick_rows: Callable[[], None]) -> None:
    random = Random(1)
    updates = [_change_interfaces("initial", range(1, 20))]
    updates += [_change_interfaces("modify", random.sample(range(2, 40), 5)) for _ in range(30)]
    own = replica(idl.Idl, *updates).tables["Port"].rows[UUID(PORT)]._data["interfaces"]
    quick_rows()
    quick = replica(Quick, *updates).tables["Port"].rows[UUID(PORT)]._data["interfaces"]
    assert quick == own
    assert quick.to_json() == own.to_json()


def test_one_more_reference_does_not_convert_the_other_references(quick_rows: Callable[[], None]) -> None:
    def count_calls(size: int) -> int:
        quick = replica(
            Quick, _change_interfaces("initial", range(2, size)), _change_interfaces("modify", [1])
        )
        return calls(lambda: quick._Idl__parse_update(_change_interfaces("modify", [9]), idl.OVSDB_UPDATE3))

    quick_rows()
    assert count_calls(2000) < 1.3 * count_calls(20)


def _change_marks(kind: str, pairs: Iterable[tuple[int, int]]) -> dict[str, Any]:
    marks = [[str(key), str(value)] for key, value in pairs]
    return {"Port": {PORT: {kind: {"external_ids": ["map", marks]}}}}


def test_a_map_changes_as_in_ovs_also_after_an_invalid_diff(quick_rows: Callable[[], None]) -> None:
    random = Random(1)
    updates = [_change_marks("initial", [(0, 0)]), {"Port": {PORT: {"modify": {"external_ids": 5}}}}]
    for _ in range(30):
        keys = random.sample(range(8), 3)
        updates.append(_change_marks("modify", [(key, random.randrange(2)) for key in keys]))
    histories = [updates[:count] for count in range(1, len(updates))]
    own = [contents(replica(idl.Idl, *history)) for history in histories]
    quick_rows()
    assert [contents(replica(Quick, *history)) for history in histories] == own


def test_one_more_key_does_not_convert_the_rest_of_a_map(quick_rows: Callable[[], None]) -> None:
    def count_calls(size: int) -> int:
        quick = replica(Quick, _change_marks("initial", enumerate(range(size))), _change_marks("modify", []))
        return calls(lambda: quick._Idl__parse_update(_change_marks("modify", [(9, 0)]), idl.OVSDB_UPDATE3))

    quick_rows()
    assert count_calls(2000) < 1.3 * count_calls(20)
