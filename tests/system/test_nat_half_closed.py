"""NAT remembers a TCP connection that one side has closed for equally long on both datapaths."""

import re
import socket

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import FAR, RED2, translated
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until_no_problems

pytestmark = pytest.mark.both_datapaths

__all__ = ["translated"]


def test_a_half_closed_connection_lasts_a_quarter_of_an_hour(translated: Stack) -> None:
    def other_timeouts() -> list[str]:
        entries = appctl(translated, "dpctl/dump-conntrack", "-s")
        match = re.search(r"dport=7000.*timeout=(\d+)", entries)
        return [] if match and 600 < int(match[1]) <= 900 else [entries]

    with (
        socket_in("far", socket.AF_INET, socket.SOCK_STREAM) as listening,
        socket_in(RED2, socket.AF_INET, socket.SOCK_STREAM) as client,
    ):
        listening.bind((FAR, 7000))
        listening.listen()
        client.connect((FAR, 7000))
        client.shutdown(socket.SHUT_WR)
        until_no_problems(other_timeouts, "conntrack has the long timeout")
