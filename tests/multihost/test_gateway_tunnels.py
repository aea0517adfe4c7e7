"""A gateway runs on a host that has its tunnels and its connections, also after several failures at once."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from copy import deepcopy
from functools import partial
from pathlib import Path

import pytest
import yaml

from tests.support.lab.nat_site import unplugged
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.routine.streams import CONNECT_SECONDS
from tests.support.single_failures.sites import NAT_ADDRESS, TemplateSite, guest_of
from tests.support.single_failures.traffic import connect_outside
from tests.support.waiting import until, until_no_problems
from vswitchctl.features.lan.shared_routers import find_failover_orders
from vswitchctl.features.lan.uplink_timers import COMPARE_TIME, CONFIRM_TIME, HANDOVER_TIME, PROBATION_TIME
from vswitchctl.reconcile.flap_damping import LONG_OUTAGE, MIN_FLAPS
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load

DECISION_TIME = CONFIRM_TIME + COMPARE_TIME + HANDOVER_TIME + scaled(1)


@pytest.fixture(scope="class")
def shared_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TemplateSite]:
    with TemplateSite("overlay", tmp_path_factory.mktemp("overlay")).running() as site:
        site.connect_router()
        yield site


@pytest.fixture
def site(shared_site: TemplateSite) -> TemplateSite:
    shared_site.wait_until_well()
    return shared_site


def wait_for_status(site: TemplateSite, words: str) -> None:
    def differences() -> list[str]:
        problems = site.problems()
        return [] if any(words in problem for problem in problems) else problems or ["all is well"]

    until_no_problems(differences, f"status says '{words}'", scaled(15))


def wait_for_outside(site: TemplateSite, *hosts: str) -> None:
    until(lambda: all(map(site.reaches_outside, hosts)), f"{hosts} reach the outside", scaled(15))


def assert_reply_is_lost(site: TemplateSite, host: str, bridges: str) -> None:
    arrives, sentence = site.trace(host)
    assert arrives is False, sentence
    assert f"the reply packet is then lost in the tunnel between bridges {bridges}" in sentence


class TestOneRelease:
    def test_the_gateway_stays_if_all_hosts_lose_their_tunnels(self, site: TemplateSite) -> None:
        before = [site.changes(host) for host in site.hosts]
        with site.dropping("udp dport 4789"):
            time.sleep(DECISION_TIME)
            assert site.reaches_outside(site.gateway)
            for host in (site.other, site.witness):
                assert not site.reaches_outside(host)
                wait_for_status(site, f"on host {host} have lost the outside")
                assert_reply_is_lost(site, host, f"br-{site.gateway} and br-{host}")
        wait_for_outside(site, *site.hosts)
        time.sleep(PROBATION_TIME + HANDOVER_TIME)
        assert [site.changes(host) for host in site.hosts] == before

    def test_a_host_takes_nat_back_only_with_the_open_connections(self, site: TemplateSite) -> None:
        def explains_its_wait() -> bool:
            views = site.api(site.gateway, "/health?kind=gateway&host=.")
            return any("cannot copy the NAT connections" in view.get("reason", "") for view in views)

        number = site.gateway[-1]
        with unplugged(site, f"mgmt{number}"):
            with unplugged(site, f"uplink{number}-0"):
                site.wait_for_active(site.other)
                wait_for_outside(site, site.witness)
                connection = connect_outside(site, site.witness)
            known = site.changes(site.gateway)
            until(explains_its_wait, "the host says why it waits")
            assert site.changes(site.gateway) == known
            assert site.answering_host() == site.other
        with closing(connection):
            site.wait_for_active(site.gateway)
            time.sleep(HANDOVER_TIME)
            assert connection.works(CONNECT_SECONDS)

    def test_a_maintenance_waits_until_the_next_host_can_copy(self, site: TemplateSite) -> None:
        command = "vswitchctl", "cluster", "maintenance", site.gateway
        with ExitStack() as stack:
            stack.callback(site.run, site.witness, *command, "--end")
            with unplugged(site, f"mgmt{site.other[-1]}"):
                connection = stack.enter_context(closing(connect_outside(site, site.witness)))
                until(lambda: "is in maintenance" in site.output(site.witness, *command), "it has begun")
                assert connection.works(CONNECT_SECONDS)
                assert f"host {site.other} cannot copy" in site.output(site.witness, *command)
                assert site.answering_host() == site.gateway
            site.wait_for_active(site.other)
            assert connection.works(CONNECT_SECONDS)

    def test_the_gateway_of_an_inside_lan_leaves_a_host_without_tunnels(self, site: TemplateSite) -> None:
        document = deepcopy(site.document)
        document["networks"]["office"] = {"subnets": "10.5.0.0/24", "gateway": "10.5.0.1"}
        document["routers"]["edge"]["networks"].append("office")
        lan = document["nodes"]["wan"]
        lan["trunk"] = {lan.pop("network"): 100, "office": 105}
        site.site.start()
        site.site.machine("nas", 105, "10.5.0.50/24", routes={"default": "10.5.0.1"})
        site.apply(yaml.safe_dump(document))
        try:
            first, second, _ = find_failover_orders(load(site.file).require())["office"]
            reaches_guest = partial(site.site.pings, "nas", site.addresses[second.host])
            site.wait_for_active(first.host, "office")
            until(reaches_guest, "the machine on the LAN reaches a guest")
            trace = site.witness, "vswitchctl", "trace", "10.5.0.50", guest_of(second.host)
            assert f"the packet from wan-br-{first.host} to" in site.run(*trace)
            with unplugged(site, f"link{first.host[-1]}"):
                site.wait_for_active(second.host, "office")
                assert f"the packet from wan-br-{second.host} to" in site.run(*trace)
                until(reaches_guest, "it reaches the guest again", scaled(5))
        finally:
            site.apply(yaml.safe_dump(site.document))

    def test_a_router_without_nat_leaves_a_host_without_tunnels(self, site: TemplateSite) -> None:
        document = deepcopy(site.document)
        router = document["routers"]["edge"]
        router["networks"].append(router.pop("outside"))
        del router["nat"]
        (subnet,) = document["networks"]["web"]["subnets"]
        site.site.run("ip", "-n", "router", "route", "replace", subnet, "via", NAT_ADDRESS)
        site.apply(yaml.safe_dump(document))
        try:
            assert not site.api(site.witness, "/topologies/site")["document"]["routers"]["edge"]["nat"]
            wait_for_outside(site, *site.hosts)
            assert site.answering_host() == site.gateway
            with unplugged(site, f"link{site.gateway[-1]}"):
                site.wait_for_active(site.other)
                wait_for_outside(site, site.other, site.witness)
                wait_for_status(site, f"host {site.gateway} reaches no other host in network web")
                assert not site.reaches_outside(site.gateway)
                assert_reply_is_lost(site, site.gateway, f"br-{site.other} and br-{site.gateway}")
                arrives, sentence = site.trace(site.witness)
                assert arrives and sentence.endswith("would carry a reply if 203.0.113.5 answers"), sentence
        finally:
            site.apply(yaml.safe_dump(site.document))


def test_a_host_whose_tunnels_keep_failing_does_not_take_the_gateway_back(tmp_path: Path) -> None:
    """Each return would cost all hosts the outside for some seconds at the next failure."""
    with TemplateSite("overlay", tmp_path).running() as site:
        site.connect_router()
        cable = f"link{site.gateway[-1]}"
        for _ in range(MIN_FLAPS):
            site.wait_for_active(site.gateway)
            with unplugged(site, cable):
                site.wait_for_active(site.other)
                time.sleep(LONG_OUTAGE)
        known = site.changes(site.other)
        wait_for_status(site, "is flapping")
        wait_for_outside(site, *site.hosts)
        time.sleep(PROBATION_TIME + HANDOVER_TIME)
        with unplugged(site, cable):
            deadline = time.monotonic() + DECISION_TIME
            while time.monotonic() < deadline:
                assert site.reaches_outside(site.witness)
        assert site.changes(site.other) == known


def test_one_of_two_hosts_keeps_nat_if_its_peer_cannot_report_the_same_loss(tmp_path: Path) -> None:
    """The heartbeats of a stopped daemon still say that its host is ready."""
    with TemplateSite("two-hosts", tmp_path).running() as site:
        site.connect_router()
        site.ok("fail", "daemon", site.other)
        number = site.gateway[-1]
        with unplugged(site, f"link{number}"), unplugged(site, f"mgmt{number}"):
            time.sleep(DECISION_TIME + HANDOVER_TIME)
            wait_for_outside(site, site.gateway)


@pytest.mark.soak
def test_a_host_of_the_previous_release_takes_over_and_gives_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = TemplateSite("overlay", tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with site.running():
        monkeypatch.undo()
        site.connect_router()
        known = site.changes(site.other)
        for host in (site.gateway, site.witness):
            site.run(host, "vswitchctl", "restart")
        site.wait_until_well()
        assert site.changes(site.other) == known
        number = site.gateway[-1]
        with unplugged(site, f"link{number}"), unplugged(site, f"mgmt{number}"):
            site.wait_for_active(site.other)
            wait_for_outside(site, site.other, site.witness)
            connection = connect_outside(site, site.witness)
            # The older host keeps a gateway without its tunnels, but an upgraded one reports the loss.
            with site.dropping(f"oifname link{site.other[-1]} udp dport 4789"):
                wait_for_status(site, f"on host {site.witness} have lost the outside")
            assert site.active_hosts() == [site.other]
        with closing(connection):
            site.wait_for_active(site.gateway)
            time.sleep(HANDOVER_TIME)
            assert connection.works(CONNECT_SECONDS)
