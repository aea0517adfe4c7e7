"""A daemon that replies with an error is running, but a failover does not wait for it."""

import socket
from types import SimpleNamespace

import pytest

from vswitchctl.cluster.daemons.liveness import (
    is_daemon_running,
    is_daemon_working,
    is_host_alive,
    may_take_over,
)
from vswitchctl.errors import ApplyError, InternalError, NotFound, RetryableError, Unreachable


@pytest.mark.parametrize(
    ("error", "is_running", "is_working"),
    [
        (None, True, True),
        (ApplyError("netlink failed"), True, False),
        (Unreachable("timed out"), False, False),
    ],
)
def test_the_reply_decides_the_state(error: Exception | None, is_running: bool, is_working: bool) -> None:
    def ask(*_: object) -> None:
        if error is not None:
            raise error

    peers = SimpleNamespace(ask=ask)
    assert is_daemon_running(peers, "hv2", timeout=1) is is_running
    assert is_daemon_working(peers, "hv2") is is_working


@pytest.mark.parametrize(
    ("error", "is_alive"),
    [(RetryableError, True), (InternalError, True), (Unreachable, False), (NotFound, False)],
)
def test_a_host_that_replies_with_an_error_keeps_its_vms(error: type[Exception], is_alive: bool) -> None:
    def ask(*_: object) -> None:
        raise error("the request failed")

    assert is_host_alive(SimpleNamespace(ask=ask), "hv2") is is_alive


def test_a_silent_daemon_counts_as_stopped_only_if_its_host_can_be_reached() -> None:
    def ask(*_: object) -> None:
        raise Unreachable("timed out")

    with socket.socket() as daemon:
        daemon.bind(("127.0.0.1", 0))
        address = daemon.getsockname()
        hosts = {"hv2": SimpleNamespace(address=f"127.0.0.1:{address[1]}")}
        peers = SimpleNamespace(ask=ask, registered=lambda: hosts)
        assert not may_take_over(peers, "hv2"), "the port is closed"
        daemon.listen(0)
        assert not may_take_over(peers, "hv2"), "the daemon hangs"
        # Linux drops further SYNs while the queue of the listener is full, like a cut cable.
        with socket.create_connection(address):
            assert may_take_over(peers, "hv2")
