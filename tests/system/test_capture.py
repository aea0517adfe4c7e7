"""`vswitchctl capture` on one host: its outputs, its filters, its reports of loss and its processes."""

import json
import os
import re
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.capture import (
    COMMAND,
    SERVER,
    apply_topology,
    capturing,
    check_file_has_only_the_pings_of_the_endpoint,
    ping_server,
)
from tests.support.traffic.background_ping import pinging
from tests.support.traffic.captures import find_tcpdumps, read_echoes
from tests.support.traffic.pings import pings
from tests.support.waiting import PATIENCE, until
from vswitchctl.api_client.login import login_name
from vswitchctl.diagnostics.capture.service import MAX_CAPTURES
from vswitchctl.drivers.processes.pidfile import wait_exit


@pytest.fixture(scope="module")
def site(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    apply_topology(shared, tmp_path_factory.mktemp("capture"))
    return shared


def find_tcpdump(site: Stack) -> int:
    """Return the PID of the daemon's only tcpdump, which must have dropped its privileges."""
    guard = run("pgrep", "--parent", str(site.daemon_pid()), "-f", "guard.py").strip()
    return int(run("pgrep", "--parent", guard, "--euid", "tcpdump"))


def await_no_tcpdump() -> None:
    until(lambda: not find_tcpdumps(), "tcpdump has exited")


@pytest.mark.ci
@pytest.mark.both_datapaths
def test_the_file_has_only_the_pings_of_the_endpoint(site: Stack, tmp_path: Path, datapath: str) -> None:
    assert site.vsctl("get", "bridge", "br-seen", "datapath_type") == datapath
    check_file_has_only_the_pings_of_the_endpoint(site, tmp_path)
    assert 'POST "/api/v1/captures/server" 200' in site.log()
    result = f'by="user {login_name()}" captured "seen/server:eth0" filter="icmp" packets=40 dropped=0'
    until(lambda: result in site.log(), "the audit log has the result")


def test_packets_are_printed_as_they_arrive(site: Stack) -> None:
    with capturing(site, "icmp", "and", "src", SERVER) as capture:
        assert pings("client", SERVER)
        capture.wait_for("IP 10.1.0.1 > 10.1.0.2: ICMP echo reply")
        assert "1 packet captured, 0 dropped" in capture.stop(number=signal.SIGINT)


def test_the_time_limit_ends_an_idle_capture(site: Stack) -> None:
    lines = site.cli("capture", "seen/server:eth0", "udp port 9", "--seconds", "0.1", "--json").splitlines()
    last = json.loads(lines[-1])
    assert (last["done"], last["packets"], last["error"]) == (True, 0, "")


def test_standard_output_and_the_api_deliver_plain_pcap(site: Stack, tmp_path: Path) -> None:
    with pinging("client", SERVER, "-c", "1000"), site.http() as http:
        piped = subprocess.check_output([*COMMAND, "server", "icmp", "-c3", "-s64", "-w", "-"], env=site.env)
        options = {"filter": "icmp", "count": 3, "snaplen": 64, "format": "pcap"}
        downloaded = http.post("/captures/server", json=options).raise_for_status().content
    assert len(piped) == len(downloaded) == 24 + 3 * (16 + 64) and piped[:24] == downloaded[:24]
    (tmp_path / "both.pcap").write_bytes(piped + downloaded[24:])
    assert read_echoes(tmp_path / "both.pcap").total() == 6


@pytest.mark.parametrize(
    "text", ["-w{}", "--version", "-c1", "icmp; touch {}", "$(touch {})", "`touch {}`", "ip) or (ip", "ip\0"]
)
def test_a_filter_is_neither_an_option_nor_a_command(site: Stack, tmp_path: Path, text: str) -> None:
    with site.http() as http:
        reply = http.post("/captures/server", json={"filter": text.format(tmp_path / "x"), "seconds": 1})
    assert reply.status_code == 400 and "the filter is invalid" in reply.json()["detail"]
    assert not list(tmp_path.iterdir())


def test_a_valid_filter_may_begin_with_a_dash(site: Stack) -> None:
    with pinging("client", SERVER, "-c", "1000"):
        assert "ICMP echo" in site.cli("capture", "server", "-c1", "--", "-len != 0 and icmp")


@pytest.mark.parametrize(
    ("arguments", "error"),
    [(("sever",), "'server'"), (("server", "tcp port"), "syntax error"), (("server", "-c0"), "--count")],
)
def test_a_refused_capture_keeps_the_file(site: Stack, tmp_path: Path, arguments: tuple, error: str) -> None:
    file = tmp_path / "earlier.pcap"
    file.write_text("earlier")
    refused = site.call("capture", *arguments, "-w", str(file))
    assert refused.returncode == 1 and error in refused.stderr, refused.stderr
    assert file.read_text() == "earlier"


def test_packets_that_the_kernel_drops_are_reported(site: Stack) -> None:
    with capturing(site, "icmp", "-w", os.devnull) as capture:
        os.kill(tcpdump := find_tcpdump(site), signal.SIGSTOP)
        try:
            ping_server(500, "-q")
        finally:
            os.kill(tcpdump, signal.SIGCONT)
        assert re.search(r"captured, [1-9]\d* dropped", capture.stop(exit_code=1))


def test_a_failed_tcpdump_is_reported_and_restarted(site: Stack) -> None:
    with capturing(site, "icmp") as capture:
        os.kill(find_tcpdump(site), signal.SIGKILL)
        capture.wait_for("warning: packets may be missing, because tcpdump had to be restarted")
        assert pings("client", SERVER)
        capture.wait_for("ICMP echo reply")
        capture.stop(exit_code=1)


def test_an_incomplete_pcap_download_fails(site: Stack) -> None:
    options = {"format": "pcap", "filter": "icmp", "count": 1}
    with site.http() as http, http.stream("POST", "/captures/server", json=options) as reply:
        os.kill(find_tcpdump(site), signal.SIGKILL)
        with pinging("client", SERVER, "-c", "1000"), pytest.raises(httpx.RemoteProtocolError):
            reply.read()


def test_captures_are_limited_and_end_with_their_connections(site: Stack) -> None:
    options = {"format": "pcap", "filter": "udp port 9"}
    with site.http() as http, ExitStack() as streams:
        for _ in range(MAX_CAPTURES):
            streams.enter_context(http.stream("POST", "/captures/server", json=options)).raise_for_status()
        assert http.post("/captures/server", json={"seconds": 1}).status_code == 409
        assert http.post("/captures:stop", json={"id": "guessed"}).status_code == 404
    await_no_tcpdump()


def test_an_idle_capture_ends_with_the_client_or_with_the_reader_of_its_output(site: Stack) -> None:
    with capturing(site, "udp port 9") as killed, capturing(site, "udp port 9") as unread:
        killed.process.kill()
        unread.process.stdout.close()
        assert unread.process.wait(PATIENCE) == 1
    await_no_tcpdump()
    until(lambda: not run("pgrep", "-f", "/tcpdump -n -l -r -", check=False), "the decoders have exited")


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_an_idle_tcpdump_does_not_survive_the_daemon(site: Stack, number: int) -> None:
    with capturing(site, "udp port 9") as capture:
        assert find_tcpdump(site)
        os.kill(daemon := site.daemon_pid(), number)
        try:
            assert "error: " in capture.wait(exit_code=1)
            await_no_tcpdump()
            assert wait_exit(daemon, PATIENCE)
        finally:
            site.cli("up")
