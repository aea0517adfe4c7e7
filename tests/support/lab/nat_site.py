"""A lab whose hosts share a NAT gateway, with a router outside."""

import json
import socket
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from tests.support.installed.sockets import connect, listen, open_socket
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.waiting import until
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load

TOPOLOGY = """
name: site
hosts: [hv1, hv2]
networks:
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  outside: {subnets: 198.51.100.0/24, gateway: 198.51.100.10}
routers:
  edge:
    networks: [db]
    outside: outside
    nat: 198.51.100.10
    floating: {198.51.100.11: public}
    routes: [{to: default, via: 198.51.100.1}]
nodes:
  rack: {kind: lan, interface: eno2, trunk: {outside: 100, db: 102}, hosts: all}
  guest: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.11/24}}}
  public: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.13/24}}}
  neighbour: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: db, ip: 10.2.0.12/24}}}
"""
WITH_APP = (
    TOPOLOGY.replace("\nnetworks:", "\nnetworks:\n  app: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}")
    .replace("[db]", "[db, app]")
    .replace("db: 102", "db: 102, app: 103")
)
"""Release 0.9.0 sends its heartbeats in the network whose name comes first."""

THREE_HOSTS = """
name: site
hosts: [hv1, hv2, hv3]
networks:
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  mail: {subnets: 10.4.0.0/24, gateway: 10.4.0.1}
  office: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}
  outside: {subnets: 198.51.100.0/24, gateway: 198.51.100.10}
  wan: {subnets: 192.0.2.0/24, gateway: 192.0.2.10}
routers:
  edge:
    networks: [db, mail]
    outside: outside
    nat: 198.51.100.10
    floating: {198.51.100.11: public}
    routes: [{to: default, via: 198.51.100.1}]
  other:
    networks: [office]
    outside: wan
    nat: 192.0.2.10
    routes: [{to: default, via: 192.0.2.1}]
nodes:
  rack:
    kind: lan
    interface: eno2
    trunk: {outside: 100, wan: 101, db: 102, mail: 104, office: 105}
    hosts: all
  guest: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.11/24}}}
  public: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.13/24}}}
  neighbour: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: db, ip: 10.2.0.12/24}}}
  postbox: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: mail, ip: 10.4.0.11/24}}}
  desk: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: office, ip: 10.5.0.11/24}}}
"""
"""Both NAT routers fail over from hv3 to hv2, and then to hv1."""

SERVER = "203.0.113.5"
FLOATING = "198.51.100.11"
FIRST = "hv2"
SECOND = "hv1"


