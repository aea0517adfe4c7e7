"""What ping(8) has printed, judged packet by packet."""

from __future__ import annotations

import re

from vswitchctl.time_scale import scaled

ON_THEIR_WAY = scaled(2.0)
"""Seconds that the last answers may take: those of a longer time are missing for good."""


def unanswered(said: str) -> set[int]:
    """Numbers of the packets that were lost, by what ping prints without -q.

    When it ends, the answers to the last ones may be on their way, so these do not count.
    """
    answered = {int(number) for number in re.findall(r"icmp_seq=(\d+) (?:ttl|hlim)=", said)}
    summary = re.search(r"^(\d+) packets transmitted.* time (\d+)ms$", said, re.M)
    assert answered and summary, said
    sent, seconds, last = int(summary[1]), int(summary[2]) / 1000, max(answered)
    if (sent - last) * seconds > ON_THEIR_WAY * sent:
        last = sent
    return set(range(1, last + 1)) - answered
