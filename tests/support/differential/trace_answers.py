"""Judge `trace` by the real fates of some packets."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from itertools import cycle
from random import Random

import httpx

from tests.support.differential.addresses import HOST_ADDRESSES, THROUGH_HOST, WANS
from tests.support.differential.draft import Document
from tests.support.differential.layout import (
    INTERNET,
    OFFICE,
    Place,
    find_bridge,
    is_ipv6,
    is_primary,
    list_entrances,
    list_places,
)
from tests.support.differential.packets import (
    Fates,
    Packet,
    Probed,
    find_balanced,
    send_once,
)
from tests.support.differential.tally import Tally

_SOURCE_PORTS = cycle(range(61000, 65000))
"""No other sender uses the same port, so source NAT keeps it."""

_ATTEMPTS = 3
_CHANGED_TRACES = 4
_NO_NEXT_HOP = ("has no route", "no declared endpoint")


def _find_uplink(document: Document, packet: Packet) -> str:
    """Return the uplink by which a packet of the outside enters, or '' if it does not get there."""
    if packet.source.namespace == OFFICE:
        return "up-office" if "up-office" in document["nodes"] else ""
    for wan in WANS:
        is_behind = packet.destination.startswith((f"{wan.ipv4}.", f"{wan.ipv6}:"))
        if is_behind and wan.name in document["networks"] and packet.source.namespace == INTERNET:
            return f"up-{wan.name}"
    for entrance in list_entrances(document):
        is_behind_host = "through_host" in document["routers"][entrance.router]
        if is_behind_host and entrance.address == packet.destination and entrance.has_port(packet.port):
            return f"{entrance.router}-exit"
    if packet.destination.startswith(f"{THROUGH_HOST.ipv6}:"):
        return f"t{packet.destination.split(':')[3]}-exit"
    return ""


def find_entry(document: Document, packet: Packet) -> dict[str, str]:
    """Return the fields that say where a packet starts, or none if it cannot be traced."""
    source = packet.source
    start = _find_uplink(document, packet) if source.is_outside else f"{source.namespace}:eth0"
    if not source.is_outside and is_primary(document, source):
        return {"source": start}
    field = "ipv6_src" if is_ipv6(source.address) else "nw_src"
    return {"source": start, "packet": f"{field}={source.address}"} if start else {}


def choose_traces(
    document: Document, packets: Iterable[Packet], changed: Collection[Packet], fates: Fates, random: Random
) -> list[Packet]:
    """Return some changed packets, and one packet for each kind of sender, destination and fate."""
    traceable = [packet for packet in packets if find_entry(document, packet)]
    chosen = sorted(set(changed).intersection(traceable))
    chosen = random.sample(chosen, min(_CHANGED_TRACES, len(chosen)))
    nat_addresses = {entrance.address for entrance in list_entrances(document)}
    kinds = defaultdict[tuple[str, bool, bool], list[Packet]](list)
    for packet in traceable:
        origin = packet.source.namespace if packet.source.is_outside else ""
        kinds[origin, packet.destination in nat_addresses, packet in fates].append(packet)
    return chosen + [random.choice(some) for some in kinds.values()]


def judge_traces(
    http: httpx.Client,
    document: Document,
    protocol: str,
    packets: Sequence[Packet],
    probed: Probed,
    tally: Tally,
) -> None:
    balanced = find_balanced(document, packets)
    for packet in packets:
        if packet in balanced and packet in probed.fates:
            response, real = _trace_and_send(http, document, protocol, packet)
        else:
            response = _trace(http, document, protocol, packet, next(_SOURCE_PORTS))
            real = probed
        _judge_trace(response, document, protocol, packet, real, tally)


def _trace(
    http: httpx.Client, document: Document, protocol: str, packet: Packet, source_port: int
) -> httpx.Response:
    request = {**find_entry(document, packet), "to": packet.destination, "protocol": protocol}
    if packet.port:
        request |= {"port": packet.port, "source_port": source_port}
    return http.post("/trace", json=request)


def _trace_and_send(
    http: httpx.Client, document: Document, protocol: str, packet: Packet
) -> tuple[httpx.Response, Probed]:
    """Send a packet from the traced port, which selects the target of a port forward.

    If an answer is missing, the next attempt takes a new port, because NAT may change one that it has seen.
    """
    for _ in range(_ATTEMPTS):
        source_port = next(_SOURCE_PORTS)
        response = _trace(http, document, protocol, packet, source_port)
        real = send_once(document, protocol, packet, source_port)
        if real.fates or not response.json().get("delivered"):
            break
    return response, real


def _judge_trace(
    response: httpx.Response, document: Document, protocol: str, packet: Packet, real: Probed, tally: Tally
) -> None:
    view = response.json()
    receivers = [fate.receiver for fate in real.fates.get(packet, ())]
    if _is_undecided(view):
        tally.leave_undecided("trace")
        return
    if response.is_client_error:
        is_right = not receivers and any(text in view["detail"] for text in _NO_NEXT_HOP)
    elif not view["delivered"]:
        is_right = not receivers
    elif view.get("back") and not _ends_at_uplink(document, view):
        # The fates omit the connections of an endpoint to its own outside address.
        names = [receiver.namespace for receiver in receivers] or [packet.source.namespace]
        is_right = view["to"] in (f"{name}:eth0" for name in names)
    elif view["forth"]["reached"] == ["linux"]:  # The trace ends at the Linux bridge.
        is_right = all(find_bridge(document, receiver.namespace) == "linux" for receiver in receivers)
    else:  # The packet has left the topology, and the file does not have the address of the host.
        is_to_host = packet.destination in HOST_ADDRESSES
        is_right = is_to_host or all(receiver.is_outside for receiver in receivers)
        if protocol != "tcp" and _is_client(document, packet, view):
            is_right = packet in real.arrivals
    said = view.get("sentence") or view["detail"]
    tally.judge("trace", is_right, f"'{said}' for {packet}, which {receivers} answer")


def _is_undecided(view: Document) -> bool:
    ways = filter(None, (view.get("forth"), view.get("back")))
    return any(way["verdict"] == "unknown" for way in ways)


def _ends_at_uplink(document: Document, view: Document) -> bool:
    """Check whether a packet leaves for an outside address. Its traced reply assumes that a server exists."""
    is_to_endpoint = view["to"].endswith(":eth0")
    last = view["forth"]["reached"]
    uplinks = {name for name, node in document["nodes"].items() if node["kind"] == "uplink"}
    uplinks.update(f"{router}-exit" for router in document["routers"])
    return not is_to_endpoint and bool(last) and uplinks.issuperset(last)


def _is_client(document: Document, packet: Packet, view: Document) -> bool:
    """Check whether an endpoint's packet has left by an uplink behind which its destination certainly is."""
    has_left = any(name.startswith("up-wan") for name in view["forth"]["reached"])
    return (
        has_left
        and not packet.source.is_outside
        and Place(INTERNET, packet.destination) in list_places(document)
    )
