"""Determine whether each VM is running on this host, arriving, leaving or absent.

This code runs during live migrations, so it must be fast.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Set
from typing import TypeVar

from vswitchctl.compiler.cache import Items
from vswitchctl.memo import Latest
from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.model.document.placement import layout_parts, placement
from vswitchctl.model.state.domains import Domain, ObservedDomains
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.resources import OvsPortSpec, PortKey
from vswitchctl.model.topology import Topology, Vm
from vswitchctl.topology.queries.current_hosts import find_declared_switches

Report = TypeVar("Report", Move, Arrival)

_Key = tuple[str, str]
"""Identifies a VM by its topology name and node name."""


_DeclaredVm = tuple[str, Vm, str, str]
"""A VM as defined in the topology file: (node name, settings, host, bridge)."""


class VmStateReader:
    """Determines which VMs are running on, arriving at or leaving a host. It is not thread-safe."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._declared: dict[str, Latest[list[_DeclaredVm]]] = {}
        self._items = Items()
        self._vifs = Latest(_ports_by_nic)
        self._listed: Set[_Key] = frozenset()

    def guests(
        self,
        documents: Mapping[str, Topology],
        observed: ObservedDomains,
        desired: Mapping[PortKey, OvsPortSpec],
        ports: Collection[PortKey],
        moves: Collection[Move],
        arrivals: Collection[Arrival],
        coming: Set[_Key],
    ) -> list[Guest]:
        """Return the migration state of each VM that is on this host, is arriving, or has left.

        - `documents` contains the topologies as their files declare them.
        - `desired` contains the switch ports that this host should have.
        - `ports` contains the switch ports that exist.
        - `coming` contains the VMs with an unfinished migration to this host.
        """
        self._declared = {
            name: self._declared.get(name) or Latest(_declared, layout_parts)
            for name, topology in documents.items()
            if self._host in topology.hosts
        }
        if not self._declared:
            return []
        domains = {name: domain for domain in observed.domains for name in (domain.name, domain.uuid)}
        vifs, moves_of, arrivals_of = self._vifs(desired), _group_by_vm(moves), _group_by_vm(arrivals)
        relevant = {
            *self._listed,
            *coming,
            *((move.topology, move.node) for move in moves if self._host in (move.host, move.to)),
            *((arrival.topology, arrival.node) for arrival in arrivals if arrival.host == self._host),
        }
        items = self._items = Items(self._items.entries)
        plugged_macs = defaultdict[str, set[str]](set)
        for (domain, mac), port in vifs.items():
            if port in ports:
                plugged_macs[domain].add(mac)
        vms = [
            items.get(
                (name, node), _build_guest, name, (node, vm, home, base),
                _state(domains.get(vm.domain), observed.silent), plugged_macs[vm.domain],
                moves_of.get((name, node), ()), arrivals_of.get((name, node), ()),
            )
            for name, declared in self._declared.items()
            for node, vm, home, base in declared(documents[name])
            if home == self._host or vm.domain in domains or (name, node) in relevant
        ]  # fmt: skip
        self._listed = {(guest.topology, guest.node) for guest in vms}
        return vms

    def migrating(
        self, documents: Mapping[str, Topology], moves: Collection[Move], arrivals: Collection[Arrival]
    ) -> list[Guest]:
        """Return the VMs that are migrating to any host, in the state they will have when they leave.

        Call the method `guests` first, because it selects the topologies that this method searches.
        """
        if not arrivals:
            return []
        moves_of, arrivals_of = _group_by_vm(moves), _group_by_vm(arrivals)
        return [
            Guest(name, node, home, base, GuestState.LEAVING, True, moves_of.get(key, ()), arrivals_of[key])
            for name, declared in self._declared.items()
            if name in documents
            for node, _, home, base in declared(documents[name])
            if (key := (name, node)) in arrivals_of
        ]


def _declared(topology: Topology) -> list[_DeclaredVm]:
    hosts, switches = placement(topology), find_declared_switches(topology)
    return [
        (name, node, hosts.get(name, ""), switches.get(name, ""))
        for name, node in topology.nodes.items()
        if type(node) is Vm and node.interfaces
    ]


def _build_guest(
    topology: str,
    declared: _DeclaredVm,
    state: GuestState,
    plugged_macs: Set[str],
    moves: tuple[Move, ...],
    arrivals: tuple[Arrival, ...],
) -> Guest:
    name, vm, home, base = declared
    has_ports = all(mac in plugged_macs for mac in vm.nics)
    return Guest(topology, name, home, base, state, has_ports, moves, arrivals, vm.domain)


def _ports_by_nic(ports: Mapping[PortKey, OvsPortSpec]) -> Mapping[tuple[str, str], PortKey]:
    return {(spec.vif.domain, spec.vif.attached_mac): key for key, spec in ports.items() if spec.vif}


def _group_by_vm(reports: Iterable[Report]) -> Mapping[_Key, tuple[Report, ...]]:
    reports_by_vm = defaultdict[_Key, tuple[Report, ...]](tuple)
    for report in reports:
        reports_by_vm[report.topology, report.node] += (report,)
    return reports_by_vm


def _state(domain: Domain | None, silent: Collection[str]) -> GuestState:
    """Return the migration state of a VM. `silent` lists the libvirt URIs that do not reply."""
    if silent if domain is None else domain.uri in silent:
        return GuestState.UNKNOWN
    if domain is None or not domain.active or domain.starting:
        return GuestState.ABSENT
    return {"in": GuestState.COMING, "out": GuestState.LEAVING, "": GuestState.RUNNING}[domain.migration]
