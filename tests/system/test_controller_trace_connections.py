"""On random flows and groups of a controller, `trace` agrees with the pings and connections of Linux."""

import fcntl
import re
import socket
import struct
import termios
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from random import Random

import networkx as nx
import pytest
import yaml

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios import random_flows as made
from tests.support.scenarios.uncached_switch import UncachedSwitch
from tests.support.traffic.frames import socket_in
from tests.support.traffic.pings import until_addressed
from vswitchctl.drivers.netlink.neighbours import forget_neighbours
from vswitchctl.drivers.netns import run_in_namespace

GRAPH = nx.path_graph(3)
"""It has no cycle, because ARP has no TTL that would end a loop."""
TRACES_PER_ROUND = 10
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}


def address(host: int, version: int) -> str:
    return made.address(host) if version == 4 else f"fd00::{host + 1}"


def random_flow(random: Random, ports: int) -> str:
    host = random.choice(list(GRAPH))
    tcp = random.choice(("tcp", "tcp6"))
    flags = random.choice(("0x02", "0x12", "0x10", "0x18", "+syn", "-syn", "+psh", "+ack-psh"))
    side = random.choice(("src", "dst"))
    mac = made.mac(host)
    rewrite_by_match = {
        "arp": f"set_field:{mac}->arp_sha",
        "arp,arp_op=1": f"set_field:{address(host, 4)}->arp_tpa",
        "arp,arp_op=2": f"set_field:{address(host, 4)}->arp_spa",
        f"icmp6,icmpv6_type={random.choice((128, 129, 135, 136))}": "dec_ttl",
        f"icmp,icmp_type={random.choice((0, 8))}": f"set_field:{address(host, 4)}->ip_dst",
        f"tcp,tcp_flags={flags}": "set_field:ff:ff:ff:ff:ff:ff->eth_dst",
        f"tcp6,tcp_flags={flags}": "dec_ttl",
        f"{tcp},tp_{side}={random.choice(('80', '1/1', '0/2', '0x8000/0x8000'))}": "set_field:4->ip_dscp",
        "ipv6,ipv6_label=1/1": "dec_ttl",
        f"dl_{side}={mac},vlan_tci=0": "push_vlan:0x8100,set_field:4101->vlan_vid",
        f"ip,nw_{side}={address(host, 4)}": f"set_field:{mac}->eth_dst",
    }
    match, rewrite = random.choice(list(rewrite_by_match.items()))
    entry = random.choice(("", f"in_port={random.randint(1, ports)},"))
    actions = ["drop", "goto_table:1", f"output:{random.randint(1, ports)}", f"group:{random.randint(1, 3)}"]
    return f"{entry}{match},actions={random.choice([*actions, *[f'{rewrite},FLOOD'] * 2])}"


def install(stack: Stack, file: Path, random: Random, bridge: str, ports: int) -> None:
    a, b = random.sample(range(1, ports + 1), 2)
    lines = [
        "flow delete",
        "group delete group_id=all",
        f"group add group_id=1,type=all,bucket=output:{a},bucket=output:{b}",
        f"group add group_id=2,type=ff,bucket=watch_port:99,output:99,bucket=watch_port:{a},output:{a}",
        f"group add group_id=3,type=select,bucket=output:{a},bucket=actions=FLOOD",
        "flow add priority=0,actions=FLOOD",
        f"flow add table=1,{random.choice(('ip', 'ipv6', 'arp', ''))},actions=FLOOD",
        *(f"flow add priority={priority},{random_flow(random, ports)}" for priority in (1, 2, 3)),
    ]
    file.write_text("\n".join(lines) + "\n")
    stack.ofctl("bundle", bridge, str(file))


def pings(settle: Callable[[], None], source: int, to: int, version: int) -> bool:
    """Use the socket that `ping` uses, which saves its wait for a reply that cannot come."""
    protocol, kind = (socket.IPPROTO_ICMP, 8) if version == 4 else (socket.IPPROTO_ICMPV6, 128)
    with socket_in(f"h{source}", FAMILIES[version], socket.SOCK_DGRAM, protocol) as client:
        client.setblocking(False)
        client.sendto(bytes([kind]) + bytes(15), (address(to, version), 0))
        settle()
        with suppress(BlockingIOError):
            return bool(client.recv(100))
    return False


