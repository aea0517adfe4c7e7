"""Compiles a topology's bridges for the apps: numbered ports, memberships, known MACs, flood sets. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from operator import attrgetter

from vswitchctl.compiler.kept_ends import KeptEnds
from vswitchctl.compiler.kept_macs import KeptMacs
from vswitchctl.compiler.kept_ports import CoveredPorts, Kept
from vswitchctl.compiler.switch_plan import KeptLayout, Numbered, Site, SwitchPlan
from vswitchctl.compiler.wiring import VlanPorts, Wiring
from vswitchctl.features.dhcp.compile import switch_service
from vswitchctl.features.nat.compile import hops_by_router, outer_hops
from vswitchctl.features.routing.compile import OutsideHop, outside_hops
from vswitchctl.features.routing.compile_next_hop_probes import NextHopProbes
from vswitchctl.memo import Latest
from vswitchctl.model.device_names import service_end
from vswitchctl.model.state.resources import Facts, PortKey
from vswitchctl.model.switch import (
    SERVICE,
    Coverage,
    KnownAddress,
    KnownMac,
    NatHop,
    NextHop,
    SentOn,
    Switch,
    SwitchNetwork,
    SwitchPort,
    SwitchService,
    VlanHandover,
)
from vswitchctl.model.topology import LinuxBridge, Topology
from vswitchctl.topology.graph.paths import Forwarding, Neighbour
from vswitchctl.topology.queries.hashed_numbers import Names


def unnumbered(wiring: Wiring, facts: Facts) -> Iterator[PortKey]:
    """Ports that Open vSwitch has not numbered yet; their flows follow once it has."""
    keys = (*wiring.ports.values(), *(ports.far for ports in wiring.vlans.values()))
    return (key for key in keys if key not in facts.ofports)


def numbered_ports(wiring: Wiring, facts: Facts) -> tuple[Numbered, ...]:
    """The ports that Open vSwitch has numbered."""
    numbers, vlans = facts.ofports, wiring.vlans
    return tuple(
        [
            Numbered(*at, numbers[key], wiring.ovs.ports[key].owner, _handover(vlans.get(at), facts))
            for at, key in wiring.ports.items()
            if key in numbers
        ]
    )


def _handover(ports: VlanPorts | None, facts: Facts) -> VlanHandover | None:
    if ports is None or not {ports.device, ports.far} <= facts.ofports.keys():
        return None
    return VlanHandover(facts.ofports[ports.device], facts.ofports[ports.far], ports.vid)


class SwitchCompiler:
    """Incremental compiler of a topology's bridges: what does not depend on port numbers is computed once."""

    def __init__(self) -> None:
        self._plans = Latest(partial(SwitchPlan, KeptEnds(), KeptLayout(Kept(), KeptMacs())))

    def compile(
        self,
        topology: Topology,
        tags: Mapping[str, int],
        zones: Mapping[str, int],
        meters: Mapping[str, int],
        acl_sets: Mapping[Names, int],
        ports: Iterable[Numbered],
        site: Site,
    ) -> tuple[Switch, ...]:
        """Every Open vSwitch bridge of the site; ports without a number are left out.

        ACLs have only the numbers of their sets yet: `covered` adds what follows from the rules.
        """
        build = _Switches(self._plans(topology, tags, zones, meters, acl_sets, site), ports)
        for network in topology.networks:
            build.network(network)
        return tuple(build.switch(name) for name in topology.nodes if name in site.bridges)


def covered(
    kept: CoveredPorts, switches: tuple[Switch, ...], coverage: Mapping[int, Coverage]
) -> tuple[tuple[Switch, frozenset[int]], ...]:
    """The switches with the coverage of each port's rule set, and the numbers of the sets in use."""
    found = []
    for switch in switches:
        ports = kept(switch.name, switch.ports, coverage)
        used = frozenset(port.acl.set for port in ports if port.acl is not None)
        found.append((replace(switch, ports=ports), used))
    return tuple(found)


