"""What counts as lost in the output of ping, by which other tests judge interruptions."""

import pytest

from tests.support.traffic.pings import unanswered


def said(*answered: int, sent: int = 1000) -> str:
    """As ping prints it with a packet each 10 ms."""
    lines = [f"64 bytes from 10.1.0.13: icmp_seq={one} ttl=64 time=0.21 ms" for one in answered]
    summary = f"{sent} packets transmitted, {len(answered)} received, 0% packet loss, time {sent * 10}ms"
    return "\n".join([*lines, "", "--- 10.1.0.13 ping statistics ---", summary])


@pytest.mark.parametrize(
    ("answered", "lost"),
    [
        (range(1, 1001), 0),
        (range(1, 991), 0),  # the answers to the last ones are on their way
        ([*range(1, 500), *range(503, 1001)], 3),
        (range(1, 501), 500),  # it never came back
    ],
)
def test_packets_without_an_answer_are_lost_but_for_the_last_ones(answered: range, lost: int) -> None:
    assert len(unanswered(said(*answered))) == lost
