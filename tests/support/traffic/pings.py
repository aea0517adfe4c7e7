"""Send pings from a namespace, and read what ping(8) has printed."""

import re

from tests.support.commands import run
from tests.support.waiting import PATIENCE, until
from vswitchctl.runtime.time_scale import scaled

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


def until_addressed(*namespaces: str) -> None:
    """Wait for the end of duplicate address detection: IPv6 addresses are usable then (RFC 4862)."""
    shown = [("ip", "-n", name, "-6", "address", "show", "tentative") for name in namespaces]
    until(lambda: not any(run(*argv) for argv in shown), "duplicate address detection is over")


def ping(namespace: str, address: str, *options: str) -> str:
    """What ping says of one packet."""
    argv = ("ip", "netns", "exec", namespace, "ping", "-c", "1", "-W", f"{scaled(10):.0f}", *options, address)
    return run(*argv, check=False)


def pings(namespace: str, address: str, *options: str) -> bool:
    return " 0% packet loss" in ping(namespace, address, *options)


def until_pinged(namespace: str, address: str, what: str) -> None:
    """One packet a second until an answer comes: none that is lost, as the first may be, is waited for."""
    sending = ("-w", f"{PATIENCE:.0f}")
    until(lambda: re.search(r" [1-9]\d* received", ping(namespace, address, *sending)), what)
