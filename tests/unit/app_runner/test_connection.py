"""The buffers of a bridge's connection keep its bytes, its end and its errors."""

import gevent
import pytest
from gevent import socket
from hypothesis import given, settings
from hypothesis import strategies as st

from vswitchctl.app_runner.connection import BUFFER_BYTES, BridgeConnection

MESSAGES = st.builds(bytes.__mul__, st.binary(min_size=1, max_size=9), st.sampled_from([1, 10, BUFFER_BYTES]))


@settings(max_examples=30, derandomize=True, deadline=None)
@given(messages=st.lists(MESSAGES, max_size=8), size=st.integers(100, 2 * BUFFER_BYTES))
def test_all_bytes_arrive_in_order_and_before_the_end(messages: list[bytes], size: int) -> None:
    first, second = socket.socketpair()
    with first, second:
        sender = BridgeConnection(first)
        receiver = BridgeConnection(second)
        reading = gevent.spawn(list, iter(lambda: receiver.recv(size), b""))
        for message in messages:
            sender.sendall(message)
        sender.shutdown(socket.SHUT_WR)
        parts = reading.get()
    assert b"".join(parts) == b"".join(messages)
    assert all(len(part) <= size for part in parts)


def test_a_bridge_that_does_not_read_stops_the_sender() -> None:
    first, second = socket.socketpair()
    with first, second:
        sender = BridgeConnection(first)
        sender.settimeout(0.01)
        with pytest.raises(TimeoutError):
            for _ in range(10_000):
                sender.sendall(bytes(1000))
