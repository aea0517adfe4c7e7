"""The host's own interface as an uplink, on the kernel's datapath: its connections survive that."""

import contextlib
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.named_host_port import named_host_port
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

FILE = """
name: lan
tenants: {{red: {{}}}}
networks: {{site: {{tenant: red, subnets: [192.0.2.0/24]}}}}
nodes:
  br-a: {{kind: bridge}}
  wan: {{kind: uplink, interface: {device}, {networks}}}
  guest: {{kind: namespace, tenant: red, interfaces: {{eth0: {{network: site, ip: 192.0.2.11/24}}}}}}
links:
  - {{ends: [wan, br-a]}}
  - {{ends: ["guest:eth0", br-a]}}
"""

ECHO = """
import socket
listener = socket.create_server(("192.0.2.1", 7))
print("ready", flush=True)
connection, _ = listener.accept()
while data := connection.recv(100):
    connection.sendall(data)
"""


def write(directory: Path, networks: str, device: str = "eth0") -> str:
    file = directory / "lan.yaml"
    file.write_text(FILE.format(networks=networks, device=device))
    return str(file)


@contextlib.contextmanager
def host() -> Iterator[socket.socket]:
    """This machine with all that it has on eth0, and a connection of its own by that."""
    with outsider("site", "eth0", "192.0.2.1/24"), named_host_port():
        for command in (
            "address add 192.0.2.10/24 dev eth0",
            "address add 192.0.2.20/24 dev eth0 label eth0:1 valid_lft 7200 preferred_lft 3600",
            "address add 2001:db8::10/64 dev eth0 nodad",
            "route add default via 192.0.2.1 metric 50",
            "route add 198.51.100.0/24 via 192.0.2.1 src 192.0.2.20",
            "-6 route add default via 2001:db8::1",
        ):
            run("ip", *command.split())
        argv = ("ip", "netns", "exec", "site", sys.executable, "-c", ECHO)
        with subprocess.Popen(argv, stdout=subprocess.PIPE) as server:
            assert server.stdout is not None and server.stdout.readline() == b"ready\n"
            try:
                with socket.create_connection(("192.0.2.1", 7), timeout=scaled(30)) as connection:
                    yield connection
            finally:
                server.send_signal(signal.SIGKILL)


def answers(connection: socket.socket) -> bool:
    connection.sendall(b"question")
    return connection.recv(100) == b"question"


def belongings(device: str) -> tuple[list[str], list[str]]:
    """Addresses and routes that a device has, without what counts down."""
    addresses = run("ip", "-o", "address", "show", "dev", device, "scope", "global")
    routes = run("ip", "route", "show", "dev", device) + run("ip", "-6", "route", "show", "dev", device)
    plain = re.sub(r"^\d+: \S+ |\d+sec|\\", " ", addresses, flags=re.MULTILINE).replace(device, "DEVICE")
    own = [" ".join(line.split()) for line in routes.splitlines() if "fe80" not in line]
    return sorted(" ".join(line.split()) for line in plain.splitlines()), sorted(own)


def test_a_connection_of_the_host_survives_its_interface_becoming_an_uplink(
    stack: Stack, tmp_path: Path
) -> None:
    with host() as connection:
        before = belongings("eth0")
        assert len(before[0]) == 3 and len(before[1]) >= 5
        refused = stack.call("apply", write(tmp_path, "network: site"), "--yes")
        assert refused.returncode == 1 and "shared_with_host: true" in refused.stderr
        file = write(tmp_path, "network: site, shared_with_host: true")
        warnings = " ".join(stack.json("plan", file, code=2)["warnings"])
        assert "'eth0-host'" in warnings and "--confirm" in warnings and "192.0.2.10/24" in warnings

        stack.cli("apply", file, "--yes")
        assert belongings("eth0-host") == before and belongings("eth0") == ([], [])
        assert answers(connection)
        assert (
            reaches("site", "192.0.2.10") and reaches("site", "192.0.2.11") and reaches("guest", "192.0.2.10")
        )
        assert stack.json("plan", file)["changes"] == []

        # As a DHCP client does that runs on the former device.
        run("ip", "address", "add", "192.0.2.30/24", "dev", "eth0")
        until(lambda: "192.0.2.30/24" in str(belongings("eth0-host")), "what comes later moves, too")
        assert reaches("site", "192.0.2.30")
        run("ip", "address", "del", "192.0.2.30/24", "dev", "eth0-host")

        kept = stack.call("apply", write(tmp_path, "network: site"), "--yes")
        assert kept.returncode == 1 and "keep 'shared_with_host: true'" in kept.stderr
        stack.cli("destroy", "lan", "--yes")
        assert belongings("eth0") == before
        assert answers(connection) and reaches("site", "192.0.2.10")


def test_a_leased_nic_is_shared_only_if_something_can_renew_the_lease(stack: Stack, tmp_path: Path) -> None:
    file = write(tmp_path, "network: site, shared_with_host: true")
    with outsider("site", "eth0", "192.0.2.1/24"):
        run(
            "ip",
            "address",
            "add",
            "192.0.2.10/24",
            "dev",
            "eth0",
            "valid_lft",
            "7200",
            "preferred_lft",
            "7200",
        )
        before = belongings("eth0")
        for command in (("plan", file), ("apply", file, "--yes", "--confirm", "60")):
            refused = stack.call(*command)
            assert refused.returncode == 1 and "first configure DHCP for 'eth0-host'" in refused.stderr
        assert belongings("eth0") == before
        with named_host_port():
            stack.cli("apply", file, "--yes")
        assert belongings("eth0-host") == before and reaches("site", "192.0.2.10")
        stack.cli("apply", write(tmp_path, "trunk: {site: 101}, shared_with_host: true"), "--yes")
        stack.cli("destroy", "lan", "--yes")


def test_a_trunk_leaves_the_untagged_frames_to_the_host(stack: Stack, tmp_path: Path) -> None:
    with host() as connection:
        run("ip", "-n", "site", "link", "add", "link", "eth0", "name", "tagged", "type", "vlan", "id", "101")
        stack.cli("apply", write(tmp_path, "trunk: {site: 101}, shared_with_host: true"), "--yes")
        assert answers(connection) and reaches("site", "192.0.2.10")
        assert not reaches("site", "192.0.2.11", scaled(2)), "its network is behind the tag"
        stack.cli("destroy", "lan", "--yes")
        assert answers(connection)


def test_a_daemon_that_is_killed_half_way_leaves_nothing_behind(stack: Stack, tmp_path: Path) -> None:
    with host() as connection:
        before = belongings("eth0")
        stack.cli("apply", write(tmp_path, "network: site, shared_with_host: true"), "--yes", "--no-wait")
        stack.kill_daemon()
        stack.cli("up")
        until(lambda: stack.in_sync("lan"), "the host has its port")
        assert belongings("eth0-host") == before and answers(connection)
        stack.cli("destroy", "lan", "--yes", "--no-wait")
        stack.kill_daemon()
        stack.cli("up")
        until(lambda: belongings("eth0") == before, "the host has its interface again")
        assert answers(connection)


def test_another_name_of_an_interface_is_refused(stack: Stack, tmp_path: Path) -> None:
    with host():
        run("ip", "link", "property", "add", "dev", "eth0", "altname", "enp9s0")
        refused = stack.call("plan", write(tmp_path, "network: site", "enp9s0"))
        assert refused.returncode == 1 and "write 'interface: eth0'" in refused.stderr
