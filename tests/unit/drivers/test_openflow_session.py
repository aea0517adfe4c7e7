"""Sessions with a stopped ovs-vswitchd: its socket exists, and no connection is accepted."""

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.openflow.session import CONNECT_TIMEOUT, LocalTransports


@pytest.fixture
def stopped(tmp_path: Path) -> Iterator[Path]:
    """The run directory of a switch with a full backlog of connections, of which none is accepted."""
    path = tmp_path / "br0.mgmt"
    with ExitStack() as stack:
        listening = stack.enter_context(socket.socket(socket.AF_UNIX))
        listening.bind(str(path))
        listening.listen(0)
        while True:
            waiting = stack.enter_context(socket.socket(socket.AF_UNIX))
            waiting.setblocking(False)
            try:
                waiting.connect(str(path))
            except BlockingIOError:
                break
        yield tmp_path


def test_a_daemon_ends_beside_a_switch_that_takes_no_connection(stopped: Path) -> None:
    driver = OpenFlowDriver(stopped)
    driver.connect(["br0"])
    with pytest.raises(TimeoutError, match="the switch does not accept connections"):
        LocalTransports(lambda: stopped).connect("br0")
    closing = threading.Thread(target=driver.close, daemon=True)
    closing.start()
    closing.join(CONNECT_TIMEOUT * 5)
    assert not closing.is_alive()
