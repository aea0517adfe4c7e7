"""Judge `verify` by the real connections, also while a foreign flow leaks packets between two tenants."""

import select
import socket
from collections.abc import Iterator
from itertools import permutations, product
from random import Random
from typing import Any

from tests.support.daemon.stack import Stack
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.generator import load
from tests.support.differential.layout import (
    INTERNET,
    OUTSIDE,
    Place,
    find_bridge,
    find_router,
    is_controlled,
    is_ipv6,
    is_primary,
    list_places,
)
from tests.support.differential.packets import Fates, Probed, list_ports
from tests.support.differential.stray_packets import Stray
from tests.support.differential.tally import Tally
from tests.support.traffic.frames import socket_in
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.traffic_classes import Addressing, list_traffic_classes, with_other_ways

_UNUSED_ADDRESS = "198.18.0.1"


def _verify(stack: Stack, source: str) -> Any:
    """Trace the packets of one endpoint."""
    return stack.get(f"/topologies/random:verify?from={source}")


def judge_verify(
    stack: Stack,
    document: Document,
    protocol: str,
    probed: Probed,
    strays: set[Stray],
    random: Random,
    tally: Tally,
) -> None:
    managed = [name for name in list_interfaces(document) if not is_controlled(document, name)]
    view = _verify(stack, random.choice(managed))
    _judge_controlled(stack, document, tally)
    tally.judge("verify", not view["differences"], f"finds differences: {view['differences'][:2]}")
    tally.judge("verify", view["proof"]["traces"] > 0, "traces nothing")
    faults = [*view["blocked"], *view["other_faults"]]
    tally.judge("verify", not faults, f"finds faults: {faults[:1]}")
    whole = stack.get("/topologies/random:verify?limit=1")  # This has the expectations for all endpoints.
    _judge_cells(whole, document, protocol, probed.fates, tally)
    _judge_ways_in(whole, probed.fates, tally)
    all_cells = dict(_list_cells(whole))
    for pair, cell in _list_cells(view):
        tally.judge("verify", cell["why"] == all_cells[pair]["why"], f"answers differently for {pair} alone")
    pairs = {(stray.sender, stray.receiver) for stray in strays}
    for packet, fates in probed.arrivals.items():
        pairs.update((packet.source.namespace, fate.receiver.namespace) for fate in fates)
    for packet, fates in probed.fates.items():
        pairs.update((fate.receiver.namespace, packet.source.namespace) for fate in fates)
    _judge_isolation(view, document, pairs, tally)


def _judge_ways_in(view: Any, fates: Fates, tally: Tally) -> None:
    entered = {path["endpoint"] for path in view["outside"] if path["incoming"]}
    for packet, some in fates.items():
        for receiver in (fate.receiver for fate in some):
            if packet.source.namespace == INTERNET and packet.destination != receiver.address:
                tally.judge(
                    "verify", f"{receiver.namespace}:eth0" in entered, f"omits the way in of {packet}"
                )


def _judge_isolation(view: Any, document: Document, pairs: set[tuple[str, str]], tally: Tally) -> None:
    """Judge the isolation by the pairs of namespaces between which a packet or its answer has passed."""
    inside = (pair for pair in pairs if set(pair).isdisjoint(OUTSIDE))
    connected = {tuple(document["nodes"][name]["tenant"] for name in pair) for pair in inside}
    for result in view["isolation"]:
        is_wrong = result["status"] == "holds" and (result["tenant"], result["other"]) in connected
        if result["status"] == "unproven":
            tally.leave_undecided("verify")
        else:
            tally.judge("verify", not is_wrong and result["status"] != "false", str(result))


def _list_cells(view: Any) -> Iterator[tuple[tuple[str, str], Any]]:
    for cell in view["cells"]:
        for ends in product(*(view["groups"][cell[side]]["members"] for side in ("source", "to"))):
            yield ends, cell


