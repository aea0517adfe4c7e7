"""Judge `trace` by the real fates of some packets."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from itertools import cycle
from random import Random

import httpx

from tests.support.commands import inside
from tests.support.differential.addresses import (
    HOST_ADDRESSES,
    HOST_IPV6_ADDRESS,
    ROUTED_BY_INTERNET,
    TAGGED,
    THROUGH_HOST,
    WANS,
)
from tests.support.differential.disturbances import without_stopped_endpoint
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.layout import (
    INTERNET,
    OFFICE,
    Place,
    find_bridge,
    is_ipv6,
    is_primary,
    is_within,
    list_entrances,
    list_networks_before,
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
from vswitchctl.runtime.time_scale import scaled

_SOURCE_PORTS = cycle(range(61000, 65000))
"""No other sender uses the same port, so source NAT keeps it."""

_ATTEMPTS = 3
_CHANGED_TRACES = 4
_WAITS_FOR_TRAFFIC = "when real traffic"
_NO_NEXT_HOP = ("has no route", "no declared endpoint", "is not currently connected")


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
        return f"t{packet.destination.split(':')[3][0]}-exit"  # A divided subnet has further digits.
    return ""


def find_entry(document: Document, packet: Packet) -> dict[str, str]:
    """Return the fields that say where a packet starts, or none if it cannot be traced."""
    source = packet.source
    start = _find_uplink(document, packet) if source.is_outside else f"{source.namespace}:eth0"
    if not source.is_outside and is_primary(document, source):
        return {"source": start}
    field = "ipv6_src" if is_ipv6(source.address) else "nw_src"
    headers = f"{field}={source.address}"
    if vlan := TAGGED.get(start.removeprefix("up-")):
        headers = f"dl_vlan={vlan},{headers}"
    return {"source": start, "packet": headers} if start else {}


def choose_traces(
    document: Document,
    packets: Iterable[Packet],
    changed: Collection[Packet],
    fates: Fates,
    random: Random,
    per_kind: int,
) -> list[Packet]:
    """Return some changed packets, and some for each kind of sender, destination and fate."""
    traceable = [packet for packet in packets if find_entry(document, packet)]
    chosen = sorted(set(changed).intersection(traceable))
    chosen = random.sample(chosen, min(_CHANGED_TRACES, len(chosen)))
    nat_addresses = {entrance.address for entrance in list_entrances(document)}
    servers = {place.address for place in list_places(document) if place.is_outside}
    kinds = defaultdict[tuple[str, bool, bool, bool], list[Packet]](list)
    for packet in traceable:
        origin = packet.source.namespace if packet.source.is_outside else ""
        kinds[
            origin, packet.destination in nat_addresses, packet.destination in servers, packet in fates
        ].append(packet)
    for some in kinds.values():
        chosen += random.sample(some, min(per_kind, len(some)))
    return chosen


def judge_traces(
    http: httpx.Client,
    document: Document,
    protocol: str,
    packets: Sequence[Packet],
    probed: Probed,
    tally: Tally,
) -> None:
    """Judge each trace. If it says that real traffic will decide, send some and judge the next trace."""
    balanced = find_balanced(document, packets)
    running = without_stopped_endpoint(document)
    for packet in packets:
        if packet in balanced and packet in probed.fates:
            response, real = _trace_and_send(http, running, protocol, packet)
        else:
            response = _trace(http, document, protocol, packet, next(_SOURCE_PORTS))
            real = probed
        if _WAITS_FOR_TRAFFIC in response.json().get("sentence", ""):
            tally.counts["traces that wait for real traffic"] += 1
            send_once(running, protocol, packet, next(_SOURCE_PORTS))
            response, real = _trace_and_send(http, running, protocol, packet)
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
    elif view["forth"]["verdict"] == "answered":  # The fates omit the replies of routers.
        options = ("-c1", f"-w{scaled(5):.0f}", "-I", packet.source.address, packet.destination)
        told = inside("ping", *options, namespace=packet.source.namespace, check=False)
        is_right = protocol == "icmp" and " 1 received" in told
    elif view["to"].endswith(":eth0"):
        # The fates omit the connections of an endpoint to its own outside address.
        names = [receiver.namespace for receiver in receivers] or [packet.source.namespace]
        is_right = view["to"] in (f"{name}:eth0" for name in names)
    elif server := _find_server(document, packet, view):
        is_right = receivers == [server]
        tally.counts["traces to an outside server"] += 1
    else:  # The verdict holds only if something answers, which no endpoint behind the exit may be.
        # The file lacks the host's addresses, at which any endpoint may answer through a port forward.
        is_to_host = packet.destination in (*HOST_ADDRESSES, HOST_IPV6_ADDRESS)
        is_right = is_to_host or all(_is_behind(document, receiver, view) for receiver in receivers)
        is_right &= bool(receivers) or not _is_declared_behind(document, packet, view)
        tally.counts["traces to nobody"] += not receivers
    said = view.get("sentence") or view["detail"]
    tally.judge("trace", is_right, f"'{said}' for {packet}, which {receivers} answer")


def _is_undecided(view: Document) -> bool:
    ways = filter(None, (view.get("forth"), view.get("back"), view.get("obstacle")))
    return any(way["verdict"] == "unknown" for way in ways)


def _list_exit_networks(document: Document, view: Document) -> set[str]:
    """Return the networks of the uplinks or the Linux bridge through which a packet has left."""
    networks = set()
    for name in view["forth"]["reached"]:
        node = document["nodes"].get(name)
        if name.endswith("-exit"):
            networks.add(f"{name.removesuffix('-exit')}-transit")
        elif node is not None and "network" in node:
            networks.add(node["network"])
    return networks


def _find_server(document: Document, packet: Packet, view: Document) -> Place | None:
    """Return the outside server that gets a packet which has left, if it has a route for its answer."""
    exits = _list_exit_networks(document, view) if "linux" not in view["forth"]["reached"] else set()
    translations = [stage for stage in view["forth"]["stages"] if stage["kind"] == "nat"]
    for place in list_places(document):
        is_addressed = (
            place.is_outside and place.address == packet.destination and not packet.source.is_outside
        )
        if not is_addressed or exits.isdisjoint(list_networks_before(document, place)):
            continue
        is_routed_back = any(is_within(packet.source.address, prefix) for prefix in ROUTED_BY_INTERNET)
        if place.namespace == OFFICE or translations or is_routed_back:
            return place
    return None


def _is_behind(document: Document, receiver: Place, view: Document) -> bool:
    if view["forth"]["reached"] == ["linux"]:
        return not receiver.is_outside and find_bridge(document, receiver.namespace) == "linux"
    return receiver.is_outside


def _is_declared_behind(document: Document, packet: Packet, view: Document) -> bool:
    """Check whether the packet has left a network in which the file gives its address to an endpoint."""
    exits = _list_exit_networks(document, view)
    interfaces = (one for one in list_interfaces(document).values() if one["network"] in exits)
    return any(text.partition("/")[0] == packet.destination for one in interfaces for text in one["ip"])
