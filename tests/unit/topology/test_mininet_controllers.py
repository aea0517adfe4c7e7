"""The option --controller of the import takes the values of mn for a remote controller."""

import pytest

from vswitchctl.topology.formats.mininet_import.remote_controllers import remote_address


@pytest.mark.parametrize(
    ("option", "address"),
    [
        ("remote", "tcp:127.0.0.1:6653"),
        ("remote,ip=localhost", "tcp:127.0.0.1:6653"),
        ("remote,port=6633,ip=127.0.0.2", "tcp:127.0.0.2:6633"),
        ("remote,ip=127.0.0.1:6633", "tcp:127.0.0.1:6633"),
        ("remote,127.0.0.1,6633", "tcp:127.0.0.1:6633"),
    ],
)
def test_a_remote_controller_becomes_an_address(option, address):
    assert remote_address(option) == address


@pytest.mark.parametrize("option", ["remote,", "remote,ip=", "remote,port=1,port=2", "remote,host=a"])
def test_an_empty_repeated_or_unknown_value_is_refused(option):
    with pytest.raises(ValueError, match="cannot use"):
        remote_address(option)