class NatSite(Lab):
    def __init__(self, directory: Path, text: str = TOPOLOGY, order: Sequence[str] = (FIRST, SECOND)) -> None:
        file = directory / "site.yaml"
        file.write_text(text)
        for router in shared_routers(load(file).require()):
            assert [one.host for one in router.order] == list(order)
        super().__init__(file)
        self.order = order
        self.site = Site(self)

    def connect_router(self) -> None:
        self.site.start()
        self.site.machine("router", 100, "198.51.100.1/24", f"{SERVER}/32")
        # Like a hardware router, this one does not ask for an address again by itself.
        timeout = "net.ipv4.neigh.eth0.base_reachable_time_ms=7200000"
        self.site.run("ip", "netns", "exec", "router", "sysctl", "-qw", timeout)
        until(self.nat_works, "both hosts reach the outside")

    def nat_works(self) -> bool:
        ping = "ping", "-c1", "-W1", SERVER
        guests = {"hv1": "guest", "hv2": "neighbour"}
        return all(self.succeeds(host, "ip", "netns", "exec", node, *ping) for host, node in guests.items())

    def changes(self, host: str, network: str = "outside") -> list[dict[str, str]]:
        events = self.api(host, "/events:latest?kind=gateway&host=.")
        own = [event for event in events if event["entity"] == f"networks/{network}"]
        return sorted(own, key=lambda event: event["number"])

    def is_active(self, host: str, network: str = "outside") -> bool:
        return [event["kind"] for event in self.changes(host, network)][-1:] == ["gateway.taken"]

    def active_hosts(self, network: str = "outside") -> list[str]:
        return [host for host in self.order if self.is_active(host, network)]

    def wait_for_active(self, host: str, network: str = "outside") -> None:
        until(lambda: self.active_hosts(network) == [host], f"only {host} translates", scaled(40))

    def apply(self, text: str) -> str:
        self.file.write_text(text)
        return " ".join(self.output("hv1", "vswitchctl", "apply", str(self.file), "--yes").split())

    def gateway_health(self) -> dict[tuple[str, str], str]:
        views = json.loads(self.output("hv1", "vswitchctl", "show", "health", "--json"))
        return {(view["host"], view["entity"]): view["health"] for view in views if view["kind"] == "gateway"}

    def dropping(self, *matches: str, table: str = "switch") -> AbstractContextManager[None]:
        """Make the physical switch drop the frames that one of the matches of nftables selects.

        Nested blocks need different names for their `table`.
        """
        return self._filtering(table, {"forward": matches})

    def without_vlan(self, host: str, vlan: int) -> AbstractContextManager[None]:
        """Take a VLAN off a host's switch port, which then learns no addresses in it either.

        A Linux bridge learns before its hook `forward`, so `dropping` lets the host draw addresses to itself.
        """
        port = f"uplink{host[-1]}-0"
        drops = {
            "prerouting": [f"iifname {port} vlan id {vlan}"],
            "forward": [f"oifname {port} vlan id {vlan}"],
        }
        return self._filtering("switch", drops)

    @contextmanager
    def _filtering(self, table: str, drops_by_hook: Mapping[str, Sequence[str]]) -> Iterator[None]:
        commands = [f"add table bridge {table}"]
        for hook, matches in drops_by_hook.items():
            commands.append(f"add chain bridge {table} at_{hook} {{ type filter hook {hook} priority 0; }}")
            commands += [f"add rule bridge {table} at_{hook} {match} drop" for match in matches]
        self.site.run("nft", "; ".join(commands))
        try:
            yield
        finally:
            self.site.run("nft", f"delete table bridge {table}")

    @contextmanager
    def old_download(self, node: str = "guest") -> Iterator[None]:
        """Open one connection before the block, and check afterwards that the server reaches the client."""
        guest = self.machine(SECOND).path(f"/run/netns/{node}")
        with (
            listen(self.site.namespace("router"), SERVER, 0) as server,
            connect(guest, *server.getsockname(), scaled(10)) as client,
            server.accept()[0] as accepted,
        ):
            yield
            accepted.sendall(b".")
            assert client.recv(1) == b"."

    @contextmanager
    def downloads(self, node: str = "guest", router: str = "router") -> Iterator[None]:
        """Open connections throughout the block, and check afterwards that the server reaches every client.

        The clients never send, because their packets would recreate a lost translation.
        """
        stop = threading.Event()
        pairs: list[tuple[socket.socket, socket.socket]] = []
        guest = self.machine(SECOND).path(f"/run/netns/{node}")
        with ExitStack() as stack:
            server = stack.enter_context(listen(self.site.namespace(router), SERVER, 0))

            def open_connections() -> None:
                while not stop.wait(0.1) and len(pairs) < 450:
                    client = stack.enter_context(open_socket(guest))
                    client.connect(server.getsockname())
                    pairs.append((client, stack.enter_context(server.accept()[0])))

            with ThreadPoolExecutor(1) as thread:
                opening = thread.submit(open_connections)
                try:
                    until(lambda: len(pairs) > 3, "some connections are open")
                    yield
                finally:
                    stop.set()
                opening.result()
            for _, accepted in pairs:
                accepted.sendall(b".")
            for number, (client, _) in enumerate(pairs):
                received = b""
                with suppress(OSError):
                    received = client.recv(1)
                assert received == b".", f"connection {number} of {len(pairs)} is lost"


@contextmanager
def unplugged(lab: NatSite, port: str) -> Iterator[None]:
    lab.site.run("ip", "link", "set", port, "down")
    try:
        yield
    finally:
        lab.site.run("ip", "link", "set", port, "up")
