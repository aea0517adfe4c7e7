"""Connections outlive a restart of Open vSwitch that forgets them, whichever side speaks first."""

import select
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.acl import process
from tests.support.simulation.reference import Packet
from tests.support.soak.markers import once_on_kernel
from tests.support.traffic import packets
from tests.support.traffic.frames import heard_until, packet_socket, socket_in
from tests.support.traffic.pings import until_addressed, until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

DB, APP = ("10.9.0.11", "fd00:9::11"), ("10.9.0.12", "fd00:9::12")
DB_MAC, APP_MAC = "02:00:00:00:09:11", "02:00:00:00:09:12"
LAN = f"""
name: forgotten
tenants: {{red: {{}}}}
networks: {{fg: {{tenant: red, subnets: [10.9.0.0/24, "fd00:9::/64"]}}}}
nodes:
  fg-a: {{kind: bridge}}
  fg-b: {{kind: bridge}}
  fg-db:
    kind: namespace
    tenant: red
    interfaces: {{eth0: {{network: fg, mac: "{DB_MAC}", ip: [{DB[0]}/24, "{DB[1]}/64"], acls: db}}}}
  fg-app:
    kind: namespace
    tenant: red
    interfaces: {{eth0: {{network: fg, mac: "{APP_MAC}", ip: [{APP[0]}/24, "{APP[1]}/64"], acls: app}}}}
links: [{{ends: ["fg-db:eth0", fg-a]}}, {{ends: ["fg-app:eth0", fg-b]}}, {{ends: [fg-a, fg-b]}}]
acls:
"""
SERVED = """
  db:
    - {direction: in, action: allow, protocol: tcp, ports: [5432]}
    - {direction: in, action: allow, protocol: icmp}
"""
POLICIES = {
    "the client accepts no connections": SERVED + "  app: [{direction: in, action: deny}]\n",
    "the server may open no connections": SERVED
    + "    - {direction: out, action: deny}\n"
    + "  app: [{direction: in, action: deny}, {direction: out, action: allow}]\n",
    "both reject": SERVED
    + "    - {direction: out, action: reject}\n"
    + "  app: [{direction: in, action: reject}]\n",
}
SERVER = """
import socket, sys
listeners = [socket.create_server((address, 5432), family=family)
             for address, family in (("0.0.0.0", socket.AF_INET), ("::", socket.AF_INET6))]
print("ready", flush=True)
talking = [listener.accept()[0] for listener in listeners]
print("open", flush=True)
sys.stdin.readline()
for one in talking:
    one.sendall(b"result")
sys.stdin.read()
"""
CLIENT = """
import socket, sys
with socket.create_connection((sys.argv[1], 5432), 10) as talking:
    talking.settimeout(20)
    try:
        print(talking.recv(100).decode(), flush=True)
    except OSError as error:
        print(error, flush=True)
"""


@pytest.fixture
def lan(stack: Stack, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Stack]:
    file = tmp_path / "forgotten.yaml"
    file.write_text(LAN + POLICIES[request.param])
    stack.apply(file)
    until_addressed("fg-db", "fg-app")
    yield stack


@pytest.mark.parametrize("lan", once_on_kernel(POLICIES), indirect=True)
def test_who_was_asked_speaks_first_after_a_restart(lan: Stack) -> None:
    with ExitStack() as ending:
        server, asking = connected_before_a_restart(lan, ending)
        send(server)
        assert [one.stdout.readline() for one in asking if one.stdout] == ["result\n"] * 2
    known = lan.json("conns", "fg-app:eth0", "--protocol", "tcp")
    assert {(one["direction"], one["denied"]) for one in known} == {("out", False)}, "as they were opened"


@pytest.mark.parametrize("lan", ["the client accepts no connections"], indirect=True)
@pytest.mark.soak_on_kernel
def test_a_client_that_cannot_answer_is_asked_again(lan: Stack) -> None:
    """As a virtual machine in its switch-over: the server repeats its segment, and that asks anew."""
    with ExitStack() as ending:
        server, asking = connected_before_a_restart(lan, ending)
        blackhole = "blackhole", f"{DB[0]}/32"
        run("ip", "-n", "fg-app", "route", "add", *blackhole)
        send(server)
        until(lambda: waiting(lan), "the client was asked")
        run("ip", "-n", "fg-app", "route", "del", *blackhole)
        assert [one.stdout.readline() for one in asking if one.stdout] == ["result\n"] * 2


