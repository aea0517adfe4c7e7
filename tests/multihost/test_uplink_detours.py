"""A host leaves its uplink only for a fault of its own, and hosts that disagree cause no loop."""

import json
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

import pytest

from tests.support.lab.detour_site import VLANS, DetourSite, Traffic
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until, until_no_problems
from vswitchctl.features.lan.peer_prober import RETRY_INTERVAL
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.timeout(900)

LONG_ENOUGH = scaled(25.0)


def whole_uplink(host: str) -> tuple[str, str]:
    return f"br-{host[-1]}", f"rack-br-{host[-1]}"


def dead_port(lab: DetourSite, host: str) -> AbstractContextManager[None]:
    port = f"uplink{host[-1]}-0"
    return lab.dropping(f"iifname {port}", f"oifname {port}", table=f"port_of_{host}")


def unable_to_send(lab: DetourSite, host: str, network: str) -> AbstractContextManager[None]:
    return lab.dropping(f"iifname uplink{host[-1]}-0 vlan id {VLANS[network]}")


def wait_for_failures(lab: DetourSite, *links: tuple[str, str]) -> None:
    until(lambda: lab.failed_links() == set(links), f"the hosts report {links}", LONG_ENOUGH)


def assert_failures_stay(lab: DetourSite, *links: tuple[str, str]) -> None:
    """Check the reports until the hosts have repeated their probes."""
    deadline = time.monotonic() + RETRY_INTERVAL + scaled(2)
    while time.monotonic() < deadline:
        assert lab.failed_links() == set(links)
        time.sleep(scaled(0.2))


def assert_all_works(traffic: Traffic) -> None:
    traffic.measure_outage(time.monotonic(), LONG_ENOUGH)
    assert set(traffic.count_broadcasts().values()) == {1}


class TestTwoHosts:
    @pytest.fixture(scope="class")
    @classmethod
    def shared_lab(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DetourSite]:
        with DetourSite(tmp_path_factory.mktemp("two"), host_count=2).running() as lab:
            lab.connect_router()
            yield lab

    @pytest.fixture
    def lab(self, shared_lab: DetourSite) -> DetourSite:
        for host in shared_lab.hosts:  # The faults of earlier tests must not count as flaps.
            shared_lab.on("hv1", "vswitchctl", "link", "up", *whole_uplink(host))
        until_no_problems(shared_lab.problems, "all is well")
        return shared_lab

    def test_a_detour_outlasts_a_restart_and_the_router_but_not_a_swap_of_the_fault(
        self, lab: DetourSite
    ) -> None:
        with lab.traffic() as traffic, ExitStack() as second_fault:
            with dead_port(lab, "hv2"):
                assert_all_works(traffic)
                lab.wait_for_problem("host hv2 has a carrier but gets no reply", "takes a detour")
                assert "host hv2 is the active" not in lab.output("hv1", "vswitchctl", "show", "health")
                with lab.process("hv2", "vswitchctl", "restart") as restart:
                    while restart.poll() is None:
                        assert lab.failed_links() == {whole_uplink("hv2")}
                with lab.dropping("iifname trunk-far"):
                    assert_failures_stay(lab, whole_uplink("hv2"))
                second_fault.enter_context(dead_port(lab, "hv1"))
            wait_for_failures(lab, whole_uplink("hv1"))
            assert_all_works(traffic)

    def test_a_fault_that_either_host_may_have_moves_nothing(self, lab: DetourSite) -> None:
        with unable_to_send(lab, "hv2", "plain"):
            lab.wait_for_problem("VLAN 105", "no host has located the fault")
            assert_failures_stay(lab)
            assert lab.on("hv1", "vswitchctl", "trace", "plain-1", "plain-2").returncode == 2
        with lab.dropping("iifname trunk-far", table="router"), dead_port(lab, "hv2"):
            assert_failures_stay(lab)

    def test_a_flapping_uplink_is_the_only_problem_of_its_gateways(self, lab: DetourSite) -> None:
        for _ in range(3):
            wait_for_failures(lab)
            lab.site.run("ip", "link", "set", "uplink2-0", "down")
            wait_for_failures(lab, whole_uplink("hv2"))
            lab.site.run("ip", "link", "set", "uplink2-0", "up")
        lab.wait_for_problem("is flapping", "stays out of use for another")

        def list_consequences() -> list[list[str]]:
            status = json.loads(lab.on("hv1", "vswitchctl", "status", "--json").stdout)
            return [problem["consequences"] for problem in status["problems"]]

        # The other host misses the heartbeats only after a while, and that must not be a second problem.
        until(lambda: "lost redundancy" in str(list_consequences()), "the gateways are listed", scaled(15))
        (problem,) = lab.problems()
        assert "is flapping" in problem

    def test_a_dead_router_or_peer_moves_nothing(self, lab: DetourSite) -> None:
        with lab.dropping("iifname trunk-far"):
            lab.wait_for_problem("next hop")
            assert_failures_stay(lab)
            lab.ok("fail", "daemon", "hv2")
            lab.ok("fail", "ovs", "hv2")
            wait_for_failures(lab, ("br-1", "br-2"))
            assert_failures_stay(lab, ("br-1", "br-2"))
        assert_failures_stay(lab, ("br-1", "br-2"))
        lab.ok("heal")
        wait_for_failures(lab)


def test_hosts_that_disagree_cause_no_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """hv1 is the relay. It first runs the previous release, and later keeps the paths of a former fault."""
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with DetourSite(tmp_path, host_count=3).running() as lab, ExitStack() as stack:
        monkeypatch.undo()
        lab.connect_router()
        traffic = stack.enter_context(lab.traffic())
        for host in ("hv2", "hv3"):
            lab.run(host, "vswitchctl", "restart")
        with dead_port(lab, "hv3"):
            wait_for_failures(lab, whole_uplink("hv3"))
            assert_all_works(traffic)
        wait_for_failures(lab)
        with unable_to_send(lab, "hv3", "plain"):
            lab.wait_for_problem("VLAN 105", "takes a detour", host="hv3")
            assert_all_works(traffic)
            lab.run("hv1", "vswitchctl", "restart")
            assert_all_works(traffic)
            lab.ok("fail", "daemon", "hv1")
        wait_for_failures(lab)
        assert max(traffic.count_broadcasts().values()) == 1
        with unable_to_send(lab, "hv2", "plain"):
            lab.problems("hv3")  # This probes the VLANs at once.
            wait_for_failures(lab, ("rack-br-2", "rack-br-2 lacks plain"))
            assert max(traffic.count_broadcasts().values()) == 1
            lab.ok("heal", "hv1")
            assert_all_works(traffic)
