"""Say which addresses the interfaces of this host's VMs have now, and how that is known.

An address in the effective topology comes from the file, from our allocator or from libvirt's lease. Any
other is only the guest's claim, so it is shown and traced, but no rule and no forward ever follows it.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from ipaddress import ip_interface, ip_network
from typing import Final

from vswitchctl.compiler.vm_nic_facts import TAP_INTERFACE_TYPES
from vswitchctl.compiler.vm_nics import running_nics
from vswitchctl.diagnostics.flows.learned_addresses import LearnedAddresses
from vswitchctl.drivers.vm_probe.address_search import AddressSearch, Question
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.networks import Network
from vswitchctl.model.document.vlan_interfaces import nic_of, tag_of
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.state.domains import Addresses, VifKey
from vswitchctl.model.state.intent import Stored
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.queries.assigned_addresses import assignees
from vswitchctl.topology.resolved.endpoints import resolve_end

_SEARCH: Final = AddressSearch()


def find_vm_addresses(
    loop: LoopHandle,
    stored: Stored,
    ends: Collection[str] | None = None,
    *,
    reported: Mapping[VifKey, Addresses] | None = None,
    may_ask: bool = True,
) -> dict[str, Addresses]:
    """Return the addresses of some or all VM interfaces of a topology, and omit those that have none.

    `reported` has libvirt's answer if the caller has it already. Without `may_ask`, neither libvirt nor a
    guest is asked, so the call never waits.
    """
    topology = stored.topology
    known = {}
    unknown = set()
    for end in topology.endpoints() if ends is None else ends:
        interface = topology.interface(end)
        if interface is None or not resolve_end(topology, end).is_vm:
            continue
        if interface.ip:
            is_leased = _is_leased(stored, end, interface)
            known[end] = Addresses("lease" if is_leased else "topology", interface.ip)
        else:
            unknown.add(end)
    if not unknown or loop.domains is None:
        return known
    if reported is None:
        reported = loop.domains.addresses() if may_ask else {}
    return known | dict(_find_claimed(loop, stored, unknown, reported, may_ask=may_ask))


def _is_leased(stored: Stored, end: str, interface: Interface) -> bool:
    is_assigned = (interface.network, interface.bare_ips[0]) in assignees(stored.topology)
    has_leases = stored.topology.networks[interface.network].has_libvirt_leases
    declared = stored.declared.interface(end)
    return has_leases and not is_assigned and not (declared and declared.ip)


def _find_claimed(
    loop: LoopHandle,
    stored: Stored,
    ends: Collection[str],
    reported: Mapping[VifKey, Addresses],
    *,
    may_ask: bool,
) -> Iterator[tuple[str, Addresses]]:
    """Prefer the addresses at which a guest replies to those that libvirt or a router has only heard."""
    assert loop.domains is not None  # noqa: S101
    domains = loop.domains.read()
    learned = LearnedAddresses(loop.snapshot().last_pass.desired.ovs.bridges, loop)
    questions = {}
    heard = {}
    for vm in running_nics(stored.topology, domains):
        node = split_entity(vm.entity).node
        for name, interface in vm.node.interfaces.items():
            end = f"{node}:{name}"
            if end not in ends or nic_of(name) != vm.nic.mac:
                continue
            network = stored.topology.networks[interface.network]
            by_router = Addresses(
                "arp", _with_prefixes(learned.of(stored, interface.network, vm.nic.mac), network)
            )
            by_libvirt = None if tag_of(name) else reported.get(VifKey(vm.domain.uuid, vm.nic.mac))
            heard[end] = by_libvirt or by_router
            if vm.nic.type in TAP_INTERFACE_TYPES and vm.nic.device:
                guesses = _list_guesses(heard[end].texts, network)
                questions[end] = Question(vm.nic.device, vm.nic.mac, tag_of(name), guesses)
    if may_ask:
        devices = {nic.device for domain in domains.domains for nic in domain.interfaces}
        _SEARCH.ask(list(questions.values()), devices)
    for end, addresses in heard.items():
        seen = _SEARCH.last_seen(questions[end]) if end in questions else ()
        if seen and not set(seen).issubset(addresses.texts):
            yield end, Addresses("arp", (*seen, *(text for text in addresses.texts if ":" in text)))
        elif addresses.texts:
            yield end, addresses


def _with_prefixes(addresses: Sequence[str], network: Network) -> tuple[str, ...]:
    texts = []
    for address in map(ip_interface, addresses):
        subnets = [subnet for subnet in map(ip_network, network.subnets) if address.ip in subnet]
        texts.append(f"{address.ip}/{subnets[0].prefixlen}" if subnets else str(address))
    return tuple(texts)


def _list_guesses(heard: Sequence[str], network: Network) -> tuple[str, ...]:
    """Return the IPv4 addresses that were heard, and then the network's subnets, whose start is searched."""
    own = _with_prefixes([str(ip_interface(text).ip) for text in heard], network)
    return tuple(text for text in (*own, *network.subnets) if ":" not in text and not text.endswith("/32"))
