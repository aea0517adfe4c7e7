"""API views of networks, QoS profiles, groups, routers, host labels and generations. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from vswitchctl.model.state.intent import Generation, Stored, Unconfirmed
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology, link_name
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.entities import GenerationView, GroupView, NetworkView, QosView, RouterView
from vswitchctl.topology.queries.dhcp import domain_of
from vswitchctl.topology.queries.vm_references import tenant_of

StatusOf = Callable[[Iterable[Owner]], tuple[Status, str]]
"""The worst status of some entities, with its reason."""


def network_views(stored: Stored, worst: StatusOf) -> Iterator[NetworkView]:
    """Every network, in the order of the file."""
    topology = stored.topology
    ends: dict[str, list[str]] = defaultdict(list)
    for end, interface in topology.endpoints().items():
        ends[interface.network].append(end)
    links: dict[str, list[str]] = defaultdict(list)
    for link in topology.links:
        for end in link.ends:
            links[end].append(f"links/{link_name(link)}")
    for name, network in topology.networks.items():
        owned = [f"networks/{name}", *(entity for end in ends[name] for entity in links[end])]
        status, reason = worst(Owner(topology.name, entity) for entity in owned)
        yield NetworkView(
            **declared_fields(stored, "networks", name, network), tenant=network.tenant,
            tag=stored.tags[name], subnets=network.subnets, gateway=network.gateway, mtu=network.mtu,
            endpoints=len(ends[name]),
            routers=tuple(one for one, router in topology.routers.items() if name in router.networks),
            dhcp=domain_of(name, network) if network.dhcp is not None else "", status=status, reason=reason,
        )  # fmt: skip


def qos_views(stored: Stored) -> Iterator[QosView]:
    """Every profile, in the order of the file."""
    used: dict[str, list[str]] = defaultdict(list)
    for end, interface in stored.topology.endpoints().items():
        used[interface.qos or ""].append(end)
    for name, profile in stored.topology.qos.items():
        declared = declared_fields(stored, "qos", name, profile)
        yield QosView(**declared, profile=profile, interfaces=tuple(used[name]))


def group_views(stored: Stored) -> Iterator[GroupView]:
    """Every group, in the order of the file."""
    topology = stored.topology
    naming: dict[str, dict[str, None]] = defaultdict(dict)
    for acl, rules in topology.acls.items():
        for rule in rules:
            naming[rule.peer.group or ""][acl] = None
    for name, group in topology.groups.items():
        yield GroupView(
            **declared_fields(stored, "groups", name, group), tenant=_tenant(topology, group.members),
            members=group.members, addresses=group.addresses, acls=tuple(naming[name]),
        )  # fmt: skip


def router_views(stored: Stored, worst: StatusOf) -> Iterator[RouterView]:
    """Every router, in the order of the file."""
    topology = stored.topology
    for name, router in topology.routers.items():
        status, reason = worst((Owner(topology.name, f"routers/{name}"),))
        networks = (topology.networks[network] for network in router.networks)
        yield RouterView(
            **declared_fields(stored, "routers", name, router), tenant=router.tenant,
            networks=router.networks,
            gateways=tuple(gateway for network in networks for gateway in network.gateway),
            connects=router.connects, routes=router.routes, outside=router.outside or "",
            nat=router.nat or "", floating=router.floating, forwards=router.forwards,
            status=status, reason=reason,
        )  # fmt: skip


def host_labels(topologies: Iterable[Topology]) -> dict[str, dict[str, str]]:
    """Host -> its labels by all topologies; where they disagree, all values."""
    labels_by_host: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for topology in topologies:
        for host, declared in topology.hosts.items():
            for name, text in declared.labels.items():
                labels_by_host[host][name].add(text)
    return {
        host: {name: " or ".join(sorted(texts)) for name, texts in sorted(labels.items())}
        for host, labels in labels_by_host.items()
    }


def generation_views(
    topology: str, generations: Iterable[Generation], current: int, waiting: Iterable[Unconfirmed] = ()
) -> Iterator[GenerationView]:
    """current: the stored generation, 0 where none is. waiting: what awaits its confirmation."""
    until = {entry.generation: entry.until for entry in waiting if entry[:2] == (topology, current)}
    for entry in generations:
        yield GenerationView(
            topology=topology, generation=entry.number, time=entry.time, kind=entry.kind,
            summary=entry.summary, host=entry.host, by=entry.by, current=entry.number == current,
            confirm_by=until.get(entry.number),
        )  # fmt: skip


def declared_fields(stored: Stored, section: str, name: str, value: Any) -> dict[str, Any]:
    """Return the fields that every DeclaredView has."""
    entity = f"{section}/{name}"
    return {
        "topology": stored.topology.name,
        "name": name,
        "entity": entity,
        "source": stored.sources.get(entity),
        "description": value.description,
    }


def _tenant(topology: Topology, members: Iterable[str]) -> str:
    """Return the tenant of most members. In a valid topology, all members have the same tenant."""
    tenants = Counter(filter(None, (tenant_of(topology, member) for member in members)))
    return tenants.most_common(1)[0][0] if tenants else ""
