"""A plan leaves out a tracked connection only if it is certainly dead."""

import pytest

from tests.support.samples.changed_shop import SHOP, stored
from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.features.conntrack.dead_connections import without_dead
from vswitchctl.features.conntrack.open_connections import OpenConnection, Sockets
from vswitchctl.model.state.conntrack import FROM_PORT, Connection, Ends

WEB = "10.1.0.11"
DB = "10.1.0.12"


def from_web(address: str, port: int, source_port: int = 40000, **fields) -> OpenConnection:
    request = Ends(WEB, address, source_port, port)
    entry = Connection("tcp", request, Ends(address, WEB, port, source_port), 1, mark=FROM_PORT, **fields)
    sockets = Sockets("tcp", WEB, source_port, address, port)
    return OpenConnection(entry, sockets, "web1:eth0", "db1:eth0" if address == DB else "", end="web1:eth0")


def is_listed(connection: OpenConnection, text: str = SHOP, stopped: tuple[str, ...] = ()) -> bool:
    return bool(without_dead(Rewiring(stored(text), None), [connection], stopped))


@pytest.mark.parametrize(
    ("connection", "expected"),
    [
        pytest.param(from_web(DB, 5432), True, id="allowed"),
        pytest.param(from_web(DB, 22), False, id="blocked at the server"),
        pytest.param(from_web(DB, 40000, source_port=80), True, id="perhaps reversed"),
        pytest.param(from_web(DB, 2000, parent=Ends(WEB, DB, 40001, 21)), True, id="FTP data"),
        pytest.param(from_web(DB, 5432, state="CLOSING/ESTABLISHED"), False, id="unanswered FIN"),
        pytest.param(from_web(DB, 5432, state="FIN_WAIT_2/ESTABLISHED"), True, id="half-closed"),
        pytest.param(from_web("10.1.0.99", 22), False, id="removed peer"),
        pytest.param(from_web("10.1.0.1", 53), True, id="gateway"),
        pytest.param(from_web("198.51.100.7", 22), True, id="behind an uplink"),
    ],
)
def test_only_dead_connections_are_left_out(connection, expected):
    assert is_listed(connection) == expected


@pytest.mark.parametrize("keys", ["allowed: [{ip: 10.1.0.99}]", "port_security: false"])
def test_an_address_that_another_interface_may_use_is_not_vacant(keys):
    assert is_listed(from_web("10.1.0.99", 22), SHOP.replace("acls: postgres", keys))


def test_a_stopped_vm_has_no_connections():
    assert not is_listed(from_web(DB, 5432), stopped=("db1",))
