"""Daemons that answer for each other, by their certificates: two hosts, and either is asked about both."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.two_hosts import Host, two_hosts
from tests.support.waiting import PATIENCE, until
from vswitchctl.cluster.daemons.peers import IDLE_TIMEOUT
from vswitchctl.pki import authority as certificates
from vswitchctl.pki.authority import Directory

Pair = tuple[Host, Host]

OPEN = [{"direction": "in", "action": "allow"}, {"direction": "out", "action": "allow"}]


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Each with a topology of its own, on a bridge that both call br-a."""
    with two_hosts() as pair:
        for number, host in enumerate(pair, 1):
            file = tmp_path_factory.mktemp("files") / f"lan{number}.json"
            file.write_text(json.dumps(lan(number)))
            host.apply(file)
        yield pair
        for number, host in enumerate(pair, 1):
            host.cli("destroy", f"lan{number}", "--yes")


def lan(number: int) -> dict[str, Any]:
    interface = {"network": "lan", "acls": "open", "qos": "small"}
    ends = {f"web{number}{letter}": f"10.1.{number}.{place}/24" for place, letter in enumerate("ab", 1)}
    return {
        "name": f"lan{number}",
        "tenants": {"red": {}},
        "networks": {"lan": {"tenant": "red", "subnets": [f"10.1.{number}.0/24"]}},
        "acls": {"open": OPEN},
        "qos": {"small": {"max_rate": {"in": "100mbit"}}},
        "nodes": {
            "br-a": {"kind": "bridge"},
            **{
                name: {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": {**interface, "ip": ip}}}
                for name, ip in ends.items()
            },
        },
        "links": [{"ends": [f"{name}:eth0", "br-a"]} for name in ends],
    }


def curl(host: Host, path: str, *options: str) -> tuple[str, str]:
    """Headers and body, as the API of the host's daemon answers at its unix socket."""
    socket = f"{host.run_dir}/api.sock"
    said = run("curl", "-sS", "-i", "--unix-socket", socket, f"http://localhost/api/v1{path}", *options)
    head, _, body = said.replace("\r", "").partition("\n\n")
    return head, body


def test_each_host_shows_the_flows_of_both(hosts: Pair) -> None:
    for asked in hosts:
        flows = asked.json("flows")
        for host, number in zip(hosts, "12", strict=True):
            mine = [flow for flow in flows if flow["host"] == host.name]
            assert {flow["entity"].partition("/")[0] for flow in mine} <= {f"lan{number}", ""}
            dumped = host.ofctl("dump-flows", "br-a").count("\n cookie=")  # learn() has one, too
            assert len(mine) == dumped > 50
    alone = hosts[0].json("flows", "--host", "hv2")
    assert [flow["match"] for flow in alone] == [flow["match"] for flow in mine]


def test_pages_and_the_busiest_go_across_hosts(hosts: Pair) -> None:
    whole = [(flow["host"], flow["match"]) for flow in hosts[0].json("flows")]
    found, path = [], "/flows?limit=37"
    while path:
        head, body = curl(hosts[0], path)
        page = json.loads(body)
        assert len(page) == 37 or "link:" not in head
        found += [(flow["host"], flow["match"]) for flow in page]
        path = head.partition("link: </api/v1")[2].partition(">")[0]
    assert found == whole
    counts = [flow["packets"] for flow in hosts[1].json("flows", "--sort", "packets", "--limit", "20")]
    assert counts == sorted(counts, reverse=True)
    assert len(counts) == 20


@pytest.mark.parametrize(
    "noun", ["bridges", "ports", "links", "macs", "connections", "meters", "queues", "doctor", "top"]
)
def test_each_noun_is_of_both_hosts(hosts: Pair, noun: str) -> None:
    if noun == "connections":
        for number in "12":
            run("ip", "netns", "exec", f"web{number}a", "ping", "-c1", "-W5", f"10.1.{number}.2")
    _, body = curl(hosts[0], f"/{noun}")
    views = json.loads(body)
    assert {view["host"] for view in views} == {"hv1", "hv2"}
    alone = json.loads(curl(hosts[0], f"/{noun}?host=hv2")[1])
    assert {view["host"] for view in alone} == {"hv2"}
    assert len(alone) == sum(view["host"] == "hv2" for view in views)


def test_hosts_say_what_they_applied(hosts: Pair) -> None:
    shown = {view["name"]: view for view in hosts[1].json("show", "hosts")}
    assert [(name, view["address"], view["reachable"]) for name, view in shown.items()] == [
        ("hv1", "192.0.2.1:6644", True),
        ("hv2", "192.0.2.2:6644", True),
    ]
    assert [view["applied"] for view in shown.values()] == [{"lan1": 1}, {"lan2": 1}]
    assert shown["hv1"]["version"] == shown["hv2"]["version"] != ""


def test_another_host_traces_and_plans_and_tells_what_happened(hosts: Pair) -> None:
    asked = json.dumps({"source": "web2a:eth0", "to": "web2b:eth0"})
    body = curl(hosts[0], "/trace?host=hv2", "-H", "Content-Type: application/json", "-d", asked)[1]
    assert json.loads(body)["forth"]["reached"] == ["web2b:eth0"]
    plan = json.loads(curl(hosts[0], "/topologies/lan2:plan-destroy?host=hv2", "-X", "POST")[1])
    assert "br-a" in {change["name"] for change in plan["changes"]}
    assert any(event["topology"] == "lan2" for event in hosts[0].json("events", "--host", "hv2"))


def test_traces_of_another_host_from_the_command_line(hosts: Pair) -> None:
    view = hosts[0].json("trace", "web2a:eth0", "web2b:eth0", "--host", "hv2")
    assert view["forth"]["reached"] == ["web2b:eth0"]
    live = ("trace", "--live", "web2a:eth0", "--timeout", "0.5")
    there = hosts[0].call(*live, "--host", "hv2")
    assert (there.returncode, there.stdout) == (0, "no packets were dropped in 0.5 seconds\n"), there.stderr
    here = hosts[0].call(*live)
    assert (here.returncode, here.stdout) == (0, there.stdout), here.stderr


def test_a_host_writes_nothing_on_another(hosts: Pair) -> None:
    head, body = curl(hosts[0], "/topologies/lan2?host=hv2", "-X", "DELETE")
    assert " 403 " in head
    assert "hosts have only read access to each other" in json.loads(body)["detail"]
    said = hosts[0].call("conns", "--host", "hv2", "--flush", "--yes", "web2a")
    assert said.returncode == 1
    assert "send the request directly to the daemon of host 'hv2'" in said.stderr
    # And who holds a host's certificate, and asks for it without the other daemon.
    pki, url = hosts[0].pki, "https://hv2:6644/api/v1/topologies/lan2"
    known = ("--cacert", f"{pki}/ca.crt", "--cert", f"{pki}/host.crt", "--key", f"{pki}/host.key")
    argv = ("curl", "-sS", "--resolve", "hv2:6644:192.0.2.2", *known, "-X", "DELETE", url)
    refused = json.loads(run(*hosts[0].within(*argv)))
    assert refused["status"] == 403
    assert "the caller (host hv1) has the role viewer" in refused["detail"]


def test_an_unknown_host_is_not_found(hosts: Pair) -> None:
    said = hosts[0].call("flows", "--host", "hv3")
    assert said.returncode == 1
    assert "unknown host 'hv3'" in said.stderr


def test_a_silent_host_is_named_and_the_rest_is_there(hosts: Pair) -> None:
    daemon = hosts[1].daemon_pid()
    os.kill(daemon, signal.SIGSTOP)
    try:
        began = time.monotonic()
        said = hosts[0].call("macs", "--json")
    finally:
        os.kill(daemon, signal.SIGCONT)
    assert said.returncode == 1
    assert {view["host"] for view in json.loads(said.stdout)} == {"hv1"}
    assert (
        "the result contains no data from host hv2: host 'hv2' does not reply at address 192.0.2.2"
        in said.stderr
    )
    assert time.monotonic() - began < 60


def test_a_host_that_is_cut_off_is_not_waited_for_as_a_busy_one(hosts: Pair) -> None:
    """A connection that was there before is ended by the kernel, six times as soon as by a timeout."""

    def said() -> str:
        hosts[0].cli("macs")
        run("ip", "-n", "hv2", "link", "set", "under", "down")
        try:
            return hosts[0].call("macs").stderr
        finally:
            run("ip", "-n", "hv2", "link", "set", "under", "up")

    # Since Python 3.13 (gh-115627), a TLS socket raises the kernel's reason. A timeout would give neither.
    is_ended = re.compile("does not reply at address 192.0.2.2:6644: (the connection was closed|No route)")
    until(lambda: is_ended.search(said()), "it is given up")


# -- certificates ------------------------------------------------------------------------------------------


def restored(host: Host) -> Iterator[None]:
    before = {path: path.read_bytes() for path in host.pki.iterdir()}
    yield
    for path, content in before.items():
        path.write_bytes(content)


@pytest.fixture
def kept(hosts: Pair) -> Iterator[None]:
    """What becomes of hv2's certificate in a test is undone."""
    yield from restored(hosts[1])


def asks(host: Host) -> str:
    """What hv2 hears from hv1 now."""
    return host.call("flows", "--host", "hv1").stderr


@pytest.mark.usefixtures("kept")
def test_each_wrong_certificate_is_refused_in_words(hosts: Pair, tmp_path: Path) -> None:
    first, second = hosts
    assert asks(second) == ""
    authority, other = Directory(first.pki), Directory(tmp_path / "other")
    certificates.init(other)
    strange = certificates.issue(other, "hv2")._replace(ca=authority.ca.read_bytes())
    refusals = {
        "the certificate of this host has expired": expired(authority),
        "the remote host does not trust the CA that signed the certificate of this host": strange,
    }
    for said, issued in refusals.items():
        certificates.write_certificate_files(second.pki, issued)
        assert said in asks(second)
    certificates.write_certificate_files(second.pki, certificates.issue(authority, "hv9"))

    def is_rejected() -> bool:
        time.sleep(IDLE_TIMEOUT)  # A background check may have left a connection with the old certificate.
        said = first.call("flows", "--host", "hv2").stderr
        return "this host rejected the certificate of the remote host: Hostname mismatch" in said

    until(is_rejected, "hv1 rejects the certificate of another host")
    log = (first.state_dir / "daemon.log").read_text()
    reason = "the client certificate was rejected: certificate has expired"
    assert f"refused a connection from client 192.0.2.2: {reason}" in log


def expired(authority: Directory) -> certificates.IssuedCertificate:
    """As one that was issued two days ago, for a day."""
    now = certificates.datetime

    class Then(now):  # type: ignore[misc, valid-type]
        @classmethod
        def now(cls, tz: Any = None) -> Any:
            return now.now(tz) - certificates.timedelta(days=2)

    certificates.datetime = Then  # type: ignore[misc]
    try:
        return certificates.issue(authority, "hv2", days=1)
    finally:
        certificates.datetime = now  # type: ignore[misc]


def test_without_a_certificate_nobody_is_heard(hosts: Pair) -> None:
    argv = hosts[1].within("curl", "-sS", "-k", "https://192.0.2.1:6644/api/v1/hosts")
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert "certificate required" in done.stderr


def test_a_rotated_certificate_is_taken_up_and_no_connection_ends(hosts: Pair) -> None:
    first, second = hosts
    began = serial(second)
    follow = subprocess.Popen(
        ["curl", "-sSN", "--unix-socket", f"{second.run_dir}/api.sock", "http://x/api/v1/events?host=hv1"],
        stdout=subprocess.PIPE,
    )
    try:
        first.cli("pki", "rotate")
        until(lambda: serial(second) != began, "the new certificate is shown")
        assert follow.poll() is None
    finally:
        follow.terminate()
        follow.wait(30)


def serial(host: Host) -> str:
    """Of the certificate that hv1 shows."""
    asked = "openssl s_client -connect 192.0.2.1:6644 </dev/null 2>/dev/null | openssl x509 -noout -serial"
    return run(*host.within("sh", "-c", asked))


def test_name_and_database_are_options_of_a_daemon_that_runs_in_the_foreground(hosts: Pair) -> None:
    first, second = hosts
    second.kill_daemon()
    options = "--host", "hv2", "--db", second.env["VSWITCHCTL_INTENT_REMOTE"]
    argv = second.within(sys.executable, "-m", "vswitchctl.cli.main", "run", *options)
    other = {"VSWITCHCTL_HOST": "other", "VSWITCHCTL_INTENT_REMOTE": "unix:/nowhere"}
    with subprocess.Popen(argv, env=second.env | other, stderr=subprocess.DEVNULL) as daemon:
        try:
            until(lambda: first.call("flows", "--host", "hv2", "--limit", "1").returncode == 0, "hv2 answers")
            assert [view["name"] for view in first.json("show", "hosts")] == ["hv1", "hv2"]
        finally:
            daemon.terminate()
    second.cli("up")


# -- a host that goes --------------------------------------------------------------------------------------


def test_a_host_that_is_gone_is_forgotten_and_comes_back(hosts: Pair, tmp_path: Path) -> None:
    first, second = hosts
    refused = first.call("host", "forget", "hv2")
    assert (refused.returncode, refused.stderr) == (
        1,
        "error: cannot forget host 'hv2', because its daemon still replies; "
        "first stop the daemon on that host with: vswitchctl down\n",
    )
    assert second.json("down")["steps"] == ["daemon", "databases and switch"]
    assert "host 'hv2' is still used by these topologies: lan2" in first.call("host", "forget", "hv2").stderr
    argv = first.within(sys.executable, "-m", "vswitchctl.cli.main", "destroy", "lan2", "--yes")
    with subprocess.Popen(argv, env=first.env, stdout=subprocess.PIPE, text=True) as destroy:
        until(lambda: first.json("show", "topologies")[-1]["name"] == "lan1", "lan2 is not declared any more")
        assert destroy.poll() is None, "it waits for hv2"
        assert first.json("host", "forget", "hv2") == {"forgotten": "hv2"}
        said, _ = destroy.communicate(timeout=PATIENCE)
    assert (destroy.returncode, "lan2: destroyed" in said) == (0, True)
    assert [view["name"] for view in first.json("show", "hosts")] == ["hv1"]
    assert {view["host"] for view in first.json("show", "ports")} == {"hv1"}
    assert second.json("up")["steps"][-1] == "daemon"
    until(lambda: len(first.json("show", "hosts")) == 2, "hv2 is there again")
    assert "br-a" not in second.vsctl("list-br")
    file = tmp_path / "lan2.json"
    file.write_text(json.dumps(lan(2)))
    second.apply(file)
