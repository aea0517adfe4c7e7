"""Busy connections through a router with `through_host`, for tests that reload the host's firewall."""

import socket
import threading
from contextlib import ExitStack, contextmanager, suppress

from tests.support.scenarios.rented_server import FAR4, HOST4, PROVIDER
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until

TOPOLOGY = """
name: t
networks: {web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
routers: {edge: {networks: [web], through_host: true, forwards: [{port: 2222, to: "web1:22"}]}}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
"""
CONNECTIONS_PER_DIRECTION = 10


def _open_connections(stack, client, server, address, port):
    """Return both ends of each connection to `address`, which leads to `port` of the server."""
    listener = stack.enter_context(socket_in(server, socket.AF_INET, socket.SOCK_STREAM))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("", port))
    listener.listen()
    ends = []
    for _ in range(CONNECTIONS_PER_DIRECTION):
        near = stack.enter_context(socket_in(client, socket.AF_INET, socket.SOCK_STREAM))
        near.connect(address)
        ends += near, stack.enter_context(listener.accept()[0])
    return ends


@contextmanager
def busy_connections(guest="web1"):
    """Keep both ends of outgoing and incoming connections sending.

    Yield a function that fails if a connection has ended, and waits until every end has received more.
    """
    with ExitStack() as stack:
        ends = _open_connections(stack, guest, PROVIDER, (FAR4, 9000), 9000)
        ends += _open_connections(stack, PROVIDER, guest, (HOST4, 2222), 22)
        for end in ends:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            end.setblocking(False)
        received = dict.fromkeys(ends, 0)
        errors = {}
        stop = threading.Event()

        def exchange():
            while not stop.wait(0.02):
                for end in ends:
                    try:
                        with suppress(BlockingIOError):
                            end.send(b"x" * 50)
                        with suppress(BlockingIOError):
                            received[end] += len(end.recv(65536))
                    except OSError as error:
                        errors.setdefault(end, error)

        def check():
            before = dict(received)
            until(lambda: errors or all(received[end] > before[end] + 100 for end in ends), "data arrives")
            assert not errors, f"{len(errors)} ends have failed: {set(map(str, errors.values()))}"

        thread = threading.Thread(target=exchange)
        thread.start()
        stack.callback(thread.join)
        stack.callback(stop.set)
        check()
        yield check
        check()
