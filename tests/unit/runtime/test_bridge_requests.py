"""Many bridges are asked at the same time, and answer in the order of the question."""

import threading

import pytest

from vswitchctl.errors import Unreachable
from vswitchctl.runtime.bridge_requests import ask_bridges

BRIDGES = [f"br{number}" for number in range(20, 0, -1)]


def test_no_request_waits_for_the_reply_to_another() -> None:
    all_asked = threading.Barrier(len(BRIDGES), timeout=30)

    def ask(bridge: str) -> str:
        all_asked.wait()
        return bridge.upper()

    assert list(ask_bridges(ask, BRIDGES).items()) == [(name, name.upper()) for name in BRIDGES]


def test_the_error_is_that_of_the_first_bridge_that_fails() -> None:
    def ask(bridge: str) -> None:
        if bridge in ("br7", "br3"):
            raise Unreachable(bridge)

    with pytest.raises(Unreachable, match="br7"):
        ask_bridges(ask, BRIDGES)
