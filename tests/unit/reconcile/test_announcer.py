"""The timing, the cancellation and the rate limit of announcements."""

from collections.abc import Iterable, Iterator
from types import SimpleNamespace

import pytest

from vswitchctl.features.lan.gateway_announcements import DOUBT_DELAY, ActiveGateways
from vswitchctl.features.lan.uplink_timers import PROBATION_TIME
from vswitchctl.model.state.resources import AnsweredGateway, DesiredState, Owner
from vswitchctl.reconcile.announcer import (
    MAX_COPIES,
    Announcement,
    AnnouncementSource,
    Announcer,
    FrameBuilder,
    Frames,
)
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Snapshot

GATEWAY = AnsweredGateway(Owner("site", "routers/red"), "br0", 1, 2, 0x020000000001, ((4, 1),), frozenset())

FIRST_SECOND = [tenths / 10 for tenths in range(11)]


class Host:
    """Stands in for the loop and the clock, and records when each packet is sent."""

    def __init__(self, source: AnnouncementSource, *gateways: AnsweredGateway) -> None:
        self.now = 0.0
        self.gateways = frozenset(gateways)
        self.send_times: list[float] = []
        self.announcer = Announcer(self, source, clock=lambda: self.now)

    def snapshot(self) -> Snapshot:
        return Snapshot(Pass(desired=DesiredState(answered=self.gateways)))

    def at(self, bridge: str) -> SimpleNamespace:
        return SimpleNamespace(openflow=self)

    def send_frames(self, bridge: str, packets: Iterable[object]) -> None:
        self.send_times += [self.now for _ in packets]

    def run_until(self, end: float) -> None:
        while (wait := self.announcer.send_due()) is not None and self.now + wait <= end:
            self.now += wait
        self.now = end


class LargeNetwork(AnnouncementSource[int]):
    """Announces three subjects, each of which uses half of the rate limit."""

    name = "announcements in a large network"
    reads = ("last_pass.views",)
    is_rate_limited = True

    def __init__(self) -> None:
        self._new = iter([Announcement([1, 2, 3], intervals=(2.0,), is_wanted=lambda: True)])

    def find_new(self, last_pass: Pass) -> Iterator[Announcement[int]]:
        return self._new

    def frame_builder(self, last_pass: Pass) -> FrameBuilder[int]:
        return lambda subject: [Frames("br0", [subject], copies=MAX_COPIES // 2)]


def test_a_gateway_is_announced_three_times_even_if_the_announcer_wakes_early() -> None:
    host = Host(ActiveGateways(), GATEWAY)
    host.run_until(0.5)
    host.run_until(200)
    assert host.send_times == [0, 1, 3]
    assert host.announcer.send_due() is None


def test_macs_that_never_send_are_refreshed_every_two_seconds_and_addresses_every_minute() -> None:
    host = Host(ActiveGateways(), GATEWAY._replace(macs=(0x020000000002,)))
    host.run_until(130)
    addresses = [*FIRST_SECOND, 3, 63, 123]
    macs = [*FIRST_SECOND, *range(3, 130, 2)]
    assert host.send_times == pytest.approx(sorted([*addresses, *macs]))


def test_no_refresh_of_the_macs_falls_into_the_takeover_by_a_returning_host() -> None:
    host = Host(ActiveGateways(), GATEWAY._replace(addresses=(), macs=(2,), expects_takeover=True))
    host.run_until(PROBATION_TIME + 10)
    assert host.send_times == pytest.approx([*FIRST_SECOND, 3, 5, 7, PROBATION_TIME + 7, PROBATION_TIME + 9])


def test_a_host_without_heartbeats_announces_the_macs_of_nat_only_if_it_stays_active() -> None:
    in_doubt = GATEWAY._replace(addresses=(), macs=(0x020000000002,), is_in_doubt=True)
    staying = Host(ActiveGateways(), in_doubt)
    resigning = Host(ActiveGateways(), in_doubt)
    resigning.run_until(DOUBT_DELAY / 2)
    resigning.gateways = frozenset()
    for host in (staying, resigning):
        host.run_until(DOUBT_DELAY + 10)
    expected = [DOUBT_DELAY + seconds for seconds in (*FIRST_SECOND, 3, 5, 7, 9)]
    assert staying.send_times == pytest.approx(expected)
    assert resigning.send_times == []


def test_a_gateway_that_becomes_inactive_is_not_announced_until_it_is_active_again() -> None:
    host = Host(ActiveGateways(), GATEWAY)
    host.run_until(0.5)
    host.gateways = frozenset()
    host.run_until(2)
    host.gateways = frozenset({GATEWAY})
    host.run_until(200)
    assert host.send_times == [0, 2, 3, 5]


def test_the_rate_limit_divides_each_round_into_batches() -> None:
    host = Host(LargeNetwork())
    host.run_until(10)
    assert host.send_times == pytest.approx([0, 0, 0.1, 2.1, 2.1, 2.2])
