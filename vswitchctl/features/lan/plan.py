"""Physical LANs that an apply makes several hosts share: what it warns of, and when it is refused. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping

from vswitchctl.errors import Conflict
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import SEPARATE, Overlay, Topology, Uplink
from vswitchctl.planning.older_hosts import hosts_before
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.sharing import shares_layout

FIRST_WITH_LANS = (0, 2, 0)
"""The first release that all have in which hosts share a LAN: 0.1.0 was the name of earlier ones, too. It is
also the first one with address translation (NAT)."""

_RELEASE = ".".join(map(str, FIRST_WITH_LANS))


def shared_lan_warnings(topology: Topology, known: Stored | None) -> Iterator[str]:
    """known: the topology as it is stored, if it is."""
    nodes = known.topology.nodes if known is not None else {}
    apart = {name for name, node in nodes.items() if type(node) is Uplink and node.lan == SEPARATE}
    for network, lans in wires(topology).lans.items() if apart else ():
        counts = Counter(lans[name] for name in apart & lans.keys())
        joined = sorted(name for name in apart & lans.keys() if counts[lans[name]] > 1)
        if joined:
            yield (
                f"networks/{network}: vswitchctl will now assume that these uplinks are on the same "
                f"physical LAN: {', '.join(joined)}. Traffic between hosts will cross that LAN; upgrade "
                "vswitchctl on all hosts first. If an uplink is not on that LAN, write 'lan: "
                f"{SEPARATE}' on the uplink"
            )


def refuse_older_hosts(
    topology: Topology, known: Stored | None, hosts: Callable[[], Mapping[str, StoredHost]]
) -> None:
    """Raise Conflict where a host may take the LAN that it shares for its own, beside tunnels to the others.

    It would send broadcasts both ways, and back again. Also where it cannot translate addresses (NAT). known:
    what is stored; what was so before is no reason to refuse.
    """
    if known is not None and shares_layout(topology, known.topology):
        return
    if _translates(topology) and not (known is not None and _translates(known.topology)):
        older = hosts_before(FIRST_WITH_LANS, topology.hosts, hosts())
        if older:
            raise Conflict(
                (
                    "these hosts run an older vswitchctl release without NAT, so their VMs could not reach "
                    f"the outside network: {', '.join(older)}"
                ),
                f"upgrade these hosts to vswitchctl {_RELEASE} or later",
            )
    sharing = _sharing_beside_tunnels(topology)
    if not sharing or (known is not None and sharing <= _sharing_beside_tunnels(known.topology)):
        return
    older = hosts_before(FIRST_WITH_LANS, sharing, hosts())
    if older:
        raise Conflict(
            (
                f"the vswitchctl release is too old on these hosts: {', '.join(older)}. The old release "
                "would send traffic through both the physical LAN and the tunnels, and this would "
                "create a loop"
            ),
            f"upgrade these hosts to vswitchctl {_RELEASE} or later, or remove the overlay",
        )


def _translates(topology: Topology) -> bool:
    return any(router.outside is not None for router in topology.routers.values())


def _sharing_beside_tunnels(topology: Topology) -> frozenset[str]:
    """Hosts with an uplink to a LAN that others share, to which they have tunnels, too."""
    links = wires(topology)
    if not any(links.lans.values()):
        return frozenset()
    places, tunnelled = placement(topology), set[str]()
    for a, b, _ in links.trunks:
        ends = [places.get(end, "") for end in (a, b) if not isinstance(topology.nodes[end], Overlay)]
        if len(ends) == 1 or ends[0] != ends[1]:
            tunnelled.update(ends)
    found = set[str]()
    for network, lans in links.lans.items():
        sharing = defaultdict[str, set[str]](set)
        for uplink, lan in lans.items():
            sharing[lan].add(places.get(links.attached[network][uplink], ""))
        for hosts in sharing.values():
            if len(hosts & tunnelled) > 1:
                found |= hosts & tunnelled
    return frozenset(found)
