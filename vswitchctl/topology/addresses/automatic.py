"""Allocation of addresses for `ip: auto`: free ones of the network, kept once they are chosen. Pure.

IPv4: the place in the range follows from the MAC, so a machine that is removed and made anew mostly has the
same address again, and another one does not get it at once. IPv6 with a /64: the address that a guest forms
from its MAC by SLAAC, so port security and ACLs know that.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from types import MappingProxyType
from typing import Final

from vswitchctl.errors import Conflict
from vswitchctl.memo import Latest
from vswitchctl.model.topology import EndpointNode, Interface, Node, Topology, split_end
from vswitchctl.topology.addresses.pools import NamedAddresses, NetworkPools, SubnetPool, bare

Taken = Mapping[tuple[str, str], str]
"""(network, address without its prefix length) -> the MAC address of its holder."""

NONE_TAKEN: Final[Taken] = MappingProxyType({})

USUAL_ADDRESSES = 4
"""Number of addresses of each interface that do not count towards MAX_FURTHER_ADDRESSES."""

MAX_FURTHER_ADDRESSES = 10_000
"""Maximum number of further addresses that one change may choose.

An interface gets an address in each subnet, so a small file could otherwise request millions of addresses.
"""


class NoAddressLeft(Conflict):
    """A range is used up, or too many addresses are requested. `end` is the affected interface."""

    def __init__(self, message: str, remedy: str = "", end: str = "") -> None:
        super().__init__(message, remedy)
        self.end = end


class NetworkAddresses:
    """The addresses in use in one network, with their holders; chooses free ones for further interfaces."""

    def __init__(self, topology: Topology, network: str) -> None:
        self._pools = _pools(topology, [network]).get(network)
        self._holders = dict[str, object]()
        for end, interface in topology.endpoints().items():
            if interface.network == network:
                self.hold(end, interface.ip)

    def hold(self, holder: object, addresses: Iterable[str]) -> None:
        """Note addresses in use. The first holder of one counts."""
        for text in addresses:
            self._holders.setdefault(bare(text), holder)

    def choose(self, holder: object, mac: str, kept: Sequence[str] = ()) -> tuple[str, ...]:
        """Choose an address in each subnet: ('10.1.0.57/24', ...); () where the network has none.

        None that the topology names is chosen. kept: former addresses, which the holder keeps where no other
        has them. Raises Conflict where none is left.
        """
        if self._pools is None:
            return ()
        kept_by_pool = self._pools.group_by_pool(kept)
        for address in map(bare, kept):
            if self._holders.get(address) == holder:
                del self._holders[address]
        for pool in kept_by_pool:
            pool.forget_used()
        found = tuple(
            pool.held(mac, kept_by_pool.get(pool, ()), self._holders) or pool.free(mac, self._holders)
            for pool in self._pools.pools
        )
        self.hold(holder, found)
        return found


def _any_chosen(nodes: Mapping[str, Node]) -> bool:
    """Without a call for each node: every plan and apply of a whole document passes here."""
    by_node = [node.__dict__["interfaces"] for node in nodes.values() if "interfaces" in node.__dict__]
    chosen = {interface.chosen for interface in chain.from_iterable(map(dict.values, by_node))}
    return not chosen <= {None}


_any_automatic: Final = Latest(_any_chosen)
"""Whether any interface has `ip: auto`. A file is edited more often than its nodes."""


def with_chosen_addresses(
    topology: Topology,
    former: Topology | None = None,
    taken: Taken = NONE_TAKEN,
    only: str | None = None,
) -> Topology:
    """Give each interface with `ip: auto` an address in each subnet where it declares none.

    former: the topology as it is stored; its interfaces keep their addresses. taken: further addresses in
    use, which their holder keeps, too, once it is declared. only: a node; all others have theirs.
    Deterministic. Raises NoAddressLeft.
    """
    ends = topology.endpoints() if _any_automatic(topology.nodes) else {}
    automatic = {
        end: one for end, one in ends.items() if one.chosen is not None and only in (None, split_end(end)[0])
    }
    if not automatic:
        return topology
    _refuse_too_many(topology, former, automatic)
    networks = _pools(topology, {one.network for one in automatic.values()})
    pools = defaultdict[str, list[SubnetPool]](list, {name: one.pools for name, one in networks.items()})
    macs = {end: topology.endpoint_mac(end) for end in automatic}
    declared, used = set(macs.values()), defaultdict[str, set[str]](set)
    joined = defaultdict[tuple[str, str], list[str]](list)
    for (network, address), mac in taken.items():
        if mac in declared:
            joined[network, mac].append(address)
        else:
            used[network].add(address)
    for end, interface in ends.items():
        used[interface.network].update(map(bare, interface.declared_ip if end in automatic else interface.ip))
    present = _Present(former, topology)
    wanted = list[tuple[str, Interface, str, SubnetPool]]()
    chosen = {end: dict[SubnetPool, str]() for end in automatic}
    for end, interface in (item for item in automatic.items() if item[1].network in networks):
        mac, group_by_pool = macs[end], networks[interface.network].group_by_pool
        own = group_by_pool(interface.declared_ip)
        kept = group_by_pool((*present.of(end, interface, mac), *joined[interface.network, mac]))
        for pool in pools[interface.network]:
            if pool in own:
                continue
            held = pool.held(mac, kept.get(pool, ()), used[interface.network])
            if held:
                chosen[end][pool] = held
                used[interface.network].add(bare(held))
            else:
                wanted.append((end, interface, mac, pool))
    # Those that have addresses come first: a new interface takes none of theirs.
    for end, interface, mac, pool in wanted:
        try:
            chosen[end][pool] = found = pool.free(mac, used[interface.network])
        except Conflict as error:
            raise NoAddressLeft(f"{error.message} for interface '{end}'", error.remedy, end) from error
        used[interface.network].add(bare(found))
    order = {
        end: [found[pool] for pool in pools[ends[end].network] if pool in found]
        for end, found in chosen.items()
    }
    return _with_addresses(topology, order)


def _refuse_too_many(topology: Topology, former: Topology | None, automatic: Mapping[str, Interface]) -> None:
    """Raise NoAddressLeft if the new addresses exceed MAX_FURTHER_ADDRESSES.

    Addresses that an earlier change chose do not count.
    """
    further = dict[str, int]()
    for end, interface in automatic.items():
        network = topology.networks.get(interface.network)
        if network is not None and len(network.subnets) > USUAL_ADDRESSES:
            stored = former.interface(end) if former is not None else None
            present = max(USUAL_ADDRESSES, len(interface.ip), len(stored.ip) if stored is not None else 0)
            further[end] = max(0, len(network.subnets) - present)
    if sum(further.values()) > MAX_FURTHER_ADDRESSES:
        raise NoAddressLeft(
            (
                f"'ip: auto' would assign too many addresses. After the first {USUAL_ADDRESSES} "
                "addresses of an interface, each further address counts toward a shared limit of "
                f"{MAX_FURTHER_ADDRESSES:,}. This change needs {sum(further.values()):,} such addresses"
            ),
            (
                "use networks with fewer subnets. With 'ip: auto', each interface gets one address in "
                "every subnet of its network"
            ),
            max(further, key=further.__getitem__),
        )


def changed_addresses(topology: Topology, former: Topology | None) -> dict[str, tuple[str, ...]]:
    """The addresses of each interface with `ip: auto` that has others than in the former topology."""
    if not _any_automatic(topology.nodes) or (former is not None and former.nodes is topology.nodes):
        return {}
    known = former.endpoints() if former is not None else {}
    return {
        end: interface.ip
        for end, interface in topology.endpoints().items()
        if interface.chosen and (end not in known or known[end].ip != interface.ip)
    }


class _Present:
    """The addresses that interfaces have in the stored topology, by their names, else by their MACs."""

    def __init__(self, former: Topology | None, now: Topology) -> None:
        self._former = former
        self._now = now
        self._by_mac: Mapping[tuple[str, str], tuple[str, ...]] | None = None

    def of(self, end: str, interface: Interface, mac: str) -> tuple[str, ...]:
        """Those that a document brings with it come first: a roll-back, or an export of another database."""
        brought = interface.chosen or ()
        if self._former is None:
            return brought
        there = self._former.interface(end)
        if there is not None and there.network == interface.network:
            return (*brought, *there.ip)
        if self._by_mac is None:
            renamed = (
                (name, one)
                for name, one in self._former.endpoints().items()
                if split_end(name)[0] not in self._now.nodes
            )
            self._by_mac = {(one.network, self._former.endpoint_mac(name)): one.ip for name, one in renamed}
        return (*brought, *self._by_mac.get((interface.network, mac), ()))


def _pools(topology: Topology, networks: Iterable[str]) -> dict[str, NetworkPools]:
    """Return the pools of each of these networks that the topology declares."""
    named = NamedAddresses(topology)
    return {name: NetworkPools(topology, name, named) for name in networks if name in topology.networks}


def _with_addresses(topology: Topology, chosen: Mapping[str, Sequence[str]]) -> Topology:
    """The topology with these addresses; interfaces that have them already are the same objects."""
    interfaces = defaultdict[str, dict[str, Interface]](dict)
    for end, addresses in chosen.items():
        node, name = split_end(end)
        interface = topology.interface(end)
        own = (*interface.declared_ip, *addresses) if interface is not None else ()
        if interface is not None and (interface.ip, interface.chosen) != (own, tuple(addresses)):
            interfaces[node][name] = interface.model_copy(update={"ip": own, "chosen": tuple(addresses)})
    nodes = dict(topology.nodes)
    for node_name, changed in interfaces.items():
        holder = nodes[node_name]
        if isinstance(holder, EndpointNode):
            nodes[node_name] = holder.model_copy(update={"interfaces": {**holder.interfaces, **changed}})
    return topology.model_copy(update={"nodes": nodes}) if interfaces else topology
