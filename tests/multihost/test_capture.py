"""Captures between the member hv1 and the ordinary host hv2, which has the namespaces `two` and `mover`."""

from pathlib import Path

from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.lab.member_and_host import pair, status_of
from tests.support.scenarios.migrating_capture import assert_capture_follows_two_migrations
from tests.support.traffic.captures import (
    find_tcpdumps,
    started,
)
from tests.support.waiting import until
from vswitchctl.intent.reports.migration_grants import GrantedRequest
from vswitchctl.lab.lab import API_SOCKET

__all__ = ["pair"]


def read_log(lab: Lab, host: str) -> str:
    return lab.machine(host).path("/var/lib/vswitchctl/daemon.log").read_text()


def test_a_host_certificate_is_not_enough_to_capture(pair: Lab) -> None:
    refused = pair.on("hv2", "vswitchctl", "capture", "one", "--seconds", "1")
    assert refused.returncode == 1 and "host 'hv2' is not a member" in refused.stderr, refused.stderr
    for secret in ("", "guessed"):
        assert status_of(pair, GrantedRequest("hv2", "hv1", "POST", "/api/v1/captures/one"), secret) == 403
    assert read_log(pair, "hv1").count('POST "/api/v1/captures/one" 403') == 2


def test_tcpdump_on_another_host_is_audited_and_ends_with_the_client(pair: Lab) -> None:
    options = {"filter": "udp port 9"}
    with rest(pair.machine("hv1").path(API_SOCKET)) as http:
        with http.stream("POST", "/captures/two", json=options) as reply:
            assert reply.status_code == 200 and find_tcpdumps()
        until(lambda: not find_tcpdumps(), "tcpdump has exited")
    assert 'by="uid 0" captured "site/two:eth0"' in read_log(pair, "hv1")
    assert 'by="host hv1" captured "site/two:eth0"' in read_log(pair, "hv2")


def test_tcpdump_listens_before_a_new_device_carries_traffic(pair: Lab, tmp_path: Path) -> None:
    """Unlike a VM, a namespace receives packets as soon as it has a port on the destination host."""
    assert_capture_follows_two_migrations(pair, tmp_path)


def test_an_ordinary_host_reports_that_it_cannot_follow_its_endpoint(pair: Lab) -> None:
    with started(pair.process("hv2", "vswitchctl", "capture", "mover", "udp port 9")) as capture:
        pair.run("hv1", "vswitchctl", "migrate", "mover", "--to", "hv1")
        capture.wait_for("warning: packets of host 'hv1' may be missing: host 'hv2' is not a member")
        assert "note: the capture cannot follow a migration to host 'hv1'" in capture.stop(exit_code=1)


def test_a_lost_host_is_reported_and_connected_again(pair: Lab) -> None:
    with started(pair.process("hv1", "vswitchctl", "capture", "two", "icmp")) as capture:
        pair.run("hv2", "sh", "-c", "kill -KILL $(cat /run/vswitchctl/daemon.pid)")
        capture.wait_for("warning: packets of host 'hv2' may be missing")
        until(lambda: not find_tcpdumps(), "tcpdump has exited")
        refused = pair.on("hv1", "vswitchctl", "capture", "two", "--seconds", "1")
        assert refused.returncode == 1 and "cannot capture on host 'hv2'" in refused.stderr, refused.stderr
        pair.run("hv2", "vswitchctl", "up")
        capture.wait_for("note: capturing")
        pair.run("hv1", "ip", "netns", "exec", "one", "ping", "-c1", "-w60", "10.1.0.2")
        capture.wait_for("ICMP echo reply")
        capture.stop(exit_code=1)
