"""Address translation on a physical LAN of three hosts: by which host, and connections that survive it."""

import json
import re
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from openflow_apps.switching.learning import rarp_announcement
from tests.support.commands import run
from tests.support.lab.exit_host import namespace
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.scenarios.nat import ASK
from tests.support.traffic import line_stream as lines
from tests.support.traffic.frames import socket_in
from tests.support.traffic.held_connections import HeldConnection, hold_connection
from tests.support.waiting import until, until_no_problems
from vswitchctl.drivers.conntrack.select import REFRESH_INTERVAL
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.features.lan.uplink_timers import LISTEN_TIME, PROBATION_TIME
from vswitchctl.features.nat.traffic_notices import COPY_INTERVAL
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load

HOSTS = {"red-1": "hv1", "red-2": "hv2", "red-3": "hv3", "blue-1": "hv1", "blue-2": "hv3"}
SEEN = {"red-1": "198.51.100.10", "red-2": "198.51.100.11", "red-3": "198.51.100.10"} | dict.fromkeys(
    ("blue-1", "blue-2"), "198.51.100.20"
)
"""The address that each machine has outside."""

OUTSIDE = "203.0.113.1"
PROGRAM = sys.executable, lines.__file__

Process = subprocess.Popen[str]


class NatLab(Lab):
    """The lab, and a machine outside."""

    def __init__(self) -> None:
        super().__init__(Path(__file__).with_name("nat.yaml"))
        self.site = Site(self)
        self.topology = load(self.file).require()

    def inside(self, node: str, *argv: str, host: str = "") -> list[str]:
        """A command in a namespace of the topology."""
        return [*self._inside(host or HOSTS[node]), "ip", "netns", "exec", node, *argv]

    def outside(self, *argv: str) -> list[str]:
        return self.site.command("ip", "netns", "exec", "router", *argv)

    def translating(self) -> str:
        """The host that the outside has for the address of red's machines."""
        self.site.pings("router", SEEN["red-1"])
        said = self.site.run("ip", "-n", "router", "neigh", "show", SEEN["red-1"])
        mac = re.search(r"lladdr (\S+)", said)
        uplinks = {self.topology.lan_gateway_mac("wan", f"rack-br-{host}"): host for host in HOSTS.values()}
        return uplinks.get(mac[1], "") if mac else ""

    def copied(self, active: str, *ports: str) -> bool:
        """Whether the next host in line knows translated connections to these ports."""
        order = [one.host for one in shared_routers(self.topology)[0].order]
        said = self.conntrack(order[order.index(active) + 1])
        return all(f"dport={port}" in said for port in ports)

    def conntrack(self, host: str) -> str:
        return self.run(host, "sh", "-c", "OVS_RUNDIR=/run/vswitchctl/ovs ovs-appctl dpctl/dump-conntrack")

    def apply(self, text: str) -> None:
        command = 'printf %s "$0" >/run/nat.yaml && vswitchctl apply /run/nat.yaml --yes'
        self.run("hv1", "sh", "-c", command, text)


@pytest.fixture(scope="module")
def lab() -> Iterator[NatLab]:
    it = NatLab()
    with ExitStack() as stack:
        stack.callback(it.down)
        it.up()
        it.site.start()
        it.site.machine("router", 104, "198.51.100.1/24", f"{OUTSIDE}/32")
        until(lambda: it.translating() != "", "a host translates")
        yield it


def start(stack: ExitStack, argv: list[str]) -> Process:
    process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def started(stack: ExitStack, said: str, *argvs: list[str]) -> list[Process]:
    """Programs of lines.py, once each has said this."""
    found = [start(stack, argv) for argv in argvs]
    for process in found:
        assert process.stdout is not None and process.stdout.readline() == f"{said}\n"
    return found


def end(running: dict[str, Process]) -> dict[str, str]:
    """Whether each connection went on until now."""
    return {name: process.communicate("\n", timeout=60)[0].strip() for name, process in running.items()}


FORGED_SYNS = 30
CONNECT = f"""
import socket, sys
target = sys.argv[1], int(sys.argv[2])
for _ in range({FORGED_SYNS}):
    with socket.socket() as forged:
        forged.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        forged.bind(("10.1.0.11", 0))
        forged.setblocking(False)
        forged.connect_ex(target)
with socket.socket() as honest:
    honest.settimeout(30)
    honest.connect_ex(target)
"""
"""This program sends SYNs from the address of red-1, and then waits for the reply to an honest SYN."""