def connected_before_a_restart(
    lan: Stack, ending: ExitStack
) -> tuple[subprocess.Popen[str], list[subprocess.Popen[str]]]:
    """A server and its clients, by IPv4 and IPv6; the switch has lost their connections."""
    server = ending.enter_context(process("fg-db", SERVER))
    assert server.stdout is not None
    assert server.stdout.readline() == "ready\n"
    asking = [ending.enter_context(process("fg-app", CLIENT, address)) for address in DB]
    assert server.stdout.readline() == "open\n"
    kill(int((lan.rundir / "ovs-vswitchd.pid").read_text()))
    lan.cli("up")
    appctl(lan, "dpctl/flush-conntrack")  # The kernel datapath keeps its connections across the restart.
    until_pinged("fg-app", DB[0], "the switch forwards again")
    return server, asking


@pytest.mark.parametrize("port", [5432, 5433], ids=["allowed", "forbidden"])
@pytest.mark.parametrize("server_speaks_first", [True, False])
def test_a_first_acl_judges_an_older_connection_in_its_direction(stack, tmp_path, port, server_speaks_first):
    file = tmp_path / "forgotten.yaml"
    unfiltered = LAN.replace(", acls: app", "")
    file.write_text(unfiltered.replace(", acls: db", "").removesuffix("acls:\n"))
    stack.apply(file)
    until_addressed("fg-db", "fg-app")
    with ExitStack() as ending:
        listener, client = (
            ending.enter_context(socket_in(node, socket.AF_INET, socket.SOCK_STREAM))
            for node in ("fg-db", "fg-app")
        )
        listener.bind((DB[0], port))
        listener.listen()
        client.settimeout(10)
        client.connect((DB[0], port))
        server = ending.enter_context(listener.accept()[0])
        file.write_text(unfiltered + SERVED)
        stack.apply(file)
        if server_speaks_first:
            server.sendall(b"news")
            assert client.recv(100) == b"news"
        client.sendall(b"query")
        arrived = select.select([server], [], [], 10 if port == 5432 else 3)[0]
        assert bool(arrived) == (port == 5432)


def send(server: subprocess.Popen[str]) -> None:
    assert server.stdin is not None
    server.stdin.write("\n")
    server.stdin.flush()


def waiting(lan: Stack) -> bool:
    """Whether the client has yet to confirm the connection by IPv4."""
    known = lan.json("conns", "fg-app:eth0", "--protocol", "tcp")
    return any(one["denied"] and DB[0] in one["original"].values() for one in known)


@pytest.mark.parametrize(
    ("lan", "told"), [(name, name == "both reject") for name in POLICIES], indirect=["lan"]
)
def test_a_scan_in_the_middle_of_no_connection_learns_nothing(lan: Stack, told: bool) -> None:
    """The interface is asked whether it has such a connection, and its answer is not for the sender."""
    scan = packets.frame(Packet(DB_MAC, APP_MAC, 6, DB[0], APP[0], 5432, 40000, step="ack"))
    echo = packets.frame(Packet(APP_MAC, DB_MAC, 1, APP[0], DB[0], 7, 7, icmp_type=8))
    with packet_socket("fg-db", "eth0") as db, packet_socket("fg-app", "eth0") as app:
        db.send(scan)
        came, reset = set[bytes](), b""
        while not reset:
            data, address = app.recvfrom(65535)
            if address[2] != socket.PACKET_OUTGOING:
                came.add(data)
            elif is_reset(data):
                reset = data
        assert scan not in came
        app.send(echo)
        assert any(map(is_reset, heard_until(db, echo))) == told


@pytest.mark.parametrize("lan", ["the server may open no connections"], indirect=True)
def test_who_may_open_nothing_has_peers_asked_only_by_ports_that_they_may_open(lan: Stack) -> None:
    with packet_socket("fg-db", "eth0") as db, packet_socket("fg-app", "eth0") as app:
        for port in (9999, 5432):
            db.send(packets.frame(Packet(DB_MAC, APP_MAC, 6, DB[0], APP[0], port, 40000, step="ack")))
        asked, reset = set[int](), False
        while not reset:
            data, address = app.recvfrom(65535)
            if address[2] == socket.PACKET_OUTGOING:
                reset = is_reset(data)
            elif data[12:14] == b"\x08\x00" and data[23] == 6:
                asked.add(int.from_bytes(data[34:36], "big"))
        assert asked == {5432}


def is_reset(frame: bytes) -> bool:
    """Whether it is a TCP segment of IPv4 without options, and resets."""
    return frame[12:14] == b"\x08\x00" and frame[23] == 6 and bool(frame[47] & 4)