def connects(settle: Callable[[], None], source: int, to: int, version: int, source_port: int) -> bool:
    """Open a connection, and send data in both directions, which must be acknowledged."""
    with ExitStack() as cleanup, suppress(BlockingIOError, ConnectionError):

        def prepare(end: socket.socket) -> socket.socket:
            end.setblocking(False)
            end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            end.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            return cleanup.enter_context(end)

        listener = prepare(socket_in(f"h{to}", FAMILIES[version], socket.SOCK_STREAM))
        listener.bind((address(to, version), 80))
        listener.listen()
        client = prepare(socket_in(f"h{source}", FAMILIES[version], socket.SOCK_STREAM))
        client.bind((address(source, version), source_port))
        client.connect_ex((address(to, version), 80))
        settle()
        server = prepare(listener.accept()[0])
        for sender, receiver in ((client, server), (server, client)):
            receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            sender.send(b"data")
            settle()
            receiver.recv(100)
            if any(fcntl.ioctl(sender, termios.TIOCOUTQ, bytes(4))):
                return False
        return True
    return False


def apply(stack: Stack, folder: Path) -> None:
    document = made.topology(GRAPH, f"unix:{folder}/none.sock")
    document["networks"]["lan"]["subnets"].append("fd00::/64")
    for host in GRAPH:
        interface = document["nodes"][f"h{host}"]["interfaces"]["eth0"]
        interface["ip"] = [interface["ip"], f"{address(host, 6)}/64"]
    (folder / "sdn.yaml").write_text(yaml.safe_dump(document))
    stack.apply(folder / "sdn.yaml")
    for host in GRAPH:
        run("ip", "netns", "exec", f"h{host}", "sysctl", "net.ipv4.ping_group_range=0 0")
        until_addressed(f"h{host}")


def empty_caches() -> None:
    for host in GRAPH:
        addresses = [address(other, 4) for other in GRAPH] + [address(other, 6) for other in GRAPH]
        run_in_namespace(f"h{host}", partial(forget_neighbours, "eth0", addresses))


def meet_conditions(sentence: str, port: int) -> int:
    """Make true what a trace has assumed and nothing else, and return the port for the client."""
    chooses_labels = "the flow label is 0" not in sentence
    setting = Path("/proc/sys/net/ipv6/auto_flowlabels")
    for host in GRAPH:
        run_in_namespace(f"h{host}", partial(setting.write_text, str(int(chooses_labels))))
    assumed = re.search(r"the client's port is (\d+)", sentence)
    return int(assumed[1]) if assumed else port


def classify(view: dict) -> str:
    """Return the answer of a trace for the case that its conditions are met."""
    way = view.get("obstacle") or view.get("back") or view["forth"]
    if way["verdict"] == "unknown":
        return "unknown"
    if view["delivered"] or (view["uncertain"] and way["verdict"] == "delivered"):
        return "works"
    if any(path["verdict"] == "delivered" for path in way["paths"]) or way["untraced_paths"]:
        return "by hash"
    return f"needs {way['packet'].partition(',')[0].removesuffix('6')}" if view.get("obstacle") else "lost"


@pytest.mark.parametrize(
    "traces", [150, pytest.param(5000, marks=[pytest.mark.soak, pytest.mark.timeout(1800)])]
)
def test_a_trace_succeeds_exactly_if_a_real_connection_works(
    stack: Stack, tmp_path: Path, traces: int
) -> None:
    random = Random(traces)
    apply(stack, tmp_path)
    wrong = []
    tally = Counter[str]()
    works = False
    with ExitStack() as cleanup, stack.http() as http:
        settle = UncachedSwitch(stack, cleanup).settle
        for number in range(traces):
            if number % TRACES_PER_ROUND == 0:
                for bridge, links in GRAPH.degree:
                    install(stack, tmp_path / "flows", random, f"s{bridge}", links + 1)
            if random.random() < 0.5 or not works:
                empty_caches()
            source, to = random.sample(list(GRAPH), 2)
            version = random.choice((4, 6))
            request = {"source": f"h{source}", "to": f"h{to}", "version": version}
            port = 0
            if random.random() < 0.6:
                port = random.randrange(32768, 50000)
                request |= {"protocol": "tcp", "port": 80} | random.choice(({}, {"source_port": port}))
            response = http.post("/trace", json=request)
            assert response.is_success, response.text + stack.log()[-3000:]
            view = response.json()
            answer = classify(view)
            port = meet_conditions(view["sentence"], port)
            if "port" in request:
                works = connects(settle, source, to, version, port)
            else:
                works = pings(settle, source, to, version)
            settle()
            tally[answer] += 1
            if view["uncertain"]:
                tally["conditional"] += 1
            if answer not in ("unknown", "by hash") and works != (answer == "works"):
                flows = [stack.ofctl("dump-flows", f"s{bridge}", "--no-stats") for bridge in GRAPH]
                wrong.append("\n".join([f"{number}, {request}: {view['sentence']}", *flows]))
    print(tally, len(wrong), *wrong[:8], sep="\n")
    assert not wrong
    assert tally.keys() >= {"works", "lost", "needs arp", "needs icmp", "needs tcp", "conditional"}
    assert tally["conditional"] + tally["by hash"] < traces / 3
    assert not tally["unknown"]