def test_no_host_lets_in_packets_with_an_inside_source(lab: NatLab) -> None:
    def received_segments(node: str) -> int:
        counters = run(*lab.inside(node, "grep", "^Tcp:", "/proc/net/snmp"))
        names, values = (line.split() for line in counters.splitlines())
        return int(values[names.index("InSegs")])

    for node, port in (("red-2", "80"), ("red-3", "8080")):
        before = received_segments(node)
        run(*lab.outside(sys.executable, "-c", CONNECT, SEEN[node], port))
        assert 0 < received_segments(node) - before < FORGED_SYNS / 2, node


def test_a_denial_holds_for_a_sender_that_another_host_translates(lab: NatLab) -> None:
    """The senders are red-1 with the pool's address, and red-2 with a floating IP."""
    entrances = {"red-1": (SEEN["red-2"], "80"), "red-2": (SEEN["red-3"], "8080")}

    def is_refused(node: str, address: str, port: str) -> bool:
        """No server listens, so a reset shows that the packet has arrived."""
        said = run(*lab.inside(node, sys.executable, "-c", ASK, str(scaled(1)), f"{address}:{port}"))
        return "ConnectionRefusedError" in said

    for node, entrance in entrances.items():
        until(lambda sender=node, to=entrance: is_refused(sender, *to), f"{node} is admitted")
    document = yaml.safe_load(lab.file.read_text())
    document["acls"]["served"].insert(
        0, {"direction": "in", "action": "deny", "from": {"network": "red-web"}}
    )
    try:
        lab.apply(yaml.safe_dump(document, sort_keys=False))
        for address, port in entrances.values():
            assert is_refused("blue-1", address, port)
            for node in entrances:
                assert not is_refused(node, address, port), (node, port)
        assert json.loads(lab.run("hv1", "vswitchctl", "verify", "nat-site", "--json"))["differences"] == []
    finally:
        lab.apply(lab.file.read_text())


def test_a_new_denial_blocks_an_open_connection_that_another_host_translates(lab: NatLab) -> None:
    document = yaml.safe_load(lab.file.read_text())
    denial = {"direction": "in", "action": "deny", "from": {"network": "red-web"}}
    document["acls"]["served"].insert(0, denial)
    with ExitStack() as stack:

        def open_tcp(node: str) -> socket.socket:
            path = namespace(lab, HOSTS[node], node)
            return stack.enter_context(socket_in(path, socket.AF_INET, socket.SOCK_STREAM))

        def hold(client: str, server: str, port: int) -> HeldConnection:
            destination = SEEN[server], port
            return stack.enter_context(hold_connection(open_tcp(client), open_tcp(server), destination, 80))

        blocked = hold("red-1", "red-2", 80), hold("red-2", "red-3", 8080)
        kept = hold("blue-1", "red-2", 80), hold("blue-1", "red-3", 8080)
        stack.callback(lab.apply, lab.file.read_text())
        lab.apply(yaml.safe_dump(document, sort_keys=False))
        for connection in blocked:
            assert not connection.carries_reply(), connection
            assert not connection.carries_request(), connection
        for connection in kept:
            assert connection.carries_reply(), connection


def test_every_host_reaches_the_outside_lan_directly_and_announces_new_addresses(lab: NatLab) -> None:
    lab.site.machine("desk", 104, "198.51.100.50/24")
    run(*lab.outside("sysctl", "-qw", "net.ipv4.ip_forward=0"))
    document = yaml.safe_load(lab.file.read_text())
    document["routers"]["blue"] |= {"nat": "198.51.100.21", "floating": {"198.51.100.22": "blue-2"}}
    for number in (1, 2, 3):
        interfaces = {"eth0": {"network": "wan", "ip": f"198.51.100.6{number}/24"}}
        document["nodes"][f"public-{number}"] = {
            "kind": "namespace",
            "tenant": "site",
            "interfaces": interfaces,
        }
        document["links"].append({"ends": [f"public-{number}:eth0", f"br-hv{number}"]})
    holders = {"198.51.100.21": lab.translating(), "198.51.100.22": HOSTS["blue-2"]}
    for address in holders:
        lab.site.run(*f"ip -n desk neigh add {address} lladdr 02:00:00:00:09:09 dev eth0 nud stale".split())

    def announced() -> bool:
        return all(
            lab.topology.lan_gateway_mac("wan", f"rack-br-{host}")
            in lab.site.run("ip", "-n", "desk", "neigh", "show", address)
            for address, host in holders.items()
        )

    try:
        lab.apply(yaml.safe_dump(document, sort_keys=False))
        until(announced, "the hosts have announced the new addresses")
        for node in HOSTS:
            for number in (50, 61, 62, 63):
                run(*lab.inside(node, "ping", "-c1", "-i0.3", "-w30", f"198.51.100.{number}"))
        assert json.loads(lab.run("hv1", "vswitchctl", "verify", "nat-site", "--json"))["differences"] == []
        for node in ("red-1", "red-3"):
            assert "would carry a reply" in lab.run("hv1", "vswitchctl", "trace", node, "198.51.100.62")
    finally:
        lab.apply(lab.file.read_text())


