"""A change takes two commits, and no report is lost if its receipt cannot be sent or stored."""

import json
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.lab.stored_reports import count_commits, stored_reports
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.soak.hosts import Host
from tests.support.waiting import PATIENCE, until
from vswitchctl.intent.reports.receipt_collector import BATCH_SECONDS
from vswitchctl.intent.reports.receipts import HOLD_SECONDS
from vswitchctl.lab.lab import API_SOCKET

pytestmark = pytest.mark.alone

HOSTS = ["hv1", "hv2", "hv3", "hv4"]
"""In a lab of these hosts, hv4 is not a member."""

PORTS = count(1000)


def document(name: str, hosts: list[str]) -> dict[str, Any]:
    nodes = {f"{name}-{host}": {"kind": "bridge", "host": host} for host in hosts}
    return {"name": name, "hosts": hosts, "nodes": nodes}


@contextmanager
def running(directory: Path, hosts: list[str]) -> Iterator[Lab]:
    file = directory / "site.json"
    file.write_text(json.dumps(document("site", hosts)))
    with Lab(file).running() as lab:
        yield lab


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with running(tmp_path_factory.mktemp("receipts"), HOSTS) as lab:
        yield lab


@pytest.fixture
def lab(site: Lab) -> Lab:
    """Return the lab after hv1 has opened its channels."""
    until(lambda: commits_of_change(site) == 2, "a change takes two commits")
    return site


