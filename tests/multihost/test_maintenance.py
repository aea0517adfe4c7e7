"""Planned work on a host: the check of a migration's destination, and the maintenance mode."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.alerts import LONG_ENOUGH, assert_alert, assert_no_alert, samples
from tests.support.api.rest import rest
from tests.support.installed.sockets import accept, connect, listen
from tests.support.lab.labs import Lab
from tests.support.lab.problem_reports import scrape
from tests.support.lab.switch_ports import drop_vlan, pass_everything
from tests.support.waiting import until
from vswitchctl.lab.lab import API_SOCKET

PORT_OF_HV2 = "uplink2-0"

SITE = """
name: site
hosts: [hv1, hv2, hv3]
networks:
  web: {subnets: 10.1.0.0/24}
  db: {subnets: 10.2.0.0/24}
nodes:
  rack: {kind: lan, interface: eno2, trunk: {web: 101, db: 102}, hosts: all}
  admin: {kind: host-port, bridge: br-hv2, interfaces: {web0: {network: web, ip: 10.1.0.2/24}}}
  desk: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  guest: {kind: namespace, movable: true, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.5/24}}}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    file = tmp_path_factory.mktemp("maintenance") / "site.yaml"
    file.write_text(SITE)
    with Lab(file).running() as lab:
        yield lab


def wait_until_healthy(site: Lab) -> None:
    until(lambda: site.succeeds("hv1", "vswitchctl", "status"), "the site has no problem")


def guest_answers(site: Lab) -> bool:
    return site.succeeds("hv1", "ip", "netns", "exec", "desk", "ping", "-c", "1", "-w", "1", "10.1.0.5")


def move_guest(site: Lab, host: str, *options: str) -> str:
    said = site.output("hv1", "vswitchctl", "migrate", "guest", "--to", host, *options)
    assert f"guest is now on host {host}" in said
    until(lambda: "guest" in site.run(host, "ip", "netns") and site.in_sync(host), "the guest has arrived")
    return said


def assert_only_hv3_is_fit(site: Lab, reason: str) -> None:
    refused = site.on("hv1", "vswitchctl", "migrate", "guest", "--to", "hv2")
    assert refused.returncode == 1 and reason in refused.stderr and "--force" in refused.stderr
    assert "no destination is fit" in site.output("hv1", "vswitchctl", "evacuate", "hv1", "--to", "hv2")
    assert reason in site.output("hv1", "vswitchctl", "evacuate", "hv1")
    until(lambda: "guest" in site.run("hv3", "ip", "netns") and guest_answers(site), "hv3 has the guest")
    move_guest(site, "hv1")


def report(site: Lab, member: str, host: str) -> dict[str, str]:
    """Put a host into maintenance, and return the reasons for which it is not safe, by their kind."""
    result = site.on(member, "vswitchctl", "cluster", "maintenance", host, "--json")
    view = json.loads(result.stdout)
    assert view["maintenance"] and result.returncode == (0 if view["safe"] else 1)
    return {dependency["kind"]: dependency["reason"] for dependency in view["dependencies"]}


def end(site: Lab, member: str, host: str) -> None:
    site.run(member, "vswitchctl", "cluster", "maintenance", host, "--end")


def test_a_host_with_a_dead_uplink_gets_a_guest_only_by_force(site: Lab) -> None:
    wait_until_healthy(site)
    site.ok("fail", "uplink", "hv2")
    assert_only_hv3_is_fit(site, "has no carrier")
    assert "has no carrier" in move_guest(site, "hv2", "--force")
    assert not guest_answers(site)
    move_guest(site, "hv1")
    site.ok("heal")


def test_only_a_vlan_that_the_guest_needs_makes_a_host_unfit(site: Lab) -> None:
    wait_until_healthy(site)
    drop_vlan(site, PORT_OF_HV2, 101)
    until(lambda: "VLAN 101" in site.output("hv1", "vswitchctl", "status"), "status reports the VLAN")
    assert_only_hv3_is_fit(site, "VLAN 101")
    pass_everything(site, PORT_OF_HV2)
    drop_vlan(site, PORT_OF_HV2, 102)
    until(lambda: "VLAN 101" not in site.output("hv1", "vswitchctl", "status"), "the VLAN works again")
    move_guest(site, "hv2")
    until(lambda: guest_answers(site), "the guest answers on hv2")
    move_guest(site, "hv1")
    pass_everything(site, PORT_OF_HV2)


def test_a_host_with_a_small_mtu_is_unfit(site: Lab) -> None:
    wait_until_healthy(site)
    site.run("hv2", "ip", "link", "set", "eno2", "mtu", "1400")
    assert_only_hv3_is_fit(site, "an MTU of 1400 bytes")
    site.run("hv2", "ip", "link", "set", "eno2", "mtu", "1500")


