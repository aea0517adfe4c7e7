"""Web servers that fail on demand behind a port forward, and a client that sees which servers reply."""

import itertools
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.installed.sockets import assert_echoes, listen, open_socket
from tests.support.scenarios.outsiders import outsider
from tests.support.waiting import until
from vswitchctl.pipeline.client_shares import port_offset
from vswitchctl.runtime.time_scale import scaled

TOPOLOGY = """
name: balanced
tenants: {shop: {}, site: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    tenant: shop
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    forwards:
      - {port: 80, to: [web1, web2, web3], check: /healthz}
      - {port: 81, to: ["web1:80", "web2:80", "web3:80"], check: tcp}
acls:
  clients:
    - {direction: in, action: allow, protocol: tcp, ports: 80, from: {cidr: 198.51.100.0/24}}
    - {direction: out, action: deny}
nodes:
  br-edge: {kind: bridge}
  br-web: {kind: bridge}
  lb-web: {kind: linux-bridge, network: web}
  wan-out: {kind: uplink, interface: wan-out, network: wan}
  web1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: clients}}}
  web2: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: clients}}}
  web3: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
links:
  - {ends: [wan-out, br-edge]}
  - {ends: [br-edge, br-web]}
  - {ends: [lb-web, br-web]}
  - {ends: ["web1:eth0", br-web]}
  - {ends: ["web2:eth0", br-web]}
  - {ends: ["web3:eth0", lb-web]}
"""
"""The network has no DHCP, the ACL denies the gateway, and the NAT bridge has no endpoint of its own."""

ADDRESS, HTTP_CHECKED, TCP_CHECKED = "198.51.100.10", 80, 81
TARGETS = frozenset({"web1", "web2", "web3"})
NAMESPACES = Path("/run/netns")
CLIENT = NAMESPACES / "isp"
CLIENT_ADDRESS, BUCKETS = "198.51.100.1", 16

IP_MINTTL = 21
"""The socket option from linux/in.h. Linux silently drops TCP segments with a lower TTL (RFC 5082)."""

_port_blocks = itertools.cycle(range(2048, 32768, 2 * BUCKETS))


class WebServer:
    """A server that replies to `GET /` with its name and to `GET /healthz` with `status`.

    If a client sends any other line, the server echoes that line and all following lines.
    """

    def __init__(self, namespace: Path) -> None:
        self.status = 200
        self.is_endless = False
        self.probe_sources: list[str] = []
        self._namespace = namespace
        self._listener: socket.socket | None = None
        self.repair()

    def repair(self) -> None:
        self.status, self.is_endless = 200, False
        if self._listener is None:
            self._listener = listen(self._namespace, "", 80)
            self._listener.settimeout(None)
            threading.Thread(target=self._accept, args=[self._listener], daemon=True).start()
        self._listener.setsockopt(socket.IPPROTO_IP, IP_MINTTL, 0)

    def close(self) -> None:
        """Close the port. The open connections continue."""
        if self._listener is not None:
            self._listener.shutdown(socket.SHUT_RDWR)
            self._listener = None

    def silence(self) -> None:
        """Ignore all new connections."""
        assert self._listener is not None
        self._listener.setsockopt(socket.IPPROTO_IP, IP_MINTTL, 255)

    def _accept(self, listener: socket.socket) -> None:
        with listener, suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=listener.accept(), daemon=True).start()

    def _serve(self, connection: socket.socket, peer: tuple[str, int]) -> None:
        connection.settimeout(scaled(300))
        with connection, suppress(OSError):
            data = connection.recv(1000)
            if data.startswith(b"GET /healthz "):
                self.probe_sources.append(peer[0])
                connection.sendall(b"HTTP/1.1 %d Status\r\n" % self.status)
                while self.is_endless:
                    connection.sendall(b"Header: value\r\n" * 100)
                connection.sendall(b"\r\n")
            elif data.startswith(b"GET / "):
                connection.sendall(f"HTTP/1.0 200 OK\r\n\r\n{self._namespace.name}\n".encode())
            else:
                while data:
                    connection.sendall(data)
                    data = connection.recv(1000)


@contextmanager
def _client_sockets(client: Path) -> Iterator[list[socket.socket]]:
    """Yield one socket for each bucket of a port forward. They are in order for `CLIENT_ADDRESS`."""
    first_port = next(_port_blocks)
    with ExitStack() as stack:
        sockets = [stack.enter_context(open_socket(client)) for _ in range(BUCKETS)]
        for bucket, connection in enumerate(sockets):
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            connection.bind(("", first_port + port_offset(CLIENT_ADDRESS, bucket, BUCKETS)))
        yield sockets