def change(lab: Lab, writer: str = "hv1", wait: float = PATIENCE) -> dict[str, Any]:
    """Change an ACL, and return the operation."""
    rules = [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": next(PORTS)}]
    reply = Host(lab, writer).request("PUT", f"/topologies/site/acls/web?wait={wait}", rules)
    assert reply.status in (200, 202), reply.body
    return reply.body


def commits_of_change(lab: Lab, writer: str = "hv1") -> int:
    """Make a change, check that all reports are stored when it ends, and count the commits until then."""
    before = count_commits(lab, writer)
    operation = change(lab, writer)
    assert operation["state"] == "done"
    reports = stored_reports(lab, writer, "site")
    assert {reports[host["host"]] for host in operation["hosts"]} == {(operation["generation"], "in-sync")}
    until(lambda: len(set(stored_reports(lab, writer, "site").values())) == 1, "the writer has reported")
    return count_commits(lab, writer) - before


def reporting(lab: Lab, generation: int) -> set[str]:
    reports = stored_reports(lab, "hv2", "site")
    return {host for host, report in reports.items() if report == (generation, "in-sync")}


def await_receipts(lab: Lab, operation: dict[str, Any], hosts: set[str]) -> None:
    """Follow an operation of hv1 until it shows these hosts as done."""
    with (
        rest(lab.machine("hv1").path(API_SOCKET)) as http,
        http.stream("GET", f"/operations/{operation['id']}/events?wait={PATIENCE}") as reply,
    ):
        for line in reply.iter_lines():
            if hosts <= {host["host"] for host in json.loads(line)["hosts"] if host["state"] == "done"}:
                return
    pytest.fail(f"the operation does not show the progress of {hosts}")


@contextmanager
def paused(lab: Lab, host: str) -> Iterator[None]:
    Host(lab, host).send_signal("daemon", signal.SIGSTOP)
    try:
        yield
    finally:
        Host(lab, host).send_signal("daemon", signal.SIGCONT)


def check_two_commits(lab: Lab) -> None:
    before = count_commits(lab, "hv1")
    assert [commits_of_change(lab) for _ in range(5)] == [2] * 5
    time.sleep(HOLD_SECONDS + 1)
    assert count_commits(lab, "hv1") - before == 10, "a host has repeated its report"


def test_a_change_takes_two_commits(lab: Lab) -> None:
    check_two_commits(lab)


@pytest.mark.parametrize("size", [2, 7])
def test_a_change_takes_two_commits_on_a_site_of_any_size(size: int, tmp_path: Path) -> None:
    with running(tmp_path, [f"hv{number}" for number in range(1, size + 1)]) as lab:
        until(lambda: commits_of_change(lab) == 2, "the channels are open")
        check_two_commits(lab)


def test_a_new_topology_of_other_hosts_takes_two_commits_and_every_host_shows_it(lab: Lab) -> None:
    before = count_commits(lab, "hv1")
    text = json.dumps(document("other", ["hv3", "hv4"]))
    assert Host(lab, "hv1").request("PUT", f"/topologies/other?wait={PATIENCE}", text).status == 200
    assert stored_reports(lab, "hv1", "other") == {"hv3": (1, "in-sync"), "hv4": (1, "in-sync")}
    assert count_commits(lab, "hv1") - before == 2
    for host in HOSTS:
        for query in ("", "?host=."):  # Without a part of its own, a host then relies on the stored reports.
            statuses = {view["name"]: view["status"] for view in lab.api(host, f"/topologies{query}")}
            assert statuses["other"] == "in-sync"
    assert Host(lab, "hv1").request("DELETE", f"/topologies/other?wait={PATIENCE}").status == 200


def test_a_refused_write_of_a_host_that_is_no_member_costs_no_commit(lab: Lab) -> None:
    rules = [{"direction": "in", "action": "deny"}]
    assert Host(lab, "hv4").request("PUT", "/topologies/site/acls/web", rules).status == 403
    assert commits_of_change(lab) == 2


def test_a_paused_host_does_not_hide_the_progress_of_the_others(lab: Lab) -> None:
    with paused(lab, "hv4"):
        for _ in range(2):
            start = time.monotonic()
            operation = change(lab, wait=0)
            await_receipts(lab, operation, {"hv2", "hv3"})
            assert time.monotonic() - start < BATCH_SECONDS
            generation = operation["generation"]
            until(
                lambda wanted=generation: reporting(lab, wanted) == {"hv1", "hv2", "hv3"}, "they are stored"
            )
            assert time.monotonic() - start < HOLD_SECONDS
    until(lambda: reporting(lab, generation) == set(HOSTS), "hv4 has caught up")


def test_a_host_behind_a_firewall_reports_by_itself_without_delay(lab: Lab) -> None:
    rule = "add chain inet wall input { type filter hook input priority 0; }; add rule inet wall input"
    lab.run("hv4", "nft", f"add table inet wall; {rule} tcp dport 6644 drop")
    try:
        for _ in range(2):
            start = time.monotonic()
            assert change(lab)["state"] == "done"
            assert time.monotonic() - start < BATCH_SECONDS
        assert commits_of_change(lab) == 3
    finally:
        lab.run("hv4", "nft", "delete table inet wall")


@pytest.mark.parametrize("number", [signal.SIGSTOP, signal.SIGKILL])
def test_the_hosts_report_by_themselves_if_the_writer_fails(lab: Lab, number: signal.Signals) -> None:
    writer = Host(lab, "hv1")
    with paused(lab, "hv4"):  # The writer keeps the other receipts while it waits for this host.
        operation = change(lab, wait=0)
        await_receipts(lab, operation, {"hv2", "hv3"})
        writer.send_signal("daemon", number)
        start = time.monotonic()
    generation = operation["generation"]
    try:
        until(lambda: reporting(lab, generation) == {"hv2", "hv3", "hv4"}, "the other hosts have reported")
        assert (time.monotonic() - start < HOLD_SECONDS / 2) == (number == signal.SIGKILL)
    finally:
        if number == signal.SIGSTOP:
            writer.send_signal("daemon", signal.SIGCONT)
        lab.ok("heal")
    until(lambda: reporting(lab, generation) == set(HOSTS), "the writer has reported")


def test_a_host_of_the_previous_release_neither_waits_nor_delays(lab: Lab, tmp_path: Path) -> None:
    Host(lab, "hv3").send_signal("daemon", signal.SIGKILL)
    release = installed(tmp_path, PREVIOUS_RELEASE.commit)
    lab.run("hv3", "env", f"PYTHONPATH={release}", "PYTHONSAFEPATH=1", "vswitchctl", "up")
    try:
        until(lambda: lab.in_sync("hv3"), "hv3 is in sync")
        for writer, commits in (("hv1", 3), ("hv3", 1 + len(HOSTS))):
            assert commits_of_change(lab, writer) == commits
            start = time.monotonic()
            assert change(lab, writer)["state"] == "done"
            assert time.monotonic() - start < BATCH_SECONDS
            until(lambda: len(set(stored_reports(lab, "hv1", "site").values())) == 1, "all have reported")
    finally:
        Host(lab, "hv3").send_signal("daemon", signal.SIGKILL)
        lab.ok("heal")
