"""Waits on an OpenFlow session end, however short their timeout."""

import threading
from collections.abc import Callable

import pytest

from vswitchctl.drivers.openflow.channel import Channel
from vswitchctl.errors import Unreachable
from vswitchctl.runtime.time_scale import scaled


def pause(channel: Channel, seconds: float) -> None:
    channel.reserve(1)
    channel.rest(seconds)


def await_reply(channel: Channel, seconds: float) -> None:
    with pytest.raises(Unreachable):
        list(channel.replies(channel.reserve(1).start, seconds))


@pytest.mark.parametrize("wait", [pause, await_reply])
def test_a_timeout_that_is_over_before_the_wait_begins_ends_it(
    wait: Callable[[Channel, float], None],
) -> None:
    channel, done = Channel("br0", lambda _: True, lambda _: None), threading.Event()

    def wait_often() -> None:
        for _ in range(50_000):
            wait(channel, 1e-9)
        done.set()

    threading.Thread(target=wait_often, daemon=True).start()
    assert done.wait(scaled(60))


def test_a_lost_session_ends_a_pause() -> None:
    channel = Channel("br0", lambda _: True, lambda _: None)
    threading.Timer(0.01, channel.lost).start()
    with pytest.raises(Unreachable):
        channel.rest(scaled(60))
