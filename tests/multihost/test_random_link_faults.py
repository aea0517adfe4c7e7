"""Random faults of links, tunnels and uplinks on three hosts, also without the database."""

import json
import random
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import NamedTuple

import pytest

from tests.support.lab.detour_site import CALM_TIME, VLANS, DetourSite, Traffic
from tests.support.lab.nat_site import unplugged
from tests.support.soak.options import chosen_seeds
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until, until_no_problems
from vswitchctl import frames
from vswitchctl.features.lan.echoes import MAX_LAG
from vswitchctl.pipeline.tables import L2_LEARNED
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.bridge_links import link_ports

pytestmark = [pytest.mark.alone, pytest.mark.both_datapaths, pytest.mark.timeout(3600)]

FAST = scaled(3.0)
"""Traffic resumes within this time if the carrier, BFD or a heartbeat sees the fault."""

SLOW = scaled(25.0)
"""Otherwise, it waits for the VLAN probes of the periodic status check."""

DIRECTIONS = {"sends": ("iifname",), "receives": ("oifname",), "both ways": ("iifname", "oifname")}


class Fault(NamedTuple):
    """`words` must be in the problem that `status` names, and `link` are the arguments of `link up`."""

    name: str
    inject: Callable[[], AbstractContextManager[None]]
    words: tuple[str, ...]
    link: tuple[str, str]
    limit: float = FAST
    earlier_flaps: int = 0


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DetourSite]:
    with DetourSite(tmp_path_factory.mktemp("random"), host_count=3).running() as lab:
        lab.connect_router()
        yield lab


@contextmanager
def without_queue(lab: DetourSite, devices: list[str]) -> Iterator[None]:
    """Make devices of hv1 drop all frames that they send."""
    for device in devices:
        lab.run("hv1", "tc", "qdisc", "replace", "dev", device, "root", "pfifo", "limit", "0")
    try:
        yield
    finally:
        for device in devices:
            lab.run("hv1", "tc", "qdisc", "del", "dev", device, "root")


def choose_uplink(chance: random.Random) -> tuple[str, str, tuple[str, str]]:
    number = chance.randint(1, 3)
    return f"hv{number}", f"uplink{number}-0", (f"br-{number}", f"rack-br-{number}")


def carrier_faults(lab: DetourSite, chance: random.Random) -> Iterator[Fault]:
    for flaps in (0, 2):
        host, port, link = choose_uplink(chance)
        words = (f"host {host} has no carrier",)
        yield Fault(f"{host} loses its carrier", partial(unplugged, lab, port), words, link, FAST, flaps)


def silent_port_faults(lab: DetourSite, chance: random.Random) -> Iterator[Fault]:
    for direction, keys in DIRECTIONS.items():
        host, port, link = choose_uplink(chance)
        inject = partial(lab.dropping, *(f"{key} {port}" for key in keys))
        words = (f"host {host} has a carrier but gets no reply", "takes a detour")
        yield Fault(f"the uplink of {host} drops frames ({direction})", inject, words, link)


def vlan_faults(lab: DetourSite, chance: random.Random) -> Iterator[Fault]:
    for network, vlan in VLANS.items():
        host, port, link = choose_uplink(chance)
        direction = chance.choice(sorted(DIRECTIONS))
        inject = partial(lab.dropping, *(f"{key} {port} vlan id {vlan}" for key in DIRECTIONS[direction]))
        words = (f"VLAN {vlan}", f"between host {host} and the other hosts", "takes a detour")
        limit = FAST if network == "outside" else SLOW
        yield Fault(f"{host} lacks the VLAN of {network} ({direction})", inject, words, link, limit)


def tunnel_faults(lab: DetourSite, chance: random.Random) -> Iterator[Fault]:
    for direction_count, flaps in ((1, 0), (2, 0), (chance.randint(1, 2), 2)):
        a, b = chance.sample((1, 2, 3), 2)
        matches = [f"iifname link{a} oifname link{b}", f"iifname link{b} oifname link{a}"][:direction_count]
        yield Fault(
            f"the tunnel from hv{a} to hv{b} loses {direction_count} of 2 directions",
            partial(lab.dropping, *matches),
            words=("tunnel", f"hv{a}", f"hv{b}", "takes a detour"),
            link=(f"br-{a}", f"br-{b}"),
            earlier_flaps=flaps,
        )


def link_faults(lab: DetourSite, chance: random.Random) -> Iterator[Fault]:
    """A veth link cannot lose its carrier for long, because the daemon sets its devices up again."""
    ends = [port.name for port in link_ports("site", "br-1", "leaf")]
    for direction_count, flaps in ((1, 0), (2, 0), (chance.randint(1, 2), 2)):
        yield Fault(
            f"the veth link loses {direction_count} of 2 directions",
            partial(without_queue, lab, chance.sample(ends, direction_count)),
            words=("link br-1--leaf", "takes other links"),
            link=("br-1", "leaf"),
            earlier_flaps=flaps,
        )


def wait_until_all_is_well(lab: DetourSite, traffic: Traffic, link: tuple[str, str] | None = None) -> None:
    def problems() -> list[str]:
        if link is not None:  # A part that has failed repeatedly would stay out of use for a while.
            lab.on("hv1", "vswitchctl", "link", "up", *link)
        return lab.problems()

    until_no_problems(problems, "status is clear")
    # A host that returns takes its gateway back later, and that handover is not the subject here.
    lab.wait_for_active(lab.order[0])
    traffic.measure_outage(time.monotonic(), SLOW)
    assert not lab.failed_links()
    assert not lab.api("hv1", "/events:latest?kind=mac.duplicate")
    assert set(traffic.count_broadcasts().values()) == {1}


