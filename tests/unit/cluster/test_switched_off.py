"""A host counts as switched off only if a connection to its address has failed."""

import socket

import pytest

from vswitchctl.cluster.daemons.planned_absence import is_switched_off


def test_a_host_is_off_until_it_accepts_connections():
    with socket.socket() as daemon:
        daemon.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{daemon.getsockname()[1]}"
        assert is_switched_off(address)
        daemon.listen()
        assert not is_switched_off(address)


@pytest.mark.parametrize("address", ["127.0.0.1:", "127.0.0.1:port", "127.0.0.1:65536"])
def test_an_invalid_address_does_not_show_that_a_host_is_off(address):
    assert not is_switched_off(address)