def test_nat_keeps_working_when_the_switch_of_a_standby_host_restarts(lab: NatLab) -> None:
    """The restarted host must not take over, because the first host has no daemon to undo the damage."""
    active, standby, _ = (one.host for one in shared_routers(lab.topology)[0].order)

    def count_takeovers(network: str) -> int:
        events = lab.api(standby, "/events:latest?kind=gateway&host=.")
        return sum(
            event["kind"] == "gateway.taken" and f"'{network}'" in event["message"] for event in events
        )

    def awaits_copies() -> bool:
        views = lab.api(standby, "/health?host=.")
        return any("cannot copy the NAT connections" in view.get("reason", "") for view in views)

    def unreachable_nodes() -> list[str]:
        ping = "ping", "-c1", "-W1", OUTSIDE
        return [
            node for node, host in HOSTS.items() if not lab.succeeds(host, "ip", "netns", "exec", node, *ping)
        ]

    until(lambda: lab.translating() == active, "the first host translates")
    until_no_problems(unreachable_nodes, "all nodes reach the outside")
    # The standby host comes first for 'red-web', and takes that gateway back once it has the connections.
    returns = count_takeovers("red-web")
    takeovers = count_takeovers("wan")
    try:
        lab.ok("fail", "daemon", active)
        lab.machine(standby).kill("ovs")
        until(awaits_copies, "the restarted host waits for the connections")
        time.sleep(PROBATION_TIME + LISTEN_TIME)
        assert count_takeovers("wan") == takeovers
        # Linux would soon ask for the address again, but other routers keep an announced MAC for hours.
        announced_mac = lab.topology.lan_gateway_mac("wan", f"rack-br-{standby}")
        lab.site.run(*f"ip -n router neigh replace {SEEN['red-1']} lladdr {announced_mac} dev eth0".split())
        until_no_problems(unreachable_nodes, "all nodes still reach the outside", scaled(10))
    finally:
        lab.site.run(*f"ip -n router neigh del {SEEN['red-1']} dev eth0".split())
        lab.ok("heal")
        until(lambda: lab.in_sync(active) and lab.translating() == active, "the first host is back")
    until(lambda: count_takeovers("red-web") > returns, "the restarted host has returned")
    assert count_takeovers("wan") == takeovers


def test_connections_go_on_when_the_host_that_translates_them_fails_and_is_back(lab: NatLab) -> None:
    active = lab.translating()
    left = [node for node, host in HOSTS.items() if host != active]
    with ExitStack() as stack, lab.site.moves() as moved:
        servers = [lab.inside(node, *PROGRAM, "serve", "80") for node in ("red-2", "red-3")]
        started(stack, "ready", lab.outside(*PROGRAM, "serve", "9000"), *servers)
        argvs = {node: lab.inside(node, *PROGRAM, "hear", OUTSIDE, "9000") for node in left}
        argvs["floating"] = lab.outside(*PROGRAM, "hear", SEEN["red-2"], "80")
        argvs["forward"] = lab.outside(*PROGRAM, "hear", SEEN["red-3"], "8080")
        running = dict(zip(argvs, started(stack, "open", *argvs.values()), strict=True))
        peers = lab.site.run("ip", "netns", "exec", "router", "ss", "-Htn", "sport = :9000")
        seen = re.findall(r"(198\.51\.100\.\d+):\d+\s*$", peers, re.M)
        assert sorted(seen) == sorted(SEEN[node] for node in left)
        views = json.loads(lab.run("hv3", "vswitchctl", "conns", "red-3", "--port", "9000", "--json"))
        assert [view["reply"]["destination"] for view in views if view["router"]] == [SEEN["red-3"]]

        ports = re.findall(r"198\.51\.100\.[12]0:(\d+)\s*$", peers, re.M)
        assert len(ports) == 2
        until(lambda: lab.copied(active, "8080", *ports), "the next host in line copied them")
        lab.machine(active).cut_power()
        until(lambda: lab.translating() not in ("", active), "another host translates")
        time.sleep(1)
        lab.ok("heal")
        until(lambda: lab.translating() == active, "the first host translates again")
        ends = {name: process.communicate("\n", timeout=60)[0].strip() for name, process in running.items()}
        assert set(ends.values()) == {"on"}, ends
    assert max(moved.values()) <= 2, "one way and back"