def _judge_cells(view: Any, document: Document, protocol: str, fates: Fates, tally: Tally) -> None:
    topology = load(document)
    kinds = with_other_ways(list_traffic_classes(topology), topology)
    cells = dict(_list_cells(view))
    made = set()
    for packet, some in fates.items():
        for fate in some:
            way = Addressing.DIRECT if packet.destination == fate.receiver.address else Addressing.NAT
            ends = (packet.source, fate.receiver)
            version = 6 if is_ipv6(packet.destination) else 4
            if all(is_primary(document, end) for end in ends):
                made.add((*(f"{end.namespace}:eth0" for end in ends), way, version, fate.port))
    names = ("icmp", "icmpv6") if protocol == "icmp" else (protocol,)
    numbers = [PROTOCOL_NUMBERS[name] for name in names]
    for pair, (index, kind) in product(permutations(topology.endpoints(), 2), enumerate(kinds)):
        if kind.protocol not in numbers or kind.way not in (Addressing.DIRECT, Addressing.NAT):
            continue
        spans = kind.ports or [(0, 0)]
        ports = [port for port in list_ports(protocol) if any(first <= port <= last for first, last in spans)]
        real = [(*pair, kind.way, kind.version, port) in made for port in ports]
        why = cells[pair]["why"][index] if pair in cells else "no cell"
        # One forwarded port makes its whole kind of traffic reachable.
        for arrives in [any(real)] if kind.way is Addressing.NAT else real:
            if why == "undecided":
                tally.leave_undecided("verify")
            else:
                tally.judge("verify", arrives == (why == "reaches"), f"'{why}' for {kind.text} of {pair}")


def _judge_controlled(stack: Stack, document: Document, tally: Tally) -> None:
    """Require that `verify` traces the endpoints of a user's controller, and names the bridge as unknown."""
    for name in list_interfaces(document):
        if is_controlled(document, name):
            view = _verify(stack, name)
            named = {unknown["bridge"] for unknown in view["unknowns"] if unknown["kind"] == "own-controller"}
            is_right = view["proof"]["traces"] and not view["differences"] and not view["blocked"]
            tally.judge("verify with a controller", is_right, f"{view['proof']}, {view['differences'][:2]}")
            tally.judge("verify with a controller", find_bridge(document, name) in named, f"names {named}")


def _is_plain(document: Document, place: Place) -> bool:
    """Check whether an endpoint sends by its gateway, and is linked to the managed bridge of its node."""
    if not place.namespace.startswith(("net", "back")) or is_ipv6(place.address):
        return False
    node = document["nodes"][place.namespace]
    has_router = bool(find_router(document, place.namespace))
    return has_router and "default_route" not in node and "bridge" not in node["interfaces"]["eth0"]


def judge_leak(stack: Stack, document: Document, random: Random, tally: Tally) -> None:
    """Let a foreign flow pass one UDP port to another tenant, if two tenants share a bridge."""
    nodes = document["nodes"]
    routed = [place for place in list_places(document) if _is_plain(document, place)]
    pairs = []
    for source, receiver in permutations(routed, 2):
        a = nodes[source.namespace]
        b = nodes[receiver.namespace]
        if a["tenant"] != b["tenant"] and a["bridge"] == b["bridge"] and source.address != receiver.address:
            pairs.append((source, receiver))
    if not pairs:
        return
    source, receiver = random.choice(pairs)
    bridge = nodes[source.namespace]["bridge"]
    port = random.randrange(1024, 32768)
    mac = load(document).endpoint_mac(f"{receiver.namespace}:eth0")
    match = f"priority=65001,udp,nw_src={source.address},udp_dst={port}"
    stack.ofctl("add-flow", bridge, f"{match},actions=mod_dl_dst:{mac},mod_nw_dst:{receiver.address},NORMAL")
    with (
        socket_in(receiver.namespace, socket.AF_INET, socket.SOCK_DGRAM) as server,
        socket_in(source.namespace, socket.AF_INET, socket.SOCK_DGRAM) as client,
    ):
        server.bind((receiver.address, port))
        client.bind((source.address, 0))
        for _ in range(50):
            client.sendto(b"?", (_UNUSED_ADDRESS, port))
            if select.select([server], [], [], scaled(0.1))[0]:
                break
        else:
            raise AssertionError(f"the flow {match} does not leak to {receiver}")
    statuses = [result["status"] for result in _verify(stack, source.namespace)["isolation"]]
    tally.judge(
        "verify", bool(statuses) and "holds" not in statuses, f"isolation holds although {match} leaks"
    )
    tally.counts["leaks"] += 1
    stack.ofctl("--strict", "del-flows", bridge, match)
