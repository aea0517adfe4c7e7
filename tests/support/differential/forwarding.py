"""Add a network behind an endpoint that forwards packets, and judge the answers that could deny its traffic.

The file does not decide what that endpoint does, so an answer may be undecided, but it may not be false.
"""

import copy
from random import Random

import httpx

from tests.support.commands import run
from tests.support.differential.assertion_answers import Asker
from tests.support.differential.draft import Document, Draft, list_interfaces
from tests.support.differential.generator import is_valid
from tests.support.differential.layout import find_bridge, find_router, is_controlled, is_ipv6
from tests.support.differential.packets import Fates, Packet, list_packets
from tests.support.differential.tally import Tally
from tests.support.differential.trace_answers import find_entry

FORWARDER = "forwarder"
ANNEX = "annex-11"
_SUBNETS = ["10.77.0.0/24", "fd00:77::0/64"]
_HOST = 77
_INNER_ADDRESS = f"10.77.0.{_HOST}"
_UNKNOWN_NEXT_HOP = f"no declared endpoint in network annex has the address {_INNER_ADDRESS}"
"""`trace` declines a packet whose next hop is the forwarder's interface without `ip`."""
_MASQUERADE = "table ip nat { chain out { type nat hook postrouting priority srcnat; masquerade; }; }"


def with_annex(document: Document, random: Random, *, any_source: bool | None) -> Document:
    """Return a valid copy in which `FORWARDER` leads from some endpoint to the new endpoint `ANNEX`.

    If `any_source` is None, the forwarder has no port security. Otherwise, its interface in the annex has
    port security but no `ip`, and that network gets this value.
    """
    for _ in range(100):
        draft = Draft(copy.deepcopy(document), random, protocol="")
        name, _ = draft.choose_interface()
        if find_router(document, name) and not is_controlled(document, name):
            _add_annex(draft, name, any_source=any_source)
            if is_valid(draft.document):
                return draft.document
    raise AssertionError("no endpoint can get a forwarder")


def _add_annex(draft: Draft, name: str, *, any_source: bool | None) -> None:
    document, random = draft.document, draft.random
    for interface in list_interfaces(document).values():
        if interface.get("trunk") == "all":  # It would have to carry the annex, which has no VLAN.
            del interface["trunk"]
    node = document["nodes"][name]
    network = list_interfaces(document)[name]["network"]
    subnets = document["networks"][network]["subnets"]
    router = find_router(document, name)
    bridge = find_bridge(document, name)
    is_routed = random.random() < 0.4  # IPv6 then passes the router, whereas IPv4 passes the forwarder.
    if is_routed:
        draft.add_routed_network(router, "annex", node["tenant"], _SUBNETS[: len(subnets)])
    else:
        document["networks"]["annex"] = {"tenant": node["tenant"], "subnets": _SUBNETS[:1]}
    annex = draft.add_endpoint(ANNEX, "annex", 11, bridge)
    annex["routes"] = [{"to": subnets[0], "via": _forwarder_address(draft, "annex")}]
    if random.random() < 0.5:
        document["acls"]["annex"] = [{"direction": "in", "action": "allow", "from": {"cidr": "10.0.0.0/8"}}]
        annex["interfaces"]["eth0"]["acls"] = ["annex"]
    owner = node if is_routed else random.choice((node, router))
    owner.setdefault("routes", []).append({"to": _SUBNETS[0], "via": _forwarder_address(draft, network)})
    interfaces = draft.add_endpoint(FORWARDER, network, _HOST, bridge)["interfaces"]
    interfaces["eth1"] = {"network": "annex", "ip": draft.make_addresses("annex", _HOST)}
    for interface in interfaces.values():
        interface["port_security"] = False
    if any_source is not None:
        interfaces["eth1"] = {"network": "annex"}
        document["networks"]["annex"]["any_source"] = any_source


def _forwarder_address(draft: Draft, network: str) -> str:
    return draft.make_addresses(network, _HOST)[0].partition("/")[0]


def start_forwarding(*, with_nat: bool) -> None:
    inside = ("ip", "netns", "exec", FORWARDER)
    run(*inside, "ip", "address", "replace", f"{_INNER_ADDRESS}/24", "dev", "eth1")  # The file may omit it.
    run(*inside, "sysctl", "-qw", "net.ipv4.ip_forward=1")
    run(*inside, "nft", "flush ruleset")
    if with_nat:
        run(*inside, "nft", _MASQUERADE)


def list_annex_packets(document: Document, protocol: str) -> list[Packet]:
    addresses = {text.partition("/")[0] for text in list_interfaces(document)[ANNEX]["ip"]}
    packets = []
    for packet in list_packets(document, protocol):
        # The forwarder has two interfaces, and would send from the address of the wrong one.
        if packet.source.namespace != FORWARDER and addresses & {packet.source.address, packet.destination}:
            packets.append(packet)
    return packets


def judge_never(document: Document, protocol: str, arrivals: Fates, tally: Tally) -> None:
    """Require that a `never` which a real packet breaks does not hold without naming the forwarder."""
    asker = Asker(document)
    for packet, fates in arrivals.items():
        for fate in fates:
            if packet.source.is_outside or fate.receiver.is_outside:
                continue
            is_ping_over_ipv6 = protocol == "icmp" and is_ipv6(packet.destination)
            assertion = {
                "from": {"interface": f"{packet.source.namespace}:eth0"},
                "to": {"interface": f"{fate.receiver.namespace}:eth0"},
                "protocol": "icmpv6" if is_ping_over_ipv6 else protocol,
            }
            if fate.port:
                assertion["ports"] = [fate.port]
            outcome = asker.decide("never", assertion)
            is_right = outcome.status == "broken" or bool(outcome.assumption)
            tally.judge("never with a forwarder", is_right, f"{outcome.status} for {assertion}")
            tally.counts["packets that only a forwarder passes"] += outcome.status == "holds"
            tally.counts["packets with any_source"] += document["networks"]["annex"].get("any_source", False)


def judge_traces(http: httpx.Client, document: Document, protocol: str, fates: Fates, tally: Tally) -> None:
    """Require that no trace drops a packet that was answered. Each pair of addresses is traced once."""
    is_undeclared = "ip" not in document["nodes"][FORWARDER]["interfaces"]["eth1"]
    by_pair = {(packet.source, packet.destination): packet for packet in sorted(fates)}
    for packet in by_pair.values():
        entry = find_entry(document, packet)
        if not entry:
            continue
        request = {**entry, "to": packet.destination, "protocol": protocol}
        view = http.post("/trace", json=request | ({"port": packet.port} if packet.port else {})).json()
        if is_undeclared and view.get("detail") == _UNKNOWN_NEXT_HOP:
            tally.leave_undecided("trace with a forwarder")
            continue
        verdicts = [view[way]["verdict"] for way in ("forth", "back") if view.get(way)]
        is_right = bool(view.get("delivered")) or "unknown" in verdicts
        said = view.get("sentence") or view["detail"]
        tally.judge("trace with a forwarder", is_right, f"'{said}' for {packet}, which is answered")
