"""Limits the parts of a topology whose flow count is the product of two list lengths. The module is pure.

The counts are calculated without building the flows, so the flows of a refused topology are never built. The
limit of a single ACL is in budget.py.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from vswitchctl.compiler.port_masks import port_masks
from vswitchctl.features.acl.flow_budget import MOST_FLOWS, acl_costs
from vswitchctl.model.document.nat import Forward
from vswitchctl.model.document.placement import placement
from vswitchctl.model.topology import Bridge, Topology, split_end
from vswitchctl.topology.document import Finding
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.loading.marked_data import Path, path_text, place_in, place_of_source
from vswitchctl.topology.queries.routing import networks_of

MAX_FORWARD_FLOWS = 30_000
"""Maximum number of flows that all port forwards of one topology may need on one host."""

MAX_ALLOWED_PAIRS = 20_000
"""Maximum number of pairs of an `allowed` MAC address and an IP address of its interface, in one topology."""

MAX_ROUTE_COPIES = 30_000
"""Maximum number of copies of static routes on one host. A router's first bridge does not count."""

MAX_NETWORK_COPIES = 50_000
"""Maximum product of the number of networks and the number of a host's bridges after its first bridge."""

MAX_ACL_FLOWS = 1_000_000
"""Maximum number of flows that all ACLs of one topology may need on one host."""

MIN_SHARES = 16
"""A forward with several targets divides the clients' ports into at least this many shares.

The flows are built in openflow_apps/nat/app.py. A unit test compares them with the count of this module.
"""


class Usage(NamedTuple):
    """How much of a limit a topology uses, and the path of the entry that contributes the most."""

    amount: int = 0
    largest: Path = ()


class Limit(NamedTuple):
    """A limit with its error message, which has the placeholders `{amount}` and `{limit}`."""

    maximum: int
    measure: Callable[[Topology], Usage]
    message: str
    remedy: str


def count_forward_flows(forward: Forward) -> int:
    """Return the highest number of flows that a port forward can need on one bridge.

    The limit does not count the flows for fragments and for the FTP and TFTP helpers.
    """
    targets = len(forward.to)
    shares = max(MIN_SHARES, 1 << (targets - 1).bit_length()) if targets > 1 else 1
    reply_flows = targets if forward.protocol == "tcp" else 0
    return len(list(port_masks([forward.port]))) * (shares + reply_flows)


def _measure_forwards(topology: Topology) -> Usage:
    """Count the flows of all port forwards on the host that needs the most."""
    network_flows, forward_flows = Counter[str](), Counter[Path]()
    for name, router in topology.routers.items():
        for index, forward in enumerate(router.forwards):
            forward_flows["routers", name, "forwards", index] = flows = count_forward_flows(forward)
            network_flows[router.outside or ""] += flows
    if not forward_flows:
        return Usage()
    # Every bridge where frames enter the outer network has its own copy of the flows.
    links, hosts = wires(topology), placement(topology)
    host_flows = Counter[str | None]()
    for network, flows in network_flows.items():
        for bridge in links.entry_bridges([network]):
            host_flows[hosts.get(bridge)] += flows
    return Usage(max((*host_flows.values(), *network_flows.values())), forward_flows.most_common(1)[0][0])


def _measure_route_copies(topology: Topology) -> Usage:
    """Count the copies of static routes on the host that has the most."""
    routers = {name: router for name, router in topology.routers.items() if router.routes}
    if not routers:
        return Usage()
    links, hosts = wires(topology), placement(topology)
    host_copies, router_copies = Counter[str | None](), Counter[str]()
    for name, router in routers.items():
        for host, bridges in Counter(map(hosts.get, links.entry_bridges(networks_of(router)))).items():
            host_copies[host] += len(router.routes) * (bridges - 1)
            router_copies[name] += len(router.routes) * (bridges - 1)
    if not host_copies:
        return Usage()
    return Usage(max(host_copies.values()), ("routers", router_copies.most_common(1)[0][0], "routes"))


def _measure_network_copies(topology: Topology) -> Usage:
    """Count the copies of networks on the host with the most bridges. The first bridge does not count."""
    if len(topology.networks) * len(topology.nodes) <= MAX_NETWORK_COPIES:
        return Usage()
    bridges = Counter(node.host for node in topology.nodes.values() if type(node) is Bridge)
    return Usage(len(topology.networks) * (max(bridges.values(), default=1) - 1), ("networks",))


