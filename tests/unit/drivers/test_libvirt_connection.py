"""A restart of libvirtd causes no warning, but a libvirtd that hangs does."""

import logging

import libvirt
import pytest

from tests.support.waiting import until
from vswitchctl.drivers.libvirt import events
from vswitchctl.drivers.libvirt.connection import Connection


@pytest.mark.parametrize(
    ("reason", "level"),
    [
        (libvirt.VIR_CONNECT_CLOSE_REASON_EOF, logging.INFO),
        (libvirt.VIR_CONNECT_CLOSE_REASON_KEEPALIVE, logging.WARNING),
    ],
)
def test_the_level_of_a_lost_connection(reason: int, level: int, caplog: pytest.LogCaptureFixture) -> None:
    events.ensure_running()
    connection = Connection("test:///default", lambda: None)
    try:
        until(lambda: not connection.cache.silent, "libvirt has replied")
        caplog.clear()
        caplog.set_level(logging.INFO)
        connection._closed(None, reason, None)
        until(lambda: caplog.records, "the loss is logged")
    finally:
        connection.close(timeout=60)
    assert caplog.records[0].levelno == level
