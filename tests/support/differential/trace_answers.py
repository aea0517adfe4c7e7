"""Judge `trace` by the real fates of some packets."""

from __future__ import annotations

from collections.abc import Iterable

import httpx

from tests.support.differential.generator import HOST_ADDRESS, WANS, Document
from tests.support.differential.outside import OUTSIDE
from tests.support.differential.packets import Fates, Packet
from tests.support.differential.tally import Tally

_NO_NEXT_HOP = ("has no route", "no declared endpoint")


def _find_entry(document: Document, packet: Packet) -> dict[str, str]:
    """Return the fields that say where a packet starts. From the outside, only NAT addresses have some."""
    if packet.source.namespace != OUTSIDE:
        return {"source": packet.source.namespace}
    for wan in WANS:
        if packet.destination.startswith(f"{wan.ipv4}.") and wan.name in document["networks"]:
            return {"source": f"up-{wan.name}", "packet": f"nw_src={packet.source.address}"}
    return {}


def judge_traces(
    http: httpx.Client,
    document: Document,
    protocol: str,
    packets: Iterable[Packet],
    fates: Fates,
    tally: Tally,
) -> None:
    for packet in packets:
        entry = _find_entry(document, packet)
        if not entry:
            continue
        request = {**entry, "to": packet.destination, "protocol": protocol, "port": packet.port}
        response = http.post("/trace", json=request)
        view = response.json()
        receiver = fates[packet].receiver.namespace if packet in fates else None
        if response.is_client_error:
            is_right = receiver is None and any(text in view["detail"] for text in _NO_NEXT_HOP)
        elif view["forth"]["verdict"] == "unknown":
            tally.leave_undecided("trace")
            continue
        elif not view["delivered"]:
            is_right = receiver is None
        elif view.get("back"):
            # The fates omit the connections of an endpoint to its own outside address.
            is_right = view["to"] == f"{receiver or packet.source.namespace}:eth0"
        else:  # The packet has left the topology, and the file does not have the address of the host.
            is_right = receiver in (None, OUTSIDE) or packet.destination == HOST_ADDRESS
        said = view.get("sentence") or view["detail"]
        tally.judge("trace", is_right, f"'{said}' for {packet}, which {receiver} answers")
