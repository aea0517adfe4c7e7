"""Find out whether the host has routes to its sFlow collectors."""

import socket
from collections.abc import Iterable

from vswitchctl.errors import Unreachable
from vswitchctl.model.document.sflow import parse_collector


def find_source_address(collector: str) -> str:
    """Return the host's source address for packets to a collector, or '' if the host has no route.

    Connecting a UDP socket looks up the route and sends no packet.
    """
    address, port = parse_collector(collector)
    try:
        with socket.socket(
            socket.AF_INET6 if address.version == 6 else socket.AF_INET, socket.SOCK_DGRAM
        ) as probe:
            probe.connect((str(address), port))
            return str(probe.getsockname()[0])
    except OSError:
        return ""


def describe_missing_routes(collectors: Iterable[str]) -> Unreachable:
    """Return the problem of collectors to which the host has no route."""
    return Unreachable(
        f"the host cannot send sFlow samples to {', '.join(collectors)}, because the host has no route to "
        "the collector",
        "add a route on the host, or change 'sflow.collectors'",
    )
