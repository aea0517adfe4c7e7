"""Ask a physical LAN before a change first takes an address on it.

A router announces its addresses, so taking a used address diverts the traffic of every machine on the
LAN. Only a user's change asks. After a boot or a failover the address is ours already, and waiting would
prolong an outage. Nor is the address of a VM asked for, because the VM may be running there already.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv6Address
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.drivers.lan_probe import Question, find_holders, has_carrier
from vswitchctl.drivers.through_host.routes import NextHop, list_next_hops
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import LinuxBridge, Uplink
from vswitchctl.model.document.placement import HOME, is_switch, placement
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.tokens import acts_for_viewer
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.runtime.grouping import group_by
from vswitchctl.shell_words import shell_word
from vswitchctl.topology.graph.physical_lans import networks_of
from vswitchctl.topology.queries.claimed_addresses import list_claims
from vswitchctl.topology.similar_names import list_some

MAX_ASKED_POOL: Final = 256
"""Only this many addresses of one NAT pool are asked for, so that the probes do not flood the LAN."""


class Lan(NamedTuple):
    """The place at which a host reaches the physical LAN of a network."""

    host: str
    devices: tuple[str, ...]
    vlan: int

    @property
    def exists(self) -> bool:
        return any(Path("/sys/class/net", device).exists() for device in self.devices)

    @property
    def has_link(self) -> bool:
        return any(map(has_carrier, self.devices))

    def __str__(self) -> str:
        return f"{f'VLAN {self.vlan}' if self.vlan else 'the LAN'} behind {' and '.join(self.devices)}"


class _Claim(NamedTuple):
    lan: Lan
    network: str
    address: str
    use: str

    @property
    def question(self) -> Question:
        return Question(self.lan.devices, self.lan.vlan, self.address)


def find_lans(stored: Stored) -> dict[str, list[Lan]]:
    """Return the physical LANs of each network. A remote switch has no daemon that could ask."""
    topology = stored.declared
    lans = defaultdict[str, list[Lan]](list)
    for name, node in index_nodes(topology).infrastructure.items():
        if isinstance(node, Uplink) and not node.through_host:
            devices = node.interfaces
            vlans = {network: node.trunk.get(network, 0) for network in networks_of(node)}
        elif isinstance(node, LinuxBridge) and node.external:
            devices = (node.device or name,)
            vlans = {node.network: 0}
        else:
            continue
        host = (placement(topology).get(name, HOME) if topology.hosts else HOME) or stored.home
        if not is_switch(host):
            for network, vlan in vlans.items():
                lans[network].append(Lan(host, devices, vlan))
    return lans


def _list_claims(stored: Stored, lans: dict[str, list[Lan]]) -> Iterator[_Claim]:
    uses: dict[tuple[str, str], str] = {}
    for claim in list_claims(stored.declared, lans):
        address_of = IPv4Address if claim.version == 4 else IPv6Address
        for number in islice(range(claim.addresses.first, claim.addresses.last + 1), MAX_ASKED_POOL):
            uses.setdefault((claim.network, str(address_of(number))), claim.use)
    for (network, address), use in uses.items():
        yield from (_Claim(lan, network, address, use) for lan in lans[network])


def _list_new_claims(change: PlannedChange) -> list[_Claim]:
    if change.keeps_layout:
        return []
    lans = find_lans(change.declared)
    if change.before is None:
        return list(_list_claims(change.declared, lans))
    old = change.before.declared
    new = change.declared.topology
    former_lans = find_lans(change.before)
    if lans == former_lans and new.networks is old.networks and new.routers is old.routers:
        return []
    former = {(claim.lan, claim.address) for claim in _list_claims(change.before, former_lans)}
    return [
        claim for claim in _list_claims(change.declared, lans) if (claim.lan, claim.address) not in former
    ]


def _list_risks(change: PlannedChange) -> Iterator[Risk]:
    for claim in _list_new_claims(change):
        yield Risk(claim.lan.host, Section.NETWORKS.id(claim.network), claim.address)


def _find_own_macs(change: PlannedChange) -> set[str]:
    """Return the MAC addresses with which the topology answers, even on a host that has missed a destroy."""
    topology = (change.before or change.declared).topology
    macs = set(map(topology.endpoint_mac, topology.endpoints()))
    for network in topology.networks:
        macs |= {topology.gateway_mac(network), topology.service_mac(network), topology.nat_host_mac(network)}
    for name, node in index_nodes(topology).infrastructure.items():
        if isinstance(node, Uplink):
            macs.update(topology.lan_gateway_mac(network, name) for network in networks_of(node))
    return macs


def _find_used_addresses(change: PlannedChange) -> Iterator[WarningView]:
    claims = [claim for claim in _list_new_claims(change) if claim.lan.host in (HOME, change.loop.host)]
    obstacles = {lan: find_obstacle(lan) for lan in {claim.lan for claim in claims}}
    questions = {claim.question for claim in claims if not obstacles[claim.lan]}
    try:
        holders = find_holders(questions, _find_own_macs(change)) if questions else {}
    except OSError as error:
        holders = {}
        obstacles = {lan: obstacle or f"the probe failed: {error}" for lan, obstacle in obstacles.items()}
    hops = list_next_hops()
    unknown = []
    for claim in claims:
        if _is_next_hop(claim, hops, was_asked=not obstacles[claim.lan]):
            yield _describe_use(claim, "this host uses it as its router")
        elif claim.question in holders:
            yield _describe_use(claim, f"the machine {holders[claim.question]} answers for it")
        elif not claim.lan.exists:
            continue  # The plan names the missing device.
        elif not claim.lan.has_link:
            yield _describe_blind_claim(claim)
        elif obstacles[claim.lan]:
            unknown.append(claim)
    for (lan, network), unasked in group_by(unknown, lambda claim: (claim.lan, claim.network)).items():
        yield WarningView(
            code="lan-not-asked",
            entity=Section.NETWORKS.id(network),
            message=f"it is unknown whether a machine on {lan} already has "
            f"{list_some([claim.address for claim in unasked])}, because {obstacles[lan]}",
        )


def find_obstacle(lan: Lan) -> str:
    """Return why a LAN cannot be asked, or '' if it can."""
    if not lan.has_link:
        return "the link is down"
    if acts_for_viewer():
        return "only the plan of an operator sends probes"
    return ""


def _is_next_hop(claim: _Claim, hops: Iterable[NextHop], *, was_asked: bool) -> bool:
    """A route through another device may lead to another LAN, so it counts only without a probe."""
    lan = claim.lan
    own_devices = () if lan.vlan else (*lan.devices, *map(host_port, lan.devices))
    return any(hop.via == claim.address and (hop.device in own_devices or not was_asked) for hop in hops)


def _describe_use(claim: _Claim, evidence: str) -> WarningView:
    return WarningView(
        code="lan-address-in-use",
        entity=Section.NETWORKS.id(claim.network),
        message=f"{claim.use} would take the traffic of {claim.address}, which is in use on {claim.lan}: "
        f"{evidence}",
        remedy="choose an address that is free there",
        concern=concerning("address", claim.address),
    )


def _describe_blind_claim(claim: _Claim) -> WarningView:
    """Once the link came up, the address would be taken without a probe."""
    return WarningView(
        code="lan-address-in-use",
        entity=Section.NETWORKS.id(claim.network),
        message=f"{claim.use} would take {claim.address}, which may be in use on {claim.lan}, because that "
        "cannot be asked while the link is down",
        remedy=f"connect the cable, run 'ip link set {shell_word(claim.lan.devices[0])} up', and try again",
        concern=concerning("address", claim.address),
    )


LAN_ADDRESS_IN_USE: Final = Harm("lan-address-in-use", _find_used_addresses, _list_risks)
