"""A daemon that replies with an error is running, but a failover does not wait for it."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from vswitchctl.cluster.daemons.liveness import is_daemon_running, is_daemon_working, is_host_alive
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
