"""A three-tier application in audit mode, and the checks that run on both datapaths."""

import select
import socket
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import pings, until_addressed
from tests.support.waiting import PATIENCE, until
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.runtime.time_scale import scaled

SUBNET_AND_HOST = {"user": (1, 5), "intruder": (1, 6), "web": (1, 11), "app": (2, 12), "db": (2, 13)}
TIERS = ("web", "app", "db")
DENY_ALL = [{"direction": "in", "action": "deny"}, {"direction": "out", "action": "deny"}]

SILENCE_TIMEOUT = min(scaled(0.5), 4.0)
"""The seconds after which a packet that has not arrived counts as blocked."""


def address_of(node: str, version: int = 4) -> str:
    return ("10.{}.0.{}" if version == 4 else "fd00:{}::{}").format(*SUBNET_AND_HOST[node])


def tiers(audited: Iterable[str] = TIERS, **acls: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the topology. Each ACL has the name of the node that uses it."""
    nodes: dict[str, Any] = {"br-tiers": {"kind": "bridge"}}
    for name, (subnet, _) in SUBNET_AND_HOST.items():
        interface = {"network": f"net{subnet}", "ip": [f"{address_of(name)}/24", f"{address_of(name, 6)}/64"]}
        if name in acls:
            interface |= {"acls": name, "audit": name in audited}
        nodes[name] = {"kind": "namespace", "bridge": "br-tiers", "interfaces": {"eth0": interface}}
    networks = {
        f"net{n}": {
            "subnets": [f"10.{n}.0.0/24", f"fd00:{n}::/64"],
            "gateway": [f"10.{n}.0.1", f"fd00:{n}::1"],
        }
        for n in (1, 2)
    }
    routers = {"core": {"networks": list(networks)}}
    return {"name": "tiers", "networks": networks, "routers": routers, "nodes": nodes, "acls": acls}


def apply(stack: Stack, directory: Path, document: dict[str, Any], pasted: str = "") -> None:
    """Apply a topology. If there is a pasted text, that text replaces the section `acls`."""
    sections = {key: value for key, value in document.items() if not (pasted and key == "acls")}
    (directory / "tiers.yaml").write_text(yaml.safe_dump(sections) + pasted)
    stack.apply(directory / "tiers.yaml")
    until_addressed(*SUBNET_AND_HOST)
    appctl(stack, "revalidator/wait")


def socket_in(
    node: str, version: int = 4, kind: int = socket.SOCK_STREAM, protocol: int = 0
) -> socket.socket:
    family = {0: socket.AF_PACKET, 4: socket.AF_INET, 6: socket.AF_INET6}[version]
    opened = run_in_namespace(node, lambda: socket.socket(family, kind, protocol))
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    opened.settimeout(PATIENCE)
    return opened


def assert_delivers(sender: socket.socket, receiver: socket.socket, data: bytes = b"data") -> None:
    sender.send(data)
    assert receiver.recv(9000) == data


def is_silent(*receivers: socket.socket) -> bool:
    return not select.select(receivers, (), (), SILENCE_TIMEOUT)[0]


@contextmanager
def tcp(
    client: str, server: str, port: int, version: int = 4
) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Open a connection, exchange data, and yield the client's and the server's socket."""
    with socket_in(server, version) as listener, socket_in(client, version) as outgoing:
        listener.bind((address_of(server, version), port))
        listener.listen()
        outgoing.connect(listener.getsockname())
        with listener.accept()[0] as incoming:
            incoming.settimeout(PATIENCE)
            assert_delivers(outgoing, incoming)
            assert_delivers(incoming, outgoing)
            yield outgoing, incoming


@contextmanager
def udp(
    client: str, server: str, port: int, version: int = 4, size: int = 4
) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Send two datagrams and a reply, and yield the client's and the server's socket."""
    with (
        socket_in(server, version, socket.SOCK_DGRAM) as incoming,
        socket_in(client, version, socket.SOCK_DGRAM) as outgoing,
    ):
        incoming.bind((address_of(server, version), port))
        outgoing.connect(incoming.getsockname())
        incoming.connect(outgoing.getsockname())
        for sender, receiver in ((outgoing, incoming), (outgoing, incoming), (incoming, outgoing)):
            assert_delivers(sender, receiver, bytes(size))
        yield outgoing, incoming


def scan(client: str, server: str, ports: Iterable[int], expected: set[int], version: int = 4) -> None:
    """Check that exactly the expected ports reply to a SYN. The reset of a closed port is a reply."""
    with ExitStack() as sockets:
        probes = {sockets.enter_context(socket_in(client, version)): port for port in ports}
        for probe, port in probes.items():
            probe.setblocking(False)
            probe.connect_ex((address_of(server, version), port))
        for probe in (probe for probe, port in probes.items() if port in expected):
            assert select.select([probe], (), (), PATIENCE)[0], f"port {probes[probe]} does not reply"
        assert is_silent(*(probe for probe, port in probes.items() if port not in expected))


def counts_of(view: dict[str, Any]) -> dict[str, int]:
    """Return the counts of a record, with keys such as 'in 10.1.0.5 tcp 80'."""
    counts = {}
    for entry in view["entries"]:
        words = [entry[key] for key in ("direction", "peer", "protocol", "port", "icmp_type", "kind")]
        counts[" ".join(str(word) for word in words if word not in (None, "connection"))] = entry["count"]
    return counts


def assert_record(stack: Stack, node: str, expected: dict[str, int]) -> None:
    """Wait until the switch has counted the packets, and compare the whole record."""
    with suppress(AssertionError):
        until(lambda: counts_of(stack.get(f"/acl-audits/{node}")) == expected, "the counts have arrived")
    appctl(stack, "revalidator/wait")
    counts = counts_of(stack.get(f"/acl-audits/{node}"))
    assert counts == expected, counts


def use_the_application() -> None:
    with tcp("user", "web", 443), tcp("web", "app", 8080, 6), tcp("app", "db", 5432), udp("app", "db", 8125):
        assert pings("web", address_of("app"))


def check_audit_then_enforce(stack: Stack, directory: Path) -> None:
    """Record the application's traffic, paste the suggested rules, enforce them, and scan the tiers."""
    acls, ports = dict.fromkeys(TIERS, DENY_ALL), (22, 80, 443, 5432, 8080, 8125)
    apply(stack, directory, tiers(**acls))
    for _ in range(3):
        use_the_application()
    inbound, outbound = ("fd00:1::11 tcp 8080", "10.1.0.11 icmp 8"), ("tcp 5432", "udp 8125")
    assert_record(
        stack, "app", {f"in {key}": 3 for key in inbound} | {f"out 10.2.0.13 {key}": 3 for key in outbound}
    )
    texts = [stack.cli("acl", "suggest", tier).removeprefix("acls:\n") for tier in TIERS]
    assert "from: {interface: 'app:eth0'}, protocol: tcp, ports: [5432]}" in texts[2], texts
    scan("intruder", "db", ports, set(ports))

    with (
        tcp("app", "db", 5432) as wanted,
        tcp("intruder", "db", 22) as shell,
        udp("intruder", "db", 99) as stream,
    ):
        apply(stack, directory, tiers((), **acls), "acls:\n" + "".join(texts))
        assert_delivers(*reversed(wanted))
        assert_delivers(*wanted)
        for sender, receiver in (shell, reversed(shell)):
            sender.send(b"blocked")
            assert is_silent(receiver)

        def has_stream_ended() -> bool:
            stream[1].send(b"only the server sends")
            return is_silent(stream[0]) or not stream[0].recv(100)

        until(has_stream_ended, "the UDP connection of the intruder is blocked")

    use_the_application()
    for tier in TIERS:
        scan("intruder", tier, ports, set())
    scan("user", "web", ports, {443})
    scan("web", "app", ports, {8080}, 6)
    scan("web", "db", ports, set())
    until(
        lambda: "cookie" not in stack.ofctl("dump-flows", "br-tiers", "table=128"), "the entries are deleted"
    )
    until(lambda: not any((stack.state_dir / "audit").iterdir()), "the files are deleted")
