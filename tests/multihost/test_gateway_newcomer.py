"""A host that gets its first uplink to a LAN listens before it runs a gateway."""

import re
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.support.lab.nat_site import SERVER, THREE_HOSTS, NatSite
from tests.support.waiting import until
from vswitchctl.features.lan.uplink_timers import LISTEN_TIME, PROBATION_TIME
from vswitchctl.runtime.time_scale import scaled

INTERVAL = 0.05

MAX_HANDOVER_LOSS = scaled(0.7)
"""The former host notices the heartbeats of its successor within this many seconds."""


def without(host: str) -> str:
    others = ", ".join(sorted({"hv1", "hv2", "hv3"} - {host}))
    text = THREE_HOSTS.replace("hosts: [hv1, hv2, hv3]", f"hosts: [{others}]")
    return "\n".join(line for line in text.splitlines() if f"br-{host}" not in line)


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatSite]:
    with NatSite(tmp_path_factory.mktemp("newcomer"), THREE_HOSTS, ("hv3", "hv2", "hv1")).running() as lab:
        lab.connect_router()
        yield lab


def test_hosts_that_start_together_agree_at_once(lab: NatSite) -> None:
    lab.wait_for_active("hv3")
    assert len(lab.changes("hv3")) == 1


@pytest.mark.parametrize(
    ("host", "incumbent"), [("hv2", "hv3"), ("hv3", "hv2")], ids=["standby", "preferred"]
)
def test_an_added_host_costs_the_others_packets_only_in_its_handover(
    lab: NatSite, host: str, incumbent: str
) -> None:
    lab.apply(without(host))
    lab.wait_for_active(incumbent)
    ping = "ip", "netns", "exec", "guest", "ping", "-q", "-W2"
    until(lambda: lab.succeeds("hv1", *ping, "-c1", SERVER), "NAT works")
    known = len(lab.changes(host))
    # The first pings end before a preferred host takes over, and the others outlast that handover.
    count = round(0.75 * PROBATION_TIME / INTERVAL)
    long_count = round(2 * PROBATION_TIME / INTERVAL) if host == "hv3" else count
    with (
        lab.old_download(),
        lab.process("hv1", *ping, f"-i{INTERVAL}", f"-c{count}", SERVER) as pings,
        lab.process("hv1", *ping, f"-i{INTERVAL}", f"-c{long_count}", SERVER) as long_pings,
    ):
        began = time.monotonic()
        lab.apply(THREE_HOSTS)
        lab.wait_for_active("hv3")
        assert host != "hv3" or time.monotonic() - began > PROBATION_TIME
        assert host != "hv3" or long_pings.poll() is None
        assert f"{count} packets transmitted, {count} received" in pings.communicate()[0]
        (received,) = re.findall(r"(\d+) received", long_pings.communicate()[0])
        print(f"{received} of {long_count} pings were answered")
        assert (long_count - int(received)) * INTERVAL <= MAX_HANDOVER_LOSS
    expected = ["gateway.taken"] if host == "hv3" else []
    assert [event["kind"] for event in lab.changes(host)[known:]] == expected


def test_an_added_host_that_stays_alone_takes_over(lab: NatSite) -> None:
    lab.apply(without("hv2"))
    with ExitStack() as stack:
        for number in (1, 3):
            stack.enter_context(lab.dropping(f"iifname uplink{number}-0", table=f"port{number}"))
        lab.apply(THREE_HOSTS)
        until(lambda: lab.is_active("hv2"), "the host takes the gateway", LISTEN_TIME + scaled(4))
        ping = "ip", "netns", "exec", "neighbour", "ping", "-c1", "-W1", SERVER
        until(lambda: lab.succeeds("hv2", *ping), "its guest reaches the outside")