def test_the_leader_steps_down_and_the_quorum_needs_the_other_two(site: Lab) -> None:
    def role(host: str) -> str:
        return str(json.loads(site.run(host, "vswitchctl", "db", "status", "--json"))["role"])

    wait_until_healthy(site)
    leader, *others = sorted(("hv1", "hv2", "hv3"), key=lambda host: role(host) != "leader")
    assert report(site, others[0], leader).keys() <= {"namespaces"}
    assert role(leader) == "follower"
    assert f"member {leader} is in maintenance" in report(site, leader, others[0])["quorum"]
    end(site, leader, others[0])
    end(site, leader, leader)
    assert "site/desk, site/guest" in report(site, "hv2", "hv1")["namespaces"]
    end(site, "hv2", "hv1")


def assert_no_wait_for_harmless_changes(site: Lab) -> None:
    """Check that only a plan that can cut connections asks hv2, whose absence is planned."""
    node = site.api("hv1", "/topologies/site/nodes/desk")
    with rest(site.machine("hv1").path(API_SOCKET)) as http:
        for action, body, is_asked in (("plan", node, False), ("plan-delete", None, True)):
            reply = http.post(f"/topologies/site/nodes/desk:{action}?brief=true", json=body, timeout=60)
            assert "host-unreachable" not in reply.raise_for_status().text
            assert reply.json()["absent_hosts"] == is_asked * ["hv2"]


def test_an_empty_list_of_destinations_is_refused(site: Lab) -> None:
    wait_until_healthy(site)
    move_guest(site, "hv3")
    with rest(site.machine("hv3").path(API_SOCKET)) as http:
        assert http.post("/evacuation", json={"to": []}, timeout=60).status_code == 422
        assert '"done"' in http.post("/evacuation", json={}, timeout=60).text
    until(lambda: "guest" in site.run("hv1", "ip", "netns") and guest_answers(site), "hv1 has the guest")


def test_status_names_a_change_that_awaits_confirmation(site: Lab) -> None:
    wait_until_healthy(site)
    file = site.file.with_name("changed.yaml")
    file.write_text(SITE.replace("10.2.0.0", "10.3.0.0"))
    site.run("hv1", "vswitchctl", "apply", str(file), "--yes", "--confirm", "600")
    assert "Not confirmed: generation 2 of topology site" in site.run("hv2", "vswitchctl", "status")
    site.run("hv1", "vswitchctl", "confirm", "site")
    assert "Not confirmed" not in site.run("hv1", "vswitchctl", "status")


def test_a_new_rule_names_the_connection_that_it_cuts_on_other_hosts(site: Lab) -> None:
    filtered = SITE.replace("ip: 10.1.0.9/24", "ip: 10.1.0.9/24, acls: open")
    file = site.file.with_name("filtered.yaml")
    file.write_text(filtered + "acls: {open: [{direction: in, action: allow}]}")
    site.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    with (
        listen(site.machine("hv1").path("/run/netns/desk"), "10.1.0.9", 5432) as server,
        connect(Path(f"/proc/{site.machine('hv2').pid}/ns/net"), "10.1.0.9", 5432) as client,
        accept(server) as accepted,
    ):
        client.sendall(b"1")
        assert accepted.recv(1) == b"1"
        rule = "open", "--from", "any", "--tcp", "5432", "--action", "deny", "--yes"
        said = " ".join(site.output("hv3", "vswitchctl", "acl", "add", *rule).split())
        assert "cuts 1 open connection from admin to desk:5432" in said
        client.sendall(b"2")
        accepted.settimeout(1)
        with pytest.raises(TimeoutError):
            accepted.recv(1)
    site.run("hv1", "vswitchctl", "apply", str(site.file), "--yes", "--overwrite")


def test_the_absence_of_a_host_is_a_problem_only_outside_maintenance(site: Lab) -> None:
    def checks() -> float:
        return float(samples(scrape(site, "hv1"), "vswitchctl_status_checks_total")[0].value)

    wait_until_healthy(site)
    assert report(site, "hv1", "hv2") == {}
    assert_only_hv3_is_fit(site, "host hv2 is in maintenance")
    vanishing = [scrape(site, "hv2"), *[None] * LONG_ENOUGH]
    site.ok("fail", "host", "hv2")
    wait_until_healthy(site)
    assert "In maintenance: host hv2 does not reply." in site.run("hv1", "vswitchctl", "status")
    assert_no_wait_for_harmless_changes(site)
    assert "member hv2 is" in report(site, "hv1", "hv3")["quorum"]
    end(site, "hv1", "hv3")
    earlier = checks()
    until(lambda: checks() > earlier + 1, "the daemon has looked for problems without hv2")
    assert_no_alert(vanishing, neighbour=scrape(site, "hv1"))
    end(site, "hv1", "hv2")
    until(lambda: not samples(scrape(site, "hv1"), "vswitchctl_host_in_maintenance"), "the mode has ended")
    assert_alert(vanishing, neighbour=scrape(site, "hv1"), alertname="VswitchctlHostUnreachable")
    status = site.on("hv1", "vswitchctl", "status")
    assert status.returncode == 1 and "does not reply" in status.stdout
    assert "member hv2 is unreachable" in report(site, "hv1", "hv3")["quorum"]
    assert "does not reply" in site.output("hv1", "vswitchctl", "migrate", "guest", "--to", "hv2")
