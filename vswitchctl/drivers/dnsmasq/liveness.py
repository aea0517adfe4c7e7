"""Check the health of dnsmasq by sending a DNS query from inside its namespace.

DHCP is not tested, because a DHCP request would change the leases. Testing DNS is enough, because one thread
serves both protocols (dnsmasq 2.90, src/dnsmasq.c, main).
"""

import selectors
import socket
import struct
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Final

from vswitchctl.drivers.netns import enter
from vswitchctl.errors import UserError

_HEADER: Final = struct.pack("!6H", 1, 0, 1, 0, 0, 0)  # The query has the ID 1, no flags and one question.
_TYPE_A_CLASS_IN: Final = struct.pack("!HH", 1, 1)

_QUERY: Final = _HEADER + b"\x11vswitchctl-health\0" + _TYPE_A_CLASS_IN
"""The health check sends this DNS query for the A record of 'vswitchctl-health'.

dnsmasq replies by itself, because its option `domain-needed` forbids forwarding a name without a dot.
"""

_DNS_PORT: Final = 53
_ATTEMPTS: Final = 8


def replying_services(addresses: Mapping[str, str], timeout: float) -> set[str]:
    """Return the network namespaces in which dnsmasq replies to a DNS query.

    `addresses` maps each namespace to the IP address on which dnsmasq listens.
    """
    with ExitStack() as stack:
        with ThreadPoolExecutor(1) as thread:  # A new thread keeps the caller's namespace unchanged.
            waiting = thread.submit(_open_sockets, addresses, stack).result()
        opened = set(waiting)
        selector = stack.enter_context(selectors.DefaultSelector())
        for namespace, query_socket in waiting.items():
            selector.register(query_socket, selectors.EVENT_READ, namespace)
        for _ in range(_ATTEMPTS):
            for namespace, query_socket in waiting.items():
                # Treat a send error, for example from a missing IP address, as an unanswered query.
                with suppress(OSError):
                    query_socket.sendto(_QUERY, (addresses[namespace], _DNS_PORT))
            deadline = time.monotonic() + timeout / _ATTEMPTS
            while waiting:
                events = selector.select(deadline - time.monotonic())
                if not events:
                    break
                for event, _ in events:
                    answered_socket = waiting.pop(event.data)  # The event's data is the namespace.
                    selector.unregister(answered_socket)
        return opened - waiting.keys()


def _open_sockets(addresses: Mapping[str, str], stack: ExitStack) -> dict[str, socket.socket]:
    """Open a UDP socket in each of the given network namespaces, skipping missing namespaces.

    The sockets are left unconnected, so that an ICMP error cannot be mistaken for a DNS reply.
    """
    sockets = {}
    for namespace, address in addresses.items():
        try:
            enter(namespace)
        except UserError:
            continue
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
        sockets[namespace] = stack.enter_context(socket.socket(family, kind))
    return sockets
