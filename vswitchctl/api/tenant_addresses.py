"""Keep the addresses of the hosts and of other tenants out of the replies to a tenant.

A tenant's objects are compiled from the whole site, so their flows can contain any address. A
tenant may read the addresses that lie in its own networks or are written in its own objects, and no others.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, ip_interface, ip_network, summarize_address_range
from typing import Final

from vswitchctl.model.derived import ALL_SECTIONS, derived
from vswitchctl.model.document.acl import Peer
from vswitchctl.model.document.nat import pool_range
from vswitchctl.model.entity_id import Section
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.trace import Hop
from vswitchctl.pipeline.tables import CT_FROM, CT_TO, EXIT_GUARD
from vswitchctl.topology.queries.outside_peer import LOCAL_RANGES
from vswitchctl.topology.queries.routing import AnyNetwork
from vswitchctl.topology.queries.tenants import MAX_CACHED_TENANTS, TenantPart, extract_tenant_part
from vswitchctl.topology.queries.vm_references import peer_ends

_IPV4 = r"(?<!userdata=)\d{1,3}(?:\.\d{1,3}){3}(?!\.?\w)"
_IPV6 = r"(?:[0-9a-f]{0,4}:){2,7}(?:[0-9a-f]{1,4}|(?<=::))(?!\w)"
_ADDRESS: Final = re.compile(rf"(?<![\w.])(?:{_IPV4}|{_IPV6})(?:/\d+(?!\w|[.:]\w))?", re.IGNORECASE)

_ADDRESS_REGISTER: Final = re.compile(r"\b(?:reg(?:[89]|1[0-5])|x+reg\d)\b")
"""The registers in which the flows of a router keep addresses, as plain numbers."""

_GUARD_ENTRIES: Final = frozenset({CT_FROM.name, CT_TO.name})
"""The only flows of a router in these tables lead to the guard of its exit host."""

_EVERYTHING: Final = frozenset({ip_network("0.0.0.0/0"), ip_network("::/0")})


@dataclass(frozen=True)
class KnownAddresses:
    """The addresses of one topology that a tenant may know.

    - `ranges` are known with all of their parts, and `written` only as they stand.
    - `foreign_rules` has the entity and the number of each own ACL rule whose peers depend on other tenants.
    - `mixed_routers` has the entities of the own routers that have a network of another tenant.
    - `shared_nat` has the entities of the routers with a port forward or a floating IP of another tenant.
    """

    ranges: frozenset[AnyNetwork] = frozenset(map(ip_network, LOCAL_RANGES))
    written: frozenset[AnyNetwork] = _EVERYTHING
    foreign_rules: frozenset[tuple[str, int]] = frozenset()
    mixed_routers: frozenset[str] = frozenset()
    shared_nat: frozenset[str] = frozenset()

    def including(self, text: str) -> KnownAddresses:
        """Return a copy that also knows the addresses in a text."""
        return replace(self, written=self.written.union(_find_prefixes(text)))

    def covers(self, text: str) -> bool:
        """Check whether all addresses are known in a text that has the syntax of Open vSwitch."""
        return not any(map(self._is_unknown, _ADDRESS.findall(text)))

    def _is_unknown(self, text: str) -> bool:
        try:
            address = ip_interface(text)
        except ValueError:  # The pattern also finds MAC addresses and times.
            return False
        prefix = address.network
        if prefix in self.written:
            return False
        return not any(_contains(known, prefix) for known in self.ranges)

    def may_read(self, flow: FlowView | Hop) -> bool:
        """Check whether a flow reveals no foreign address.

        Some flows are judged by their origin, because even a known address in them would tell that the host
        or another tenant uses it.
        """
        _, _, entity = flow.entity.partition("/")
        is_guard_entry = flow.table in _GUARD_ENTRIES and Section.ROUTERS.has(entity)
        if flow.table == EXIT_GUARD.name or is_guard_entry or (entity, flow.rule) in self.foreign_rules:
            return False
        actions = flow.actions if isinstance(flow.actions, str) else ",".join(flow.actions)
        text = f"{flow.match} {actions}"
        if entity in self.mixed_routers and _ADDRESS_REGISTER.search(text):
            return False
        return self.covers(text)


@derived(*ALL_SECTIONS, versions=1, variants=MAX_CACHED_TENANTS)
def find_known_addresses(topology: Topology, tenant: str) -> KnownAddresses:
    common = KnownAddresses()
    owned = extract_tenant_part(topology, tenant)
    if owned is None:
        return common
    document = owned.document
    return KnownAddresses(
        ranges=common.ranges.union(_list_ranges(document)),
        written=common.including(document.model_dump_json()).written,
        foreign_rules=frozenset(_list_foreign_rules(topology, owned)),
        mixed_routers=frozenset(_list_mixed_routers(topology, document.routers, document.networks)),
        shared_nat=frozenset(_list_shared_nat(topology, document)),
    )


def _contains(outer: AnyNetwork, inner: AnyNetwork) -> bool:
    return outer.prefixlen <= inner.prefixlen and inner.network_address in outer


def _find_prefixes(text: str) -> Iterator[AnyNetwork]:
    """Yield the addresses in a text. One with a prefix length stands for itself and for its subnet."""
    for found in _ADDRESS.findall(text):
        try:
            address = ip_interface(found)
        except ValueError:
            continue
        yield address.network
        yield ip_network(address.ip)


def _list_ranges(document: Topology) -> Iterator[AnyNetwork]:
    for network in document.networks.values():
        yield from map(ip_network, network.subnets)
    for router in document.routers.values():
        if router.nat is not None:
            first, last = pool_range(router.nat)
            yield from summarize_address_range(IPv4Address(first), IPv4Address(last))


def _list_foreign_rules(topology: Topology, owned: TenantPart) -> Iterator[tuple[str, int]]:
    for name, rules in owned.document.acls.items():
        for number, rule in enumerate(rules, 1):
            if _is_foreign_peer(topology, owned, rule.peer):
                yield Section.ACLS.id(name), number


def _is_foreign_peer(topology: Topology, owned: TenantPart, peer: Peer) -> bool:
    if peer.outside:  # It is compiled to the gaps between the subnets of all tenants.
        return True
    if peer.network is not None and peer.network not in owned.document.networks:
        return True
    if peer.group is not None and peer.group not in owned.document.groups:
        return True
    return not owned.ends.issuperset(peer_ends(topology, peer))


def _list_mixed_routers(topology: Topology, routers: Collection[str], own: Collection[str]) -> Iterator[str]:
    for name in routers:
        router = topology.routers[name]
        if any(network and network not in own for network in (*router.networks, router.outside)):
            yield Section.ROUTERS.id(name)


def _list_shared_nat(topology: Topology, document: Topology) -> Iterator[str]:
    for name, router in topology.routers.items():
        own = document.routers.get(name)
        if own is None or (own.floating, own.forwards) != (router.floating, router.forwards):
            yield Section.ROUTERS.id(name)
