"""Find the libvirt networks and Linux bridges that no topology has, with the NICs in them."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.state.domains import Domain, DomainInterface, LibvirtNetwork, ObservedDomains, VifKey
from vswitchctl.model.state.joined_nics import is_ours
from vswitchctl.model.views.vms import AdoptableView, LibvirtNetworkView
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.similar_names import list_some


class Guest(NamedTuple):
    """A NIC with its VM."""

    domain: Domain
    nic: DomainInterface


class Candidate(NamedTuple):
    """A Linux bridge. `network` is the libvirt network that has created it, if there is one."""

    bridge: str
    network: LibvirtNetwork | None
    guests: tuple[Guest, ...]

    @property
    def name(self) -> str:
        return self.network.name if self.network else self.bridge

    @property
    def view(self) -> AdoptableView:
        running = sorted({domain.name for domain, _ in self.guests if domain.active})
        return AdoptableView(name=self.name, kind="network" if self.network else "bridge", vms=tuple(running))


def list_candidates(
    domains: ObservedDomains, bridges: Collection[str], declared: Collection[VifKey]
) -> Iterator[Candidate]:
    """Yield a candidate for each of the bridges, without the NICs that a topology has `declared`."""
    bridge_of = {(network.uri, network.name): network.bridge for network in domains.networks}
    guests: dict[str, list[Guest]] = {bridge: [] for bridge in bridges}
    for domain in sorted(domains.domains, key=lambda domain: domain.name):
        for nic in domain.interfaces:
            bridge = bridge_of.get((domain.uri, nic.source), "") if nic.type == "network" else nic.bridge
            is_declared = any(VifKey(name, nic.mac) in declared for name in (domain.name, domain.uuid))
            if bridge in guests and not is_declared:
                guests[bridge].append(Guest(domain, nic))
    creators = {one.bridge: one for one in domains.networks if one.owns_bridge}
    for bridge in sorted(bridges):
        network = creators.get(bridge)
        if network is None or not is_ours(network.uuid):
            yield Candidate(bridge, network, tuple(guests[bridge]))


def choose_candidate(
    name: str, networks: Sequence[LibvirtNetworkView], candidates: Sequence[Candidate]
) -> Candidate:
    """Return the candidate that a network's or a bridge's name means. Raises NotFound or UserError."""
    named = [one for one in networks if one.name == name]
    named = named or [one for one in networks if one.bridge and one.bridge == name]
    if not named:
        names = [candidate.name for candidate in candidates if candidate.network or candidate.guests]
        remedy = f"choose one of these: {list_some(names)}" if names else "to make one, run: vswitchctl init"
        raise NotFound(f"this host has no libvirt network or Linux bridge '{name}'", remedy)
    network = named[0]
    if network.topology:
        raise UserError(
            f"'{name}' already belongs to topology '{network.topology}'", "edit that topology's file"
        )
    if network.uri and not network.active:
        raise UserError(
            f"network '{network.name}' is not running",
            f"run: {shell_command('virsh net-start', network.name)}",
        )
    for candidate in candidates:
        if candidate.bridge == network.bridge:
            return candidate
    raise UserError(
        f"cannot adopt network '{name}', because it does not use a Linux bridge of libvirt or the host",
        "for Open vSwitch, macvtap or passed-through devices, run: vswitchctl import libvirt",
    )