def check_detour(lab: DetourSite, traffic: Traffic, fault: Fault, chance: random.Random) -> None:
    for _ in range(fault.earlier_flaps):
        with fault.inject():
            traffic.measure_outage(time.monotonic(), fault.limit)
        time.sleep(scaled(chance.uniform(0.5, 3)))
    with fault.inject():
        outage = traffic.measure_outage(time.monotonic(), fault.limit)
        print(f"{fault.name}, after {fault.earlier_flaps} flaps: {outage / scaled(1):.1f} s", flush=True)
        copies = traffic.count_broadcasts()
        assert {pair: number for pair, number in copies.items() if number != 1} == {}
        lab.wait_for_problem(*fault.words)
        for client, server in chance.sample(lab.pairs(), 4):
            lab.run("hv1", "vswitchctl", "trace", client.name, server.name if server.host else server.address)
        traffic.measure_outage(time.monotonic(), fault.limit)


@pytest.mark.soak_on_kernel
def test_traffic_gets_around_every_fault(lab: DetourSite, pytestconfig: pytest.Config, datapath: str) -> None:
    """User Mode Linux is slow, so the kernel datapath gets one fault of each kind for each seed."""
    for seed in chosen_seeds(pytestconfig):
        run_faults(lab, seed, is_short=datapath == "system")


def run_faults(lab: DetourSite, seed: int, is_short: bool) -> None:
    chance = random.Random(seed)
    faults: list[Fault] = []
    for list_faults in (carrier_faults, silent_port_faults, vlan_faults, tunnel_faults, link_faults):
        of_kind = list(list_faults(lab, chance))
        faults += [chance.choice(of_kind)] if is_short else of_kind
    chance.shuffle(faults)
    with lab.traffic() as traffic:
        wait_until_all_is_well(lab, traffic)
        for fault in faults:
            try:
                check_detour(lab, traffic, fault, chance)
                wait_until_all_is_well(lab, traffic, fault.link)
            except AssertionError as error:
                error.add_note(f"The seed is {seed}, and the fault is: {fault.name}")
                raise


def wait_for_words(lab: DetourSite, host: str, words: str) -> None:
    def differences() -> list[str]:
        status = " ".join(lab.output(host, "vswitchctl", "status").split())
        return [] if words in status else [status]

    until_no_problems(differences, f"status says '{words}'", SLOW)


@pytest.mark.soak_on_kernel
def test_a_host_without_the_database_returns_to_its_uplink_only_as_the_last_path(lab: DetourSite) -> None:
    link = "br-2", "rack-br-2"
    with lab.traffic() as traffic:

        def lost_on_the_lan() -> list[str]:
            assert max(traffic.count_broadcasts().values()) == 1
            return [pair for pair in traffic.lost() if "inner-2" not in pair]

        wait_until_all_is_well(lab, traffic, link)
        for _ in range(3):
            until(lambda: not lab.failed_links(), "the uplink is in use")
            with unplugged(lab, "uplink2-0"):
                until(lambda: lab.failed_links() == {link}, "the uplink is avoided")
        with unplugged(lab, "mgmt2"):
            for state in ("is in use because no other path was left", "has not recorded its recovery"):
                with unplugged(lab, "link2"):
                    began = time.monotonic()
                    until_no_problems(lost_on_the_lan, "the uplink carries the traffic", 3 * FAST)
                    print(f"the last path works after {time.monotonic() - began:.1f} s")
                    wait_for_words(lab, "hv2", state)
                    assert not lost_on_the_lan()
                # The other hosts still send through the tunnels, so the host must return to its detour.
                until_no_problems(lost_on_the_lan, "the tunnels return without a loop")
                wait_for_words(lab, "hv2", "works again, but stays out of use until the intent database")
                traffic.measure_outage(time.monotonic(), FAST)
                assert set(traffic.count_broadcasts().values()) == {1}
        deadline = time.monotonic() + SLOW
        while lab.failed_links() and time.monotonic() < deadline:
            outage = traffic.measure_outage(time.monotonic(), CALM_TIME + FAST)
            print(f"the last loss was after {outage:.1f} s")
        wait_until_all_is_well(lab, traffic, link)


@pytest.mark.soak_on_kernel
def test_a_frame_that_returns_during_a_change_of_the_paths_is_no_second_device(lab: DetourSite) -> None:
    """The printer sends the echo, because a real one depends on a race between the hosts."""
    link = "br-3", "rack-br-3"
    (device,) = json.loads(lab.run("hv3", "ip", "-j", "-n", "plain-3", "link", "show", "eth0"))
    echo = frames.rarp_request(bytes.fromhex(device["address"].replace(":", "")))

    def is_reported() -> bool:
        return "a second device" in " ".join(lab.output("hv3", "vswitchctl", "doctor").split())

    def is_learned() -> bool:
        table = f"table={L2_LEARNED.id},dl_dst={device['address']}"
        return "hard_timeout" in lab.run("hv3", "ovs-ofctl", "-O", "OpenFlow14", "dump-flows", "br-3", table)

    with socket_in(str(lab.site.namespace("printer")), socket.AF_PACKET, socket.SOCK_RAW) as printer:

        def send_echo() -> bool:
            printer.sendto(echo, ("eth0", 0))
            return is_learned()

        with unplugged(lab, "uplink3-0"):
            until(lambda: link in lab.failed_links(), "the uplink is avoided")
        until(lambda: not lab.failed_links(), "the uplink is in use")
        until(send_echo, "the bridge records the echo")
        time.sleep(MAX_LAG)
        assert not is_reported()
        until(lambda: not is_learned(), "the record is deleted", SLOW)
        until(send_echo, "the bridge records a real duplicate")
        until(is_reported, "the duplicate is reported", SLOW)
