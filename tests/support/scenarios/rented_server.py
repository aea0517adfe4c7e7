"""Turns a network namespace into a rented server: one NIC, one /32, one /64 and one permitted MAC address."""

import json
import socket
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.support.commands import run
from tests.support.traffic.frames import socket_in
from vswitchctl.runtime.time_scale import scaled

HOST, PROVIDER = "/proc/self/ns/net", "provider"
HOST4, HOST6, HOST_MAC = "203.0.113.10", "2001:db8:1::2", "02:00:00:00:71:10"
FAR4, FAR6 = "198.51.100.80", "2001:db8:ffff::80"
PEER = "198.51.100.81"
"""The tunnel address of another host, which is somewhere behind the provider."""
ROUTED, RESOLVED = "192.0.2.9", "203.0.113.77"
"""Two additional addresses. The provider routes the first to the host, and uses ARP for the second."""

PROVIDER_SETUP = f"""
ip link set lo up
ip address add 203.0.113.1/24 dev down0
ip address add fe80::1/64 dev down0 nodad
ip link set down0 up
for address in {FAR4} {FAR6} {PEER}; do ip address add $address dev lo; done
ip route add {ROUTED} via {HOST4}
ip route add 2001:db8:1::/64 dev down0
ip route add 2001:db8:2::/64 via {HOST6} dev down0 onlink
nft add table inet provider
nft add chain inet provider macs '{{ type filter hook prerouting priority -400; }}'
nft add rule inet provider macs iifname down0 ether saddr != {HOST_MAC} drop
ethtool -K down0 tx off
"""
"""The provider resolves the addresses of the first /64 with neighbour discovery, and routes the second."""

HOST_SETUP = f"""
ip link set eth0 address {HOST_MAC} up
ip address add {HOST4}/32 dev eth0
ip route add default via 203.0.113.1 dev eth0 onlink
ip address add {HOST6}/64 dev eth0 nodad
ip route add ::/0 via fe80::1 dev eth0
"""


@contextmanager
def provider():
    run("ip", "netns", "add", PROVIDER)
    try:
        run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "down0", "netns", PROVIDER)
        run("ip", "netns", "exec", PROVIDER, "sh", "-ec", PROVIDER_SETUP)
        run("sh", "-ec", HOST_SETUP)
        yield
    finally:
        run("ip", "link", "delete", "eth0")
        run("ip", "netns", "delete", PROVIDER)


@contextmanager
def serving(*namespaces, port=80):
    """Run TCP and UDP servers that reply with the name of their namespace and the address of the client."""

    def serve(server, name):
        with suppress(OSError):
            while True:
                if server.type == socket.SOCK_DGRAM:
                    _, client = server.recvfrom(100)
                    if client is None:
                        return
                    server.sendto(f"{name} saw {client[0].removeprefix('::ffff:')}".encode(), client)
                else:
                    connection, client = server.accept()
                    with connection:
                        connection.sendall(f"{name} saw {client[0].removeprefix('::ffff:')}".encode())

    def stop(server):
        with suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)

    with ExitStack() as stack:
        for namespace in namespaces:
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                server = stack.enter_context(socket_in(namespace, socket.AF_INET6, kind, 0))
                server.settimeout(None)
                server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                server.bind(("::", port))
                if kind == socket.SOCK_STREAM:
                    server.listen()
                thread = threading.Thread(
                    target=serve, args=(server, "host" if namespace == HOST else namespace)
                )
                thread.start()
                stack.callback(thread.join)
                stack.callback(stop, server)
        yield


def ask(namespace, address, port=80, *, seconds=10.0, kind=socket.SOCK_STREAM, source=""):
    """Return the reply of a server, or '' if none arrives."""
    with socket_in(namespace, socket.AF_INET6 if ":" in address else socket.AF_INET, kind, 0) as client:
        client.settimeout(scaled(seconds) if seconds > 1 else seconds)
        client.bind((source, 0))
        with suppress(OSError):
            client.connect((address, port))
            if kind == socket.SOCK_DGRAM:
                client.send(b"?")
            return client.recv(100).decode()
    return ""


def datagrams_that_arrive(sender, receiver, *addresses, port=4789):
    """Send a datagram to each address, and return the addresses whose datagram the receiver gets."""
    with socket_in(receiver, socket.AF_INET6, socket.SOCK_DGRAM, 0) as server:
        server.bind(("::", port))
        server.settimeout(1)
        for address in addresses:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            with socket_in(sender, family, socket.SOCK_DGRAM, 0) as client:
                client.sendto(address.encode(), (address, port))
        arrived = set()
        with suppress(TimeoutError):
            while True:
                arrived.add(server.recv(100).decode())
    return arrived


def host_settings():
    """Return everything that a router with `through_host` may change on the host, except its own devices."""
    names = "forwarding", "accept_ra", "proxy_ndp"
    files = (path for name in names for path in Path("/proc/sys/net").glob(f"ipv?/conf/*/{name}"))
    kept = (path for path in files if path.parent.name in ("all", "default", "lo", "eth0"))
    return {
        "sysctls": {str(path): path.read_text() for path in kept},
        "tables": [line for line in run("nft", "list", "tables").splitlines() if "exit" in line],
        "routes": [
            json.loads(run("ip", "-j", version, "route", "show", "dev", "eth0")) for version in ("-4", "-6")
        ],
        "rules": [run("ip", version, "rule") for version in ("-4", "-6")],
        "own routes": [
            run("ip", one, "route", "show", "table", "all", "proto", "119") for one in ("-4", "-6")
        ],
        "proxies": run("ip", "neighbour", "show", "proxy"),
    }
