"""Traffic stays off a working uplink or tunnel while it flaps, and off a relay that is in maintenance."""

import json
import shlex
from contextlib import contextmanager

import pytest

from tests.support.lab.fault_table import read_status
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.lab.switch_ports import on_switch
from tests.support.traffic.pings import unanswered
from tests.support.waiting import PATIENCE, until

SITE = """
name: site
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  mesh: {kind: overlay, hosts: all, encryption: none}
  rack: {kind: lan, interface: eno2, trunk: {web: 101}, hosts: [hv1, hv2]}
  guest: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web, ip: 10.1.0.3/24}}}
"""
"""Host hv3 has no uplink, and hv1 relays its traffic to the LAN."""

SERVER = "10.1.0.254"
PING = ("ip", "netns", "exec", "guest", "ping", SERVER)


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    file = tmp_path_factory.mktemp("spared") / "site.yaml"
    file.write_text(SITE)
    with Lab(file).running() as lab:
        site = Site(lab)
        site.start()
        site.machine("server", 101, f"{SERVER}/24")
        yield lab


def relays(lab):
    """Return the hosts that say that they forward the traffic of others."""
    views = {host: lab.api(host, f"/hosts/{host}/maintenance") for host in ("hv1", "hv2")}
    return [host for host, view in views.items() if "relay" in (one["kind"] for one in view["dependencies"])]


def wait_for_relay(lab, host):
    until(lambda: relays(lab) == [host], f"host {host} is the relay")
    until(lambda: lab.succeeds("hv3", *PING, "-c1", "-W1"), "the guest reaches the server")


def wait_until_healthy(lab):
    until(lambda: read_status(lab)["healthy"], "status is clear")


@contextmanager
def counting_losses(lab):
    """Ping the server meanwhile, and yield a set that afterwards has the numbers of the lost packets."""
    lost = set()
    ping = f"{shlex.join(PING)} -i0.1 -w{PATIENCE * 5:.0f} >/run/pings"
    lab.run("hv3", "sh", "-c", ">/run/pings")
    with lab.process("hv3", "sh", "-c", f"{ping} & read end; kill -INT $!; wait") as pinging:
        until(lambda: lab.succeeds("hv3", "grep", "-q", "ttl=", "/run/pings"), "the server replies")
        yield lost
        pinging.communicate("\n")
    lost.update(unanswered(lab.run("hv3", "cat", "/run/pings")))


def set_uplink(lab, number, state):
    on_switch(lab, "ip", "link", "set", f"uplink{number}-0", state)


def has_outage(lab, kind, host="hv1"):
    """Check whether a host sees one of its uplinks or tunnels fail right now."""
    return any(view["blocks"] for view in lab.api(host, f"/health?kind={kind}&host=."))


def flap(lab, kind):
    if kind == "uplink":
        set_uplink(lab, 1, "down")
    else:
        lab.ok("fail", "link", "hv1", "hv3")
    until(lambda: has_outage(lab, kind), "the failure is seen")
    wait_for_relay(lab, "hv2")
    if kind == "uplink":
        set_uplink(lab, 1, "up")
    else:
        lab.ok("heal")
    until(lambda: not has_outage(lab, kind), "the recovery is seen")


def flapping_problem(lab):
    problems = read_status(lab)["problems"]
    return next((problem for problem in problems if "is flapping" in problem["reason"]), None)


def follow_remedy(lab, problem):
    """Run the printed command on hv2, which is at neither end."""
    lab.run("hv2", *shlex.split(problem["remedy"].partition("run: ")[2]))


@pytest.mark.parametrize(
    ("kind", "part"),
    [("uplink", "uplink rack-br-hv1 (eno2) of host hv1"), ("tunnel", "tunnel br-hv1--br-hv3")],
)
def test_a_flapping_part_loses_nothing_more_and_returns_with_link_up(lab, kind, part):
    for _ in range(3):
        wait_for_relay(lab, "hv1")
        flap(lab, kind)
    with counting_losses(lab) as lost:
        for _ in range(2):
            flap(lab, kind)
    assert not lost
    (problem,) = until(
        lambda: len(found := read_status(lab)["problems"]) == 1 and found, "one problem is left"
    )
    assert f"{part} is flapping, and has failed 5 times" in problem["reason"]
    assert "stays out of use for another" in problem["reason"]
    assert "br-hv2" in lab.run("hv3", "vswitchctl", "trace", "guest", SERVER)
    follow_remedy(lab, problem)
    assert flapping_problem(lab) is None
    wait_for_relay(lab, "hv1")
    wait_until_healthy(lab)


def test_a_flapping_uplink_is_used_as_the_last_path(lab):
    for _ in range(5):  # After only three failures, the wait could end before the test does.
        flap(lab, "uplink")
    until(lambda: flapping_problem(lab), "the uplink waits")
    set_uplink(lab, 2, "down")
    try:
        until(lambda: "no other path was left" in flapping_problem(lab)["reason"], "the uplink is needed")
        wait_for_relay(lab, "hv1")
    finally:
        set_uplink(lab, 2, "up")
    follow_remedy(lab, flapping_problem(lab))
    wait_until_healthy(lab)


def maintain(lab, host, *options):
    return json.loads(lab.on("hv2", "vswitchctl", "cluster", "maintenance", host, "--json", *options).stdout)


def test_maintenance_hands_the_relay_over(lab):
    wait_for_relay(lab, "hv1")
    view = maintain(lab, "hv1")
    assert view["safe"], view
    wait_for_relay(lab, "hv2")
    with counting_losses(lab) as lost:
        lab.ok("fail", "daemon", "hv1")
        lab.ok("heal")
        wait_until_healthy(lab)
        # The last host with an uplink keeps the relay, although it is in maintenance too.
        assert "relay" in [one["kind"] for one in maintain(lab, "hv2")["dependencies"]]
        assert relays(lab) == ["hv2"]
        maintain(lab, "hv2", "--end")
        lab.ok("fail", "host", "hv1")
        until(lambda: has_outage(lab, "tunnel", "hv3"), "the tunnels of the host have failed")
        until(lambda: read_status(lab, "hv2")["healthy"], "the absence is excused")
    assert not lost
    lab.ok("heal")
    maintain(lab, "hv1", "--end")
    wait_for_relay(lab, "hv1")


def test_the_relay_stays_while_the_relayed_host_cannot_follow(lab):
    wait_for_relay(lab, "hv1")
    lab.ok("fail", "daemon", "hv3")
    with counting_losses(lab) as lost:
        assert "relay" in [one["kind"] for one in maintain(lab, "hv1")["dependencies"]]
    assert not lost
    lab.ok("heal")
    wait_for_relay(lab, "hv2")
    maintain(lab, "hv1", "--end")


def test_restarts_of_the_switch_at_the_other_end_are_not_flaps(lab):
    """This test comes last, because `status` reports the restarts for a long time."""
    wait_for_relay(lab, "hv1")
    for _ in range(3):
        lab.ok("fail", "ovs", "hv3")
        until(lambda: has_outage(lab, "tunnel"), "the failure is seen")
        lab.ok("heal")
        until(lambda: not has_outage(lab, "tunnel"), "the recovery is seen")
    assert flapping_problem(lab) is None
    wait_for_relay(lab, "hv1")
