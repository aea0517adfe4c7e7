"""Addresses at which servers of the intent database listen: taken, missing, or still to come."""

import socket

import pytest

from vswitchctl.drivers.processes.filter_process import listen_at
from vswitchctl.errors import Conflict, UserError
from vswitchctl.model.document.ovsdb_addresses import member_address


def test_a_server_may_start_before_its_host_has_the_address() -> None:
    missing = member_address("ssl:192.0.2.99")
    with pytest.raises(UserError, match="Cannot assign requested address"):
        listen_at(missing)
    listen_at(missing, may_come=True).close()


def test_a_port_that_another_program_has_is_refused_in_any_case() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        place = member_address(f"ssl:127.0.0.1:{taken.getsockname()[1]}")
        for may_come in (False, True):
            with pytest.raises(Conflict, match="Address already in use"):
                listen_at(place, may_come=may_come)
