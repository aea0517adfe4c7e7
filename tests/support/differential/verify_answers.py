"""Judge `verify` by the real connections, also while a foreign flow leaks packets between two tenants."""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator
from itertools import permutations, product
from random import Random
from typing import Any

from tests.support.daemon.stack import Stack
from tests.support.differential.generator import PORTS, Document, load
from tests.support.differential.outside import OUTSIDE
from tests.support.differential.packets import Fates, is_ipv6, list_places
from tests.support.differential.tally import Tally
from tests.support.traffic.frames import socket_in
from vswitchctl.model.ip_protocols import PROTOCOL_NUMBERS
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.traffic_classes import Way, list_traffic_classes, with_other_ways

_UNUSED_ADDRESS = "198.18.0.1"


def _verify(stack: Stack, source: str) -> Any:
    """Trace the packets of one endpoint. The result has the expectations for all endpoints."""
    return stack.get(f"/topologies/random:verify?from={source}")


def judge_verify(
    stack: Stack, document: Document, protocol: str, fates: Fates, random: Random, tally: Tally
) -> None:
    nodes = document["nodes"]
    view = _verify(stack, random.choice([name for name in nodes if nodes[name]["kind"] == "namespace"]))
    tally.judge("verify", not view["differences"], f"finds differences: {view['differences'][:2]}")
    _judge_cells(view, document, protocol, fates, tally)
    entered = {path["endpoint"] for path in view["outside"] if path["incoming"]}
    connected = set()
    for packet, fate in fates.items():
        source = packet.source.namespace
        receiver = fate.receiver.namespace
        if source == OUTSIDE and packet.destination != fate.receiver.address:
            tally.judge("verify", f"{receiver}:eth0" in entered, f"omits the way in of {packet}")
        if OUTSIDE not in (source, receiver):
            connected.update(permutations((nodes[source]["tenant"], nodes[receiver]["tenant"])))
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
    for packet, fate in fates.items():
        way = Way.DIRECT if packet.destination == fate.receiver.address else Way.NAT
        version = 6 if is_ipv6(packet.destination) else 4
        made.add(
            (f"{packet.source.namespace}:eth0", f"{fate.receiver.namespace}:eth0", way, version, fate.port)
        )
    for pair, (index, kind) in product(permutations(topology.endpoints(), 2), enumerate(kinds)):
        if kind.protocol != PROTOCOL_NUMBERS[protocol] or kind.way not in (Way.DIRECT, Way.NAT):
            continue
        ports = [port for port in PORTS if any(first <= port <= last for first, last in kind.ports)]
        real = [(*pair, kind.way, kind.version, port) in made for port in ports]
        why = cells[pair]["why"][index] if pair in cells else "no cell"
        # One forwarded port makes its whole kind of traffic reachable.
        for arrives in [any(real)] if kind.way is Way.NAT else real:
            if why == "undecided":
                tally.leave_undecided("verify")
            else:
                tally.judge("verify", arrives == (why == "reaches"), f"'{why}' for {kind.text} of {pair}")


def judge_leak(stack: Stack, document: Document, random: Random, tally: Tally) -> None:
    """Let a foreign flow pass one UDP port to another tenant, if two tenants share a bridge."""
    nodes = document["nodes"]
    routed = [place for place in list_places(document) if place.address.startswith("10.")]
    pairs = []
    for source, receiver in permutations(routed, 2):
        a = nodes[source.namespace]
        b = nodes[receiver.namespace]
        if a["tenant"] != b["tenant"] and a["bridge"] == b["bridge"]:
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
        for _ in range(50):
            client.sendto(b"?", (_UNUSED_ADDRESS, port))
            if select.select([server], [], [], scaled(0.1))[0]:
                break
        else:
            raise AssertionError(f"the flow {match} does not leak to {receiver}")
    statuses = [result["status"] for result in _verify(stack, source.namespace)["isolation"]]
    tally.judge("verify", "holds" not in statuses, f"isolation holds although {match} leaks")
    tally.counts["leaks"] += 1
    stack.ofctl("--strict", "del-flows", bridge, match)
