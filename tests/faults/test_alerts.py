"""The problems that no health check of a host reports still reach its log and fire an alert."""

from contextlib import contextmanager

import pytest

from tests.support.alerts import LONG_ENOUGH, assert_alert, assert_no_alert
from tests.support.lab.fault_table import read_status
from tests.support.lab.labs import Lab
from tests.support.lab.problem_reports import ProblemReports
from tests.support.waiting import until

TOPOLOGY = """
name: site
hosts: [hv1, hv2, hv3]
networks: {web: {subnets: 10.1.0.0/24}}
nodes: {rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101}}}
"""


@pytest.fixture(scope="module")
def running_lab(tmp_path_factory):
    file = tmp_path_factory.mktemp("alerts") / "site.yaml"
    file.write_text(TOPOLOGY)
    with Lab(file).running() as lab:
        yield lab


@pytest.fixture
def lab(running_lab):
    until(lambda: read_status(running_lab)["healthy"], "all is well")
    for host in ("hv1", "hv2"):
        ProblemReports(running_lab, host).clear_scrape()
    return running_lab


@contextmanager
def closed_port(lab, hosts, *matches):
    rules = [
        (host, "INPUT", "-p", "tcp", *match.split(), "-j", "DROP") for host in hosts for match in matches
    ]
    for host, *rule in rules:
        lab.run(host, "iptables", "-I", *rule)
    try:
        yield
    finally:
        for host, *rule in rules:
            lab.run(host, "iptables", "-D", *rule)


def test_a_lost_quorum_is_logged_although_nobody_asks(lab):
    reports = ProblemReports(lab, "hv1")
    with closed_port(lab, ("hv1", "hv2"), "--dport 6643", "--sport 6643"):
        assert " ERROR " in reports.wait_for_start("doctor", ("cannot reach a majority",))
        reports.check_start("doctor", alertname="VswitchctlProblemDown", severity="critical")
        assert not reports.lines("problem ended .*majority")
    until(lambda: reports.lines(" INFO .*problem ended .*majority"), "the return of the quorum is logged")
    reports.check_end("doctor")


def test_a_host_that_only_its_peers_cannot_reach_fires_an_alert(lab):
    reports = ProblemReports(lab, "hv2")
    with closed_port(lab, ("hv3",), "--dport 6644"):
        reports.check_start("host", ("hv3",), cause="host:hv3", severity="critical")
    reports.check_end("host")


def test_a_topology_whose_only_host_never_connected_fires_an_alert(lab, tmp_path):
    reports, file = ProblemReports(lab, "hv1"), tmp_path / "far.yaml"
    file.write_text("name: far\nhosts: [hv9]\nnodes: {br9: {kind: bridge, host: hv9}}\n")
    lab.run("hv1", "vswitchctl", "apply", str(file), "--yes", "--no-wait")
    try:
        assert [problem["cause"] for problem in read_status(lab)["problems"]] == ["host:hv9"]
        reports.check_start("host", ("hv9", "never connected"), cause="host:hv9")
    finally:
        lab.run("hv1", "vswitchctl", "destroy", "far", "--yes", "--no-wait")
    reports.check_end("host")


def test_only_the_host_that_has_a_problem_reports_it(lab):
    own, neighbour = ProblemReports(lab, "hv2"), ProblemReports(lab, "hv1")
    lab.run("hv2", "chmod", "o+w", "/var/lib/vswitchctl")
    try:
        own.check_start("doctor", ("permissions", "chmod 0700"), severity="critical")
        assert_no_alert([neighbour.clear_scrape()] * LONG_ENOUGH)
    finally:
        lab.run("hv2", "chmod", "o-w", "/var/lib/vswitchctl")
    own.check_end("doctor")
    assert not neighbour.lines("problem began")


def test_a_daemon_that_is_gone_or_checks_nothing_fires_an_alert_but_a_restart_does_not(lab):
    healthy = ProblemReports(lab, "hv1").clear_scrape()
    assert_alert([healthy, *[None] * 3], alertname="VswitchctlHostUnreachable")
    assert_alert([healthy] * LONG_ENOUGH, is_checking=False, alertname="VswitchctlChecksStopped")
    assert_no_alert([healthy, None, *[healthy] * LONG_ENOUGH])