def _measure_allowed_pairs(topology: Topology) -> Usage:
    """Count the pairs of an `allowed` MAC address and an IP address of the same interface.

    Port security needs flows for each pair.
    """
    pairs = Counter[Path]()
    for end, interface in topology.endpoints().items():
        if interface.allowed:
            network = topology.networks.get(interface.network)
            automatic = len(network.subnets) if network is not None and interface.chosen is not None else 0
            macs = {pair.mac for pair in interface.allowed if pair.mac is not None}
            node, name = split_end(end)
            pairs["nodes", node, "interfaces", name, "allowed"] = len(macs) * max(
                len(interface.ip), automatic
            )
    for name, spec in topology.networks.items():
        for group_name, group in spec.portgroups.items():  # Each port group counts as one NIC.
            if macs := {pair.mac for pair in group.allowed if pair.mac is not None}:
                pairs["networks", name, "portgroups", group_name, "allowed"] = len(macs) * len(spec.subnets)
    return Usage(pairs.total(), pairs.most_common(1)[0][0]) if pairs else Usage()


def _measure_acls(topology: Topology) -> Usage:
    """Count the flows of all ACLs on the host that needs the most. The topology must be valid.

    A bridge has the flows of an ACL once for each different list of ACLs that its interfaces name.
    """
    filtered = {end: interface for end, interface in topology.endpoints().items() if interface.acls}
    if sum(len(interface.acls) for interface in filtered.values()) * MOST_FLOWS <= MAX_ACL_FLOWS:
        return Usage()  # Even if every ACL has the maximum size, the sum is within the limit.
    attached, hosts = wires(topology).attached, placement(topology)
    uses = {(attached[one.network].get(end, ""), one.acls) for end, one in filtered.items()}
    costs = {cost.name: cost.flows for cost in acl_costs(topology)}
    host_flows, acl_flows = Counter[str | None](), Counter[str]()
    for bridge, names in sorted(uses):
        for name in names:
            host_flows[hosts.get(bridge)] += costs[name]
            acl_flows[name] += costs[name]
    return Usage(max(host_flows.values()), ("acls", acl_flows.most_common(1)[0][0]))


LAYOUT_LIMITS = (
    Limit(
        MAX_FORWARD_FLOWS,
        _measure_forwards,
        "the port forwards of this topology need {amount} flows on one host, and the limit is {limit}",
        (
            "simplify this port forwarding rule, because it needs more flows than any other rule. A "
            "rule with a port range needs flows for each target, so list fewer targets in 'to'. "
            "Alternatively, give a target a floating IP"
        ),
    ),
    Limit(
        MAX_ROUTE_COPIES,
        _measure_route_copies,
        (
            "the static routes of this topology are copied to each bridge that needs them. One host "
            "would have {amount} route copies, but the limit is {limit}"
        ),
        (
            "summarize the static routes of this router, or link the router's networks to fewer "
            "bridges. The routes are copied to each of these bridges, and this router needs more "
            "copies than any other router"
        ),
    ),
    Limit(
        MAX_NETWORK_COPIES,
        _measure_network_copies,
        (
            "each network needs a copy of its configuration on every bridge that carries the network. "
            "This topology needs {amount} copies on one host, but the limit is {limit}"
        ),
        "use fewer bridges (one bridge can carry all networks), or split the topology",
    ),
    Limit(
        MAX_ALLOWED_PAIRS,
        _measure_allowed_pairs,
        (
            "this topology has too many MAC/IP address pairs in its 'allowed' lists: there are "
            "{amount} pairs, but the limit is {limit}"
        ),
        (
            "list fewer MAC addresses under 'allowed' on this interface, or set 'port_security: false' "
            "on it. This interface has the most combinations of MAC and IP addresses"
        ),
    ),
)
"""These limits can be measured before the topology is validated."""

POLICY_LIMITS = (
    Limit(
        MAX_ACL_FLOWS,
        _measure_acls,
        "the ACLs of this topology need {amount} flows on one host, and the limit is {limit}",
        (
            "use subnets in the rules of this ACL, which needs more flows than any other ACL. "
            "Alternatively, give your interfaces identical lists of ACLs, because interfaces with "
            "identical lists share their flows"
        ),
    ),
)
"""These limits can be measured only in a valid topology."""


def limit_errors(
    topology: Topology,
    sources: Mapping[str, str],
    stored_versions: Callable[[], Iterable[Topology]] = tuple,
    limits: Iterable[Limit] = (*LAYOUT_LIMITS, *POLICY_LIMITS),
) -> Iterator[Finding]:
    """Yield an error for each limit that the topology exceeds.

    The topology may exceed a limit if one of its stored versions uses at least as much. A topology that was
    stored before the limit existed can therefore still be edited and rolled back.
    """
    for limit in limits:
        amount, path = limit.measure(topology)
        if amount <= limit.maximum or any(amount <= limit.measure(one).amount for one in stored_versions()):
            continue
        place = place_in(sources, topology, path)
        match path:
            case ("routers", name, "forwards", int(index)):
                place = place_of_source(sources.get(f"routers/{name}/forwards/{index + 1}", str(place)))
        message = limit.message.format(amount=f"{amount:,}", limit=f"{limit.maximum:,}")
        yield Finding("error", place.file, place.line, path_text(path), message, limit.remedy)