class _Switches:
    """Collects the networks, MACs and ports of each bridge, network by network."""

    def __init__(self, plan: SwitchPlan, ports: Iterable[Numbered]) -> None:
        self.plan = plan
        self.topology = plan.topology
        self.macs: dict[str, list[KnownMac]] = defaultdict(list)
        self.addresses: dict[str, list[KnownAddress]] = defaultdict(list)
        self.next_hops: dict[str, list[NextHop]] = defaultdict(list)
        self.sent_on: dict[str, list[SentOn]] = defaultdict(list)
        self.nat_hops: dict[str, list[tuple[str, NatHop]]] = defaultdict(list)
        self.networks: dict[str, list[SwitchNetwork]] = defaultdict(list)
        self.services: dict[str, list[SwitchService]] = defaultdict(list)
        self.ports: dict[str, list[Numbered]] = defaultdict(list)
        self.ofports: dict[tuple[str, str], int] = {}
        for port in ports:
            self.ports[port.bridge].append(port)
            self.ofports[port.bridge, port.towards] = port.ofport
        self.probes = NextHopProbes(plan, self.ofports)

    def network(self, name: str) -> None:
        plan, paths = self.plan, self.plan.paths[name]
        tag, owner = plan.tags[name], plan.owner(f"networks/{name}")
        unknown = name in plan.reach_unknown
        bridges = sorted(paths.switches & plan.site.bridges)
        ageing = self.topology.networks[name].mac_ageing
        self._macs(name, paths, bridges)
        for bridge in bridges:
            branches = [neighbour for neighbour in paths.around(bridge) if neighbour.flood]
            served = self._service(name, bridge, paths, branches)
            self.networks[bridge].append(
                SwitchNetwork(
                    tag, owner, unknown, self._flood(bridge, paths, branches), ageing,
                    gateway=plan.gateways.get(tag),
                    apart=self._apart(bridge, paths, branches),
                    split=(*self._split(bridge, paths, branches), *served),
                    tenant=self.topology.networks[name].tenant,
                )
            )  # fmt: skip

    def _service(
        self, network: str, bridge: str, paths: Forwarding, branches: Iterable[Neighbour]
    ) -> Iterator[tuple[int, tuple[int, ...]]]:
        """Add the network's DHCP and DNS service, where it has a port here; gives what it floods to."""
        ofport = self.ofports.get((bridge, service_end(network)))
        if ofport is None:
            return
        tag, owner = self.plan.tags[network], self.plan.owner(f"networks/{network}")
        service = switch_service(self.topology, network, tag, ofport, owner)
        self.services[bridge].append(service)
        self.macs[bridge].append(KnownMac(tag, service.mac, ofport, owner))
        ends = (end for end, switch in paths.attached.items() if switch == bridge)
        linux = (one.switch for one in branches if isinstance(self.topology.nodes[one.switch], LinuxBridge))
        local = (end for end in ends if end in self.plan.ends)
        yield SERVICE, self._numbers(bridge, (*local, *linux))

    def _port(self, at: Numbered) -> SwitchPort:
        port, other = self.plan.port(at), self.plan.natives.get(at.towards)
        return port if other is None else port._replace(native=self.ofports.get((at.bridge, other)))

    def switch(self, name: str) -> Switch:
        ports = map(self._port, self.ports[name])
        return Switch(
            name,
            self.plan.owner(f"nodes/{name}"),
            ports=tuple(sorted(ports, key=attrgetter("ofport"))),
            macs=tuple(sorted(self.macs[name], key=attrgetter("tag", "mac"))),
            networks=tuple(sorted(self.networks[name], key=lambda network: network.tag)),
            addresses=tuple(sorted(self.addresses[name], key=attrgetter("tag", "version", "address"))),
            routers=self.plan.routers_of(name),
            next_hops=tuple(
                sorted(self.next_hops[name], key=lambda hop: (hop.tag, hop.version, hop.address))
            ),
            sent_on=tuple(sorted(self.sent_on[name], key=lambda one: (one.tag, one.mac))),
            lan_gateways=tuple(self.plan.lans.gateways(name, self.ofports)),
            lan_watches=tuple(self.plan.lans.watches(name, self.ofports)),
            services=tuple(sorted(self.services[name], key=lambda service: service.tag)),
            nats=tuple(self.plan.nats.at(name, hops_by_router(self.nat_hops[name]))),
            next_hop_probes=self.probes.of_bridge(name),
        )

    def _macs(self, network: str, paths: Forwarding, bridges: Iterable[str]) -> None:
        plan, tag = self.plan, self.plan.tags[network]
        outside = [hop for hop in outside_hops(self.topology, network) if hop.uplink in paths.attached]
        asked = {(paths.attached[hop.uplink], hop.mac) for hop in outside if hop.asked is not None}
        lans = plan.links.lans.get(network, {})
        behind = {
            hop.mac: (hop.mac, "", lans[hop.uplink], hop.owner)
            if hop.uplink in lans
            else (hop.mac, hop.uplink, paths.attached[hop.uplink], hop.owner)
            for hop in outside
        }
        known = list(behind.values())
        self._next_hops(network, outside, paths)
        self.probes.add_network(network, outside, self.next_hops)
        for hop in outer_hops(self.topology, network):
            switch = paths.attached.get(hop.end)
            ofport = self.ofports.get((switch or "", hop.end))
            if switch is not None:
                asked.add((switch, hop.mac))
                at = lans.get(hop.end)
                known.append((hop.mac, "" if at else hop.end, at or switch, hop.owner))
            if switch is not None and ofport is not None:
                self.nat_hops[switch].append((hop.router, NatHop(hop.mac, hop.onward, ofport, hop.asked)))
        for bridge in bridges:
            found = plan.macs(network, bridge, self.ofports)
            macs = self.macs[bridge]
            macs += found.macs
            self.addresses[bridge] += found.addresses
            self.sent_on[bridge] += found.sent_on
            for mac, end, switch, owner in known:
                if (bridge, mac) in asked:
                    continue
                here = switch == bridge
                towards = end if here else paths.next_hop.get((bridge, switch))
                ofport = None if towards is None else self.ofports.get((bridge, towards))
                if ofport is None:
                    continue
                macs.append(KnownMac(tag, mac, ofport, owner))
                port = None if here else self.ofports.get((bridge, end))
                if port is not None:
                    self.sent_on[bridge].append(SentOn(tag, mac, ofport, port, owner))

    def _apart(self, bridge: str, paths: Forwarding, branches: Iterable[Neighbour]) -> tuple[int, ...]:
        """Links of the tree to other bridges, where those have rate-limited endpoints of the network."""
        if all(paths.attached.get(end, bridge) == bridge for end in self.plan.limited_to):
            return ()
        return self._numbers(bridge, (branch.switch for branch in branches))

    def _next_hops(self, network: str, outside: Iterable[OutsideHop], paths: Forwarding) -> None:
        """Next hops with MACs to be resolved (ARP, NDP), on the bridge of their uplink."""
        for hop in outside:
            bridge = paths.attached[hop.uplink]
            ofport = self.ofports.get((bridge, hop.uplink))
            if hop.asked is not None and ofport is not None:
                version, address, gateway = hop.asked
                asks = gateway, self.plan.gateways[self.plan.tags[network]]
                self.next_hops[bridge].append(
                    NextHop(self.plan.tags[network], version, address, hop.mac, asks, ofport, hop.owner)
                )

    def _flood(self, bridge: str, paths: Forwarding, branches: Iterable[Neighbour]) -> tuple[int, ...]:
        ends = [end for end, switch in paths.attached.items() if switch == bridge]
        hosts = (self.plan.shared[end] for end in ends if end in self.plan.shared)
        return self._numbers(bridge, (*ends, *hosts, *(branch.switch for branch in branches)))

    def _split(
        self, bridge: str, paths: Forwarding, branches: Collection[Neighbour]
    ) -> tuple[tuple[int, tuple[int, ...]], ...]:
        """For each overlay, the flood set without its other members."""
        meshes = sorted({branch.mesh for branch in branches if branch.mesh})
        return tuple(
            (
                self.plan.meshes[mesh],
                self._flood(bridge, paths, [branch for branch in branches if branch.mesh != mesh]),
            )
            for mesh in meshes
        )

    def _numbers(self, bridge: str, towards: Iterable[str]) -> tuple[int, ...]:
        """Numbers of the ports that lead there, where they have one."""
        numbers = (self.ofports.get((bridge, one)) for one in towards)
        return tuple(sorted(number for number in numbers if number is not None))