def replying_targets(client: Path, port: int, timeout: float = scaled(30)) -> set[str]:
    """Open a connection in each bucket, and return the names of the servers that reply and of the errors."""

    def fetch_name(connection: socket.socket) -> str:
        connection.settimeout(timeout)
        try:
            connection.connect((ADDRESS, port))
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            with connection.makefile() as reply:
                return reply.read().strip().rpartition("\n")[2]
        except OSError as error:
            return type(error).__name__

    with _client_sockets(client) as sockets, ThreadPoolExecutor(BUCKETS) as threads:
        return set(threads.map(fetch_name, sockets))


def wait_for_targets(client: Path, port: int, names: frozenset[str] | set[str], timeout: float = 1) -> None:
    """Wait until all new connections succeed, and reach exactly the named servers."""
    until(lambda: replying_targets(client, port, scaled(timeout)) == names, f"port {port} leads to {names}")


def assert_targets_within_five_seconds(client: Path, port: int, names: set[str]) -> None:
    """Check that new connections reach exactly the named servers, at most 5 seconds from now."""
    started_at = time.monotonic()
    while (elapsed := time.monotonic() - started_at) < 4.6:
        if replying_targets(client, port, timeout=0.1) == names:
            print(f"port {port} leads to {sorted(names)} after {elapsed:.1f} s")
            return
        time.sleep(0.1)
    # A slow reply must not fail the test. The first packet of a connection selects its target.
    time.sleep(max(0, started_at + 4.9 - time.monotonic()))
    assert replying_targets(client, port) == names


@contextmanager
def lasting_connections(client: Path, port: int, buckets: slice = slice(None)) -> Iterator[None]:
    """Open a connection in each bucket, and check after the block that all connections still work."""
    with _client_sockets(client) as sockets:
        for connection in sockets[buckets]:
            connection.connect((ADDRESS, port))
            assert_echoes(connection, "before")
        yield
        for connection in sockets[buckets]:
            assert_echoes(connection, "after")


def check_waiting_clients_are_freed(servers: dict[str, WebServer]) -> None:
    """Connect while a target is silent and still in use. Each repeated SYN has the same source port."""
    with lasting_connections(CLIENT, HTTP_CHECKED):
        servers["web1"].silence()
        assert replying_targets(CLIENT, HTTP_CHECKED) == {"web2", "web3"}
        servers["web1"].repair()


@contextmanager
def balanced(stack: Stack, file: Path, text: str = TOPOLOGY) -> Iterator[dict[str, WebServer]]:
    """Apply the topology, and yield the servers when all of them get connections."""
    file.write_text(text)
    with outsider("isp", "wan-out", "198.51.100.1/24"):
        stack.apply(file)
        with ExitStack() as running:
            servers = {name: running.enter_context(closing(WebServer(NAMESPACES / name))) for name in TARGETS}
            repair_all(stack, servers)
            yield servers
        stack.cli("destroy", "balanced", "--yes")


def repair_all(stack: Stack, servers: dict[str, WebServer]) -> None:
    for server in servers.values():
        server.repair()
    until(lambda: {row["health"] for row in stack.get("/nat") if row["check"]} == {"ok"}, "all targets pass")
    for port in (HTTP_CHECKED, TCP_CHECKED):
        wait_for_targets(CLIENT, port, TARGETS)


def check_failure_and_return(servers: dict[str, WebServer]) -> None:
    """Let two targets fail and return. No connection breaks when its bucket moves to another target."""
    with lasting_connections(CLIENT, HTTP_CHECKED):
        servers["web1"].close()
        servers["web3"].status = 500
        wait_for_targets(CLIENT, HTTP_CHECKED, {"web2"})
        wait_for_targets(CLIENT, TCP_CHECKED, {"web2", "web3"})
    with lasting_connections(CLIENT, HTTP_CHECKED):
        servers["web1"].repair()
        servers["web3"].repair()
        wait_for_targets(CLIENT, HTTP_CHECKED, TARGETS)
        wait_for_targets(CLIENT, TCP_CHECKED, TARGETS)
    assert set(servers["web1"].probe_sources) == {"10.1.0.1"}
