"""Compile the static tables that map each declared MAC and IP address to a bridge port."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, repeat
from operator import attrgetter
from typing import NamedTuple

from vswitchctl.compiler.cache import ITEMS, Items, step
from vswitchctl.compiler.endpoints import (
    Endpoint,
    SharedRanges,
    exclusive_addresses,
    network_endpoints,
    shared_ranges,
)
from vswitchctl.compiler.feature_hooks import Collected, MacLocation
from vswitchctl.compiler.forwarding_inputs import switch_paths
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan, routing_plan
from vswitchctl.compiler.layout_parts import link_index
from vswitchctl.compiler.switch_ports import PortNumbers, numbers_towards, port_numbers
from vswitchctl.compiler.untaken_addresses import untaken_interfaces
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.switch import KnownAddress, KnownMac, SentOn
from vswitchctl.runtime.differences import only_keys
from vswitchctl.topology.graph.paths import Forwarding, LinkIndex


class MacTable(NamedTuple):
    """The static MAC and IP address entries of one bridge."""

    macs: tuple[KnownMac, ...] = ()
    addresses: tuple[KnownAddress, ...] = ()
    sent_on: tuple[SentOn, ...] = ()


class _NetworkView(NamedTuple):
    """The next hops from one bridge to all interfaces of a network.

    The lists are parallel: `ends` holds the interface names, and `next_hops` holds the neighbour
    that leads to each. For an interface on this bridge, that neighbour is the interface itself.
    `other_hops` maps an interface to the neighbours on its further paths of equal cost, if it has any.
    """

    tag: int
    has_local_endpoints: bool
    has_external_dhcp: bool
    shared: SharedRanges
    ends: list[str]
    endpoints: list[Endpoint]
    next_hops: list[str]
    other_hops: dict[str, tuple[str, ...]]


@step(ITEMS, routing_plan, switch_paths, link_index, network_endpoints, compare=True)
def _network_views(
    items: Items,
    plan: ForwardingPlan,
    all_paths: Mapping[str, Forwarding],
    links: LinkIndex,
    endpoints: Mapping[str, Mapping[str, Endpoint]],
) -> dict[tuple[str, str], _NetworkView]:
    views = {}
    for network in plan.paths:
        inputs = (
            network,
            plan.tags[network],
            plan.topology.networks[network].external_dhcp,
            all_paths[network],
            links.attached[network],
            endpoints.get(network, {}),
        )
        for bridge in plan.bridges_of(network):
            views[bridge, network] = items.get((bridge, network), _network_view, bridge, *inputs)
    return views


def _network_view(
    bridge: str,
    network: str,
    tag: int,
    has_external_dhcp: bool,
    paths: Forwarding,
    switches: Mapping[str, str],
    endpoints: Mapping[str, Endpoint],
) -> _NetworkView:
    interfaces = ((end, endpoint.interface) for end, endpoint in endpoints.items())
    shared = shared_ranges(interfaces).get(network, ())
    attached = only_keys(switches, endpoints)
    # A switch without a next hop gets '', which has no port number, so its endpoints get no entries.
    hops = {switch: paths.hops_towards(bridge, switch) or ("",) for switch in set(attached.values())}
    next_hops = [end if switch == bridge else hops[switch][0] for end, switch in attached.items()]
    other_hops = {}
    if paths.equal_hops:
        other_hops = {end: hops[switch][1:] for end, switch in attached.items() if len(hops[switch]) > 1}
    return _NetworkView(
        tag=tag,
        has_local_endpoints=bridge in hops,
        has_external_dhcp=has_external_dhcp,
        shared=shared,
        ends=list(attached),
        endpoints=[endpoints[end] for end in attached],
        next_hops=next_hops,
        other_hops=other_hops,
    )


@step(
    ITEMS,
    forwarding_plan,
    _network_views,
    port_numbers,
    untaken_interfaces,
    Collected(lambda name, hooks: {name: hooks.macs}),
    compare=True,
)
def mac_tables(
    items: Items,
    plan: ForwardingPlan,
    views: Mapping[tuple[str, str], _NetworkView],
    numbers: PortNumbers,
    untaken: Mapping[str, Interface],
    feature_macs: Mapping[str, Sequence[MacLocation]],
) -> dict[str, MacTable]:
    """Return the static MAC and IP address entries of each bridge.

    If a port is added, only the entries of that port's network are recalculated.
    """
    parts = defaultdict[str, list[MacTable]](list)
    for (bridge, network), view in views.items():
        # Look up (bridge, neighbour) for every endpoint. `map` is faster than a loop.
        ofports = tuple(map(numbers.get, zip(repeat(bridge), view.next_hops)))
        # An endpoint has a direct port if it is on this bridge, or if its VM is migrating here.
        direct_ofports = tuple(map(numbers.get, zip(repeat(bridge), view.ends)))
        unanswered = frozenset(end for end, one in untaken.items() if one.network == network)
        parts[bridge].append(
            items.get_group((bridge, network), _network_table, view, ofports, direct_ofports, unanswered)
        )
        if view.other_hops:
            parts[bridge].append(MacTable(sent_on=tuple(_sent_on_other_paths(bridge, view, numbers))))
    for location in chain.from_iterable(feature_macs.values()):
        for bridge in location.bridges:
            key = bridge, location.network, location.mac
            parts[bridge].append(items.get(key, _location_table, plan, numbers, bridge, location))
    return {bridge: _merge(parts[bridge]) for bridge in plan.bridges}


def _sent_on_other_paths(bridge: str, view: _NetworkView, numbers: PortNumbers) -> Iterator[SentOn]:
    """Yield the entries for VMs that migrate to this bridge, whose old host may use any equal path."""
    for end, endpoint in zip(view.ends, view.endpoints, strict=True):
        if (bridge, end) not in numbers:
            continue
        for link in numbers_towards(numbers, bridge, view.other_hops.get(end, ())):
            yield SentOn(view.tag, endpoint.mac, link, numbers[bridge, end], endpoint.owner)


def _merge(tables: Sequence[MacTable]) -> MacTable:
    macs = (*table.macs for table in tables)
    addresses = (*table.addresses for table in tables)
    sent_on = (*table.sent_on for table in tables)
    return MacTable(
        tuple(sorted(macs, key=attrgetter("tag", "mac"))),
        tuple(sorted(addresses, key=attrgetter("tag", "version", "address"))),
        tuple(sorted(sent_on, key=attrgetter("tag", "mac"))),
    )


def _network_table(
    items: Items,
    view: _NetworkView,
    ofports: Sequence[int | None],
    direct_ofports: Sequence[int | None],
    untaken: frozenset[str],
) -> MacTable:
    tag = view.tag
    shared = view.shared
    rows = zip(view.ends, view.endpoints, view.next_hops, ofports, direct_ofports, strict=True)
    tables = []
    for end, endpoint, peer, ofport, direct_ofport in rows:
        if ofport is None:
            continue
        is_local = peer == end
        # The bridge must not answer for an address that the DHCP server may have given to another machine.
        may_change_address = view.has_external_dhcp and not endpoint.interface.port_security
        needs_addresses = view.has_local_endpoints and not may_change_address
        table = items.get(
            end, _endpoint_table, end, endpoint, is_local, ofport, direct_ofport, tag, needs_addresses, shared
        )
        tables.append(_without_ipv6_answers(table) if end in untaken else table)
    return _merge(tables)


def _without_ipv6_answers(table: MacTable) -> MacTable:
    """Let the guest answer neighbour solicitations by itself, as one on another bridge does."""
    known = (one._replace(ofport=None) if one.version == 6 else one for one in table.addresses)
    return table._replace(addresses=tuple(known))


def _endpoint_table(
    end: str,
    endpoint: Endpoint,
    is_local: bool,
    ofport: int,
    direct_ofport: int | None,
    tag: int,
    needs_addresses: bool,
    shared: SharedRanges,
) -> MacTable:
    """Return the static MAC and IP address entries that a bridge needs to reach one interface.

    A migrating VM can have a port on this bridge while it runs on another host. In that case, pass the port's
    OpenFlow number as `direct_ofport`.
    """
    mac = endpoint.mac
    owner = endpoint.owner
    addresses = exclusive_addresses(end, endpoint.addresses, shared) if needs_addresses else ()
    local_ofport = ofport if is_local else None
    known = [KnownAddress(tag, version, address, mac, local_ofport, owner) for version, address in addresses]
    sent_on: tuple[SentOn, ...] = ()
    if not is_local and direct_ofport is not None:
        sent_on = (SentOn(tag, mac, link=ofport, ofport=direct_ofport, owner=owner),)
    return MacTable((KnownMac(tag, mac, ofport, owner),), tuple(known), sent_on)


def _location_table(
    plan: ForwardingPlan, numbers: PortNumbers, bridge: str, location: MacLocation
) -> MacTable:
    """Return the entries that a bridge needs to reach the MAC address of a service, such as DHCP."""
    network, end, switch = location.network, location.end, location.switch
    mac, owner = location.mac, location.owner
    peer = end if switch == bridge else plan.paths[network].next_hop.get((bridge, switch))
    ofport = None if peer is None else numbers.get((bridge, peer))
    if ofport is None:
        return MacTable()
    tag = plan.tags[network]
    direct_ofport = None if switch == bridge else numbers.get((bridge, end))
    sent_on = () if direct_ofport is None else (SentOn(tag, mac, ofport, direct_ofport, owner),)
    return MacTable((KnownMac(tag, mac, ofport, owner),), sent_on=sent_on)