def test_a_standby_host_does_not_restore_the_connections_of_a_moved_floating_ip(lab: NatLab) -> None:
    """The first holder is the target of a forward, so the active host translates its floating IP."""
    active, standby, _ = (one.host for one in shared_routers(lab.topology)[0].order)
    until(lambda: lab.translating() == active, "the first host translates")
    document = yaml.safe_load(lab.file.read_text())

    def give_address_to(node: str) -> None:
        document["routers"]["red"]["floating"]["198.51.100.12"] = node
        lab.apply(yaml.safe_dump(document, sort_keys=False))

    def has_copy() -> bool:
        return "reply=(src=10.1.0.13,dst=198.51.100.1,sport=5353" in lab.conntrack(standby)

    def send_and_look() -> bool:
        run(*lab.outside("bash", "-c", "echo >/dev/udp/198.51.100.12/5353"))
        return has_copy()

    try:
        give_address_to("red-3")
        until(send_and_look, "the standby host has copied the connection")
        give_address_to("red-1")
        until(lambda: not has_copy(), "the copy has ended", 10)
        time.sleep(REFRESH_INTERVAL + COPY_INTERVAL)
        assert not has_copy()
    finally:
        lab.apply(lab.file.read_text())


def test_copies_end_on_hosts_that_miss_the_end_or_stop_copying(lab: NatLab) -> None:
    active, standby, last = (one.host for one in shared_routers(lab.topology)[0].order)
    until(lambda: lab.translating() == active, "the first host translates")

    def open_ports(host: str) -> set[str]:
        return set(re.findall(r"dport=(900[12])\).*ESTABLISHED", lab.conntrack(host)))

    node = next(name for name in ("red-1", "red-3", "blue-1") if HOSTS[name] != standby)
    with ExitStack() as stack:
        stack.callback(lab.ok, "heal")
        ports = "9001", "9002"
        started(stack, "ready", *(lab.outside(*PROGRAM, "serve", port) for port in ports))
        clients = (lab.inside(node, *PROGRAM, "hear", OUTSIDE, port) for port in ports)
        closing, staying = started(stack, "open", *clients)
        until(lambda: open_ports(standby) == set(ports), "the standby host has copied the connections")
        lab.ok("fail", "daemon", standby)
        lab.ok("fail", "uplink", standby)
        until(lambda: open_ports(last) == set(ports), "the last host has become the standby host")
        assert end({"closing": closing}) == {"closing": "on"}
        until(lambda: open_ports(active) == {"9002"}, "the connection is closed")
        lab.ok("heal")
        until(lambda: open_ports(standby) == {"9002"}, "the standby host has only the open connection")
        until(lambda: not open_ports(last), "the last host has deleted its copies")
        assert end({"staying": staying}) == {"staying": "on"}


def test_another_host_verifies_on_request(lab: NatLab) -> None:
    view = lab.api("hv1", "/topologies/nat-site:verify?host=hv2&from=blue-1&to=blue-2")
    assert view["proof"]["asked"] == view["proof"]["of"] > 0


SEND_FRAMES = """
import socket, sys
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
    for frame in sys.argv[1:]:
        sender.sendto(bytes.fromhex(frame), (socket.if_nameindex()[-1][1], 0))
"""


def test_nat_soon_works_again_after_another_system_has_announced_its_macs(lab: NatLab) -> None:
    """A standby host announces them if it misses the heartbeats for a moment."""
    node = next(name for name in ("red-1", "red-3") if HOSTS[name] != lab.translating())

    def pings() -> bool:
        return " 0% packet loss" in run(*lab.inside(node, "ping", "-c1", "-W1", OUTSIDE), check=False)

    routers = lab.topology.routers.items()
    hops = [lab.topology.nat_hop_mac(name, route.via) for name, router in routers for route in router.routes]
    frames = [rarp_announcement(int(mac.replace(":", ""), 16)).hex() for mac in hops]
    for _ in range(3):
        until(pings, "the outside replies", 10)
        run(*lab.outside(sys.executable, "-c", SEND_FRAMES, *frames))
    until(pings, "the outside replies", 10)
