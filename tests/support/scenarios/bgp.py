"""Runs the BGP examples of docs/how-to/route-between-networks.md with real BIRD daemons."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.documents import block
from tests.support.installed.sockets import accept, connect, listen
from tests.support.scenarios.manual_networks import bgp_example
from tests.support.waiting import PATIENCE, until
from vswitchctl.runtime.time_scale import scaled

SITE_CONFIGURATION = block("bird", "router id 10.255.0.3;")
RACK_CONFIGURATION = block("bird", "router id 10.255.0.1;")
SERVICE_COMMANDS = block("sh", "mkdir -p /etc/systemd/system/bird.service.d")
SHOW_SESSIONS = block("sh", "birdc show protocols")
SHOW_ROUTES = "ip route show proto bird"
PINGS = ["ping -c 1 10.1.0.12", "ping -c 1 203.0.113.18"]
LEARNED_ROUTES = block("text", "10.1.0.0/24 via 10.255.0.2").splitlines()

NAMESPACES = Path("/run/netns")
RACK = NAMESPACES / "rack"
OFFICE_SERVER, INTERNET_SERVER = "172.16.0.5", "192.0.2.5"


def run_in(namespace: Path, script: str, *, check: bool = True) -> str:
    return run("nsenter", f"--net={namespace}", "sh", "-ec", script, check=check)


class Bird:
    """The files of a BIRD daemon."""

    def __init__(self, directory: Path) -> None:
        self.configuration, self.socket = directory / "bird.conf", directory / "bird.ctl"

    def run(self, command: str) -> str:
        """Run a `birdc` command of the guide."""
        program, *arguments = command.split()
        return run(program, "-s", str(self.socket), *arguments)


@contextmanager
def running_bird(namespace: Path, configuration: str) -> Iterator[Bird]:
    with tempfile.TemporaryDirectory() as directory:
        bird = Bird(Path(directory))
        bird.configuration.write_text(configuration)
        process = subprocess.Popen(
            ["nsenter", f"--net={namespace}", "bird", "-f", "-c", bird.configuration, "-s", bird.socket]
        )
        try:
            until(
                lambda: process.poll() is not None or run_in(namespace, "ss -Hnlt sport = 179"),
                "BIRD listens",
            )
            assert process.poll() is None, "BIRD did not start"
            yield bird
        finally:
            process.terminate()
            process.wait(PATIENCE)


def learned_routes(router: Path = RACK) -> list[str]:
    return [line.strip() for line in run_in(router, SHOW_ROUTES).splitlines()]


@contextmanager
def rack_namespace() -> Iterator[Callable[[int], None]]:
    """Create the rack's router. Yield a function that cables it to the network namespace of a process."""
    unplug = "for device in eth0 eth1; do ip link delete $device || true; done"

    def plug_cables(pid: int) -> None:
        run_in(RACK, unplug)
        for port, nic, address in (("eth0", "eno1", "10.255.0.1"), ("eth1", "eno2", "198.51.100.1")):
            run_in(RACK, f"ip link add {port} up type veth peer name {nic} netns {pid}")
            run_in(RACK, f"ethtool -K {port} tx off; ip address add {address}/24 dev {port}")

    run("ip", "netns", "add", RACK.name)
    try:
        for server in (OFFICE_SERVER, INTERNET_SERVER):
            run_in(RACK, f"ip link set lo up; ip address add {server} dev lo")
        yield plug_cables
    finally:
        run_in(RACK, unplug)
        run("ip", "netns", "delete", RACK.name)


def gets_reply(ping: str) -> bool:
    return " 1 received" in run_in(RACK, f"{ping} -W {scaled(1):.0f}", check=False)


def check_learned_routes(namespaces: Path = NAMESPACES) -> None:
    """Check that the rack's router learns the routes, and that connections in both directions use them."""
    until(lambda: learned_routes() == LEARNED_ROUTES, "the rack's router learns both routes")
    for ping in PINGS:
        until(lambda ping=ping: gets_reply(ping), ping)
    for client, server, source in (
        ("web2", OFFICE_SERVER, "10.1.0.12"),
        ("web2", INTERNET_SERVER, "203.0.113.17"),
        ("web1", INTERNET_SERVER, "203.0.113.18"),
    ):
        with (
            listen(RACK, server, 8000) as listener,
            connect(namespaces / client, server, 8000, PATIENCE),
            accept(listener) as connection,
        ):
            assert connection.getpeername()[0] == source


def check_guide(stack: Stack, directory: Path) -> None:
    """Check that packets reach the subnet and the NAT addresses exactly while BIRD announces them."""
    file = directory / "announced.yaml"
    file.write_text(bgp_example())
    with rack_namespace() as plug_cables:
        plug_cables(os.getpid())
        stack.apply(file)
        with running_bird(RACK, RACK_CONFIGURATION):
            assert not any(map(gets_reply, PINGS))
            with running_bird(NAMESPACES / "bgp1", SITE_CONFIGURATION) as bird:
                check_learned_routes()
                assert bird.run(SHOW_SESSIONS).count("Established") == 2
                bird.configuration.write_text(SITE_CONFIGURATION.replace("route 10.1.0.0/24 blackhole;", ""))
                bird.run(block("sh", "birdc configure"))
                until(lambda: learned_routes() == LEARNED_ROUTES[1:], "BIRD withdraws only the subnet")
            until(lambda: not learned_routes(), "the routes end with the sessions")
            assert not any(map(gets_reply, PINGS))
        stack.cli("destroy", "announced", "--yes")
