"""Capture the packets of a namespace. The scenario runs on both datapaths."""

import stat
import subprocess
import sys
from contextlib import AbstractContextManager
from itertools import product
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic.captures import (
    ECHO_REPLY,
    ECHO_REQUEST,
    Background,
    find_tcpdumps,
    read_echoes,
    started,
)
from tests.support.traffic.pings import pings, until_pinged

TOPOLOGY = """
name: seen
networks: {lan: {subnets: [10.1.0.0/24]}}
nodes:
  br-seen: {kind: bridge}
  server: {kind: namespace, bridge: br-seen, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24}}}
  client: {kind: namespace, bridge: br-seen, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24}}}
  other: {kind: namespace, bridge: br-seen, interfaces: {eth0: {network: lan, ip: 10.1.0.3/24}}}
"""
SERVER, OTHER = "10.1.0.1", "10.1.0.3"
COMMAND = (sys.executable, "-m", "vswitchctl.cli.main", "capture")


def apply_topology(stack: Stack, directory: Path) -> None:
    file = directory / "seen.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    until_pinged("client", SERVER, "the server replies")


def capturing(stack: Stack, *arguments: str) -> AbstractContextManager[Background]:
    command = [*COMMAND, "server", *arguments]
    return started(
        subprocess.Popen(command, env=stack.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    )


def ping_server(count: int, *options: str) -> str:
    """Send pings at intervals of 2 ms, and return the output of ping."""
    return run("ip", "netns", "exec", "client", "ping", "-n", "-i0.002", "-c", str(count), *options, SERVER)


def check_file_has_only_the_pings_of_the_endpoint(stack: Stack, directory: Path) -> None:
    file = directory / "server.pcap"
    with capturing(stack, "icmp", "--count", "40", "-w", str(file)) as capture:
        assert find_tcpdumps()
        assert pings("client", OTHER)
        ping_server(20)
        assert "40 packets captured, 0 dropped" in capture.wait()
    assert read_echoes(file) == dict.fromkeys(product((ECHO_REQUEST, ECHO_REPLY), range(1, 21)), 1)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert not find_tcpdumps()
