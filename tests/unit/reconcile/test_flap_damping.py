"""When a link that has failed repeatedly stays out of use, and for how long."""

from dataclasses import replace

import pytest

from vswitchctl.model.state.flapping import LinkId
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.link_verdicts import LinkVerdicts, PortVerdict, Symptom
from vswitchctl.model.state.resources import DesiredState, ObservedOvs, OvsState, PortKey
from vswitchctl.reconcile.flap_damping import LONG_OUTAGE, MAX_WAIT, MEMORY, MIN_WAIT, FlapDamping
from vswitchctl.reconcile.passes import Pass
from vswitchctl.topology.graph.failed_tunnels import with_hold
from vswitchctl.topology.load import load_text

SITE = """
name: t
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}, hv3: {address: 192.0.2.3}}
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  mesh: {kind: overlay, hosts: all, encryption: none}
  rack: {kind: lan, hosts: [hv1, hv2], interface: eno1, network: web}
  c: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web}}}
"""
TO_2, TO_3, UPLINK = (PortKey("br-hv1", name) for name in ("to2", "to3", "eno1"))
ENDS = {TO_2: ("br-hv1", "br-hv2"), TO_3: ("br-hv1", "br-hv3"), UPLINK: ("br-hv1", "rack-br-hv1")}
BETWEEN_OTHERS = ("br-hv2", "br-hv3")
DOWN = PortVerdict(Symptom.DOWN)


class Host:
    """Runs the damping of hv1 with a clock of its own."""

    def __init__(self):
        self.stored = Stored(load_text(SITE).require(), 1, {})
        self.damping = FlapDamping()
        self.resumed = frozenset({TO_2, TO_3})
        self.now = 0.0
        self.after(0)

    def after(self, seconds, verdicts=None):
        """Let time pass, run a pass, and return the ports that wait."""
        self.now += seconds
        links = {port: ("t", *ends) for port, ends in ENDS.items()}
        desired = DesiredState(lan_uplinks={UPLINK: links.pop(UPLINK)}, tunnels=links)
        ovs = ObservedOvs(OvsState(), {}, {}, {}, frozenset(), (), resumed=self.resumed)
        self.verdicts = self.damping.extend(
            LinkVerdicts(verdicts or {}), {"t": self.stored}, Pass(desired=desired, ovs=ovs), self.now
        )
        return self.verdicts.ports_with(Symptom.FLAPPING)

    def flap(self, port, times=1, *, up=3.0, down=1.0, verdict=DOWN):
        for _ in range(times):
            self.after(up, {port: verdict})
            waiting = self.after(down)
        return waiting

    def set_failed(self, *links):
        self.stored = replace(self.stored, failed=frozenset(links))


@pytest.fixture
def host():
    return Host()


@pytest.mark.parametrize("port", ENDS, ids=lambda port: port.name)
def test_the_wait_begins_with_the_third_flap_and_doubles(host, port):
    assert not host.flap(port, 2) and not host.verdicts.flapping
    waits = []
    for _ in range(7):
        assert host.flap(port) == {port}
        waits.append(host.damping.next_due - host.now)
    assert waits == [min(MAX_WAIT, MIN_WAIT * 2**doublings) for doublings in range(7)]
    assert host.after(MAX_WAIT - 1) == {port}
    assert not host.after(1) and not host.verdicts.flapping and host.damping.next_due is None


@pytest.mark.parametrize("pause", [1, MIN_WAIT, MEMORY - 1])
def test_no_flap_after_the_third_meets_a_link_in_use(host, pause):
    host.flap(TO_3, 3, up=pause)
    for _ in range(7):
        assert host.after(pause) == {TO_3}
        host.flap(TO_3, up=0)


def test_a_link_that_has_worked_for_long_starts_afresh(host):
    assert not host.flap(TO_3, 5, up=MEMORY + 1)
    assert host.flap(TO_3, 2)
    assert host.flap(TO_3, up=MIN_WAIT + MEMORY - 1)
    assert not host.flap(TO_3, up=MAX_WAIT + MEMORY)


def test_the_user_ends_the_wait_of_one_link_once(host):
    host.flap(TO_3, 3)
    host.flap(UPLINK, 3, up=0.1, down=0.1)
    ended = {LinkId("t", ENDS[TO_3]): 1}
    host.damping.forget(ended)
    assert host.after(0) == {UPLINK}
    for _ in range(3):
        host.damping.forget(ended)
        waiting = host.flap(TO_3)
    assert TO_3 in waiting


@pytest.mark.parametrize(
    ("port", "other_path"), [(TO_3, BETWEEN_OTHERS), (UPLINK, ("br-hv2", "rack-br-hv2"))]
)
def test_the_last_path_returns_at_once_and_is_still_named(host, port, other_path):
    host.flap(port, 3)
    host.set_failed(ENDS[port], other_path, *[ENDS[TO_2]] * (port == TO_3))
    assert not host.after(1)
    assert [flapping.is_needed for flapping in host.verdicts.flapping] == [True]
    assert not host.flap(port)
    host.set_failed()
    assert host.after(1) == {port}


def test_a_part_that_is_needed_again_and_again_stays_in_use_until_it_fails(host):
    host.flap(UPLINK, 3)
    waits = []
    for _ in range(3):
        for failed in ([("br-hv2", "rack-br-hv2")], []):
            host.set_failed(*failed)
            waits.append(bool(host.after(1)))
    assert waits == [False, True, False, False, False, False]
    assert host.flap(UPLINK) == {UPLINK}


def test_of_two_flapping_paths_only_the_steadier_returns(host):
    host.flap(TO_2, 4)
    assert host.flap(TO_3, 3) == {TO_2, TO_3}
    assert host.after(1, {UPLINK: DOWN}) == {TO_2}


def test_only_the_flapping_network_of_an_uplink_waits(host):
    host.flap(UPLINK, 3, verdict=PortVerdict(Symptom.SILENT, frozenset({"web"})))
    assert not host.verdicts.is_usable(UPLINK, "web") and host.verdicts.is_usable(UPLINK, "db")


def test_a_restart_of_the_other_end_is_not_a_flap(host):
    host.resumed = frozenset()
    assert not host.flap(TO_3, 5)


@pytest.mark.parametrize(
    "state", [{"maintenance": frozenset({"hv3"})}, {"failed": with_hold(frozenset(), ENDS[TO_3])}], ids=str
)
def test_a_failure_during_planned_work_is_not_a_flap(host, state):
    host.stored = replace(host.stored, **state)
    host.flap(TO_3, 5)
    assert not host.verdicts.flapping


def test_a_failure_during_a_change_of_the_switches_is_not_a_flap(host):
    for number in range(5):
        host.after(10, {UPLINK: DOWN})
        changed = SITE.replace("10.1.0.0", f"10.1.{number + 1}.0")
        host.stored = Stored(load_text(changed).require(), 2 + number, {})
        assert not host.after(1)


def test_long_outages_of_the_last_tunnel_are_flaps(host):
    assert host.flap(UPLINK, 3, down=LONG_OUTAGE + 1) == {UPLINK}
    host.set_failed(BETWEEN_OTHERS)
    host.flap(TO_3, 3, down=LONG_OUTAGE + 1)
    assert ENDS[TO_3] in [flapping.link.ends for flapping in host.verdicts.flapping]
