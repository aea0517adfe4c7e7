"""Collect the parts of the file that adopts a network or a bridge, and write its text."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv4Network, ip_address
from itertools import chain, count
from typing import Any, Final

from vswitchctl.drivers.host_firewall import filters_bridges
from vswitchctl.drivers.transit_rules import TransitChains
from vswitchctl.errors import UserError
from vswitchctl.model.state.domains import DEFAULT_MTU
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.model.state.joined_nics import node_name
from vswitchctl.model.state.resources import Device
from vswitchctl.model.views.topology_file import StarterView
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.formats.networkx_io import as_yaml
from vswitchctl.topology.load import load_text
from vswitchctl.topology.similar_names import list_some
from vswitchctl.vms.adoption.candidates import Candidate, Guest

SEARCH_TIMEOUT: Final = scaled(1.0)

OPEN_NIC: Final = {"acls": "vms", "port_security": False}

_COMMENTS: Final = {
    "    adopted": "The VMs come from the external Linux bridge, on which the host keeps its addresses.",
    "    portgroups": "As before, a VM may send from any address. To prevent that, turn port security on.",
    "      resolvers": "The DNS server of libvirt answers for all names that this file does not have.",
    "    gateway": "The router needs an address of its own.",
    "acls": "The ACL of the VMs allows everything. Narrow it here, or with 'vswitchctl acl add'.",
}


def unused_name(wanted: str, taken: Collection[str]) -> str:
    names = chain([wanted], (f"{wanted}{number}" for number in count(2)))
    return next(name for name in names if name not in taken)


class Draft:
    """A topology with one network, which spans a new bridge and the candidate's Linux bridge."""

    def __init__(
        self,
        candidate: Candidate,
        device: Device,
        host: HostNetwork,
        chains: TransitChains,
        topologies: Collection[str],
    ) -> None:
        self.candidate = candidate
        self.device = device
        self.host = host
        self.chains = chains
        self.name = node_name(candidate.name)
        self.topology = unused_name(self.name, topologies)
        self.bridge = unused_name(f"ovs-{self.name}"[:13], [interface.name for interface in host.interfaces])
        self.network: dict[str, Any] = {"adopted": True}
        if device.mtu != DEFAULT_MTU:
            self.network["mtu"] = device.mtu
        self.routers: dict[str, Any] = {}
        linked = {"kind": "linux-bridge", "external": True, "network": self.name, "bridge": self.bridge}
        if node_name(candidate.bridge) != candidate.bridge:
            linked["device"] = candidate.bridge
        self.nodes: dict[str, Any] = {self.bridge: {"kind": "bridge"}, node_name(candidate.bridge): linked}
        self.notes: list[str] = []
        self._vms: dict[str, Any] = {}

    def declare(self, guest: Guest, ip: str) -> None:
        """Add a NIC that cannot join the network by its name."""
        domain, nic = guest
        if domain.uuid not in self._vms:
            node = {"kind": "vm", "domain": domain.name, "bridge": self.bridge, "interfaces": {}}
            self._vms[domain.uuid] = node
            self.nodes[unused_name(node_name(domain.name), self.nodes)] = node
        address = {"ip": ip} if ip else {}
        self._vms[domain.uuid]["interfaces"][nic.mac] = {"network": self.name, **address, **OPEN_NIC}

    def finish(self) -> StarterView:
        """Return the file. Raises UserError if the topology file cannot express one of the values."""
        sections = {
            "name": self.topology,
            "networks": {self.name: self.network},
            "routers": self.routers,
            "nodes": self.nodes,
            "acls": {"vms": [{"direction": direction, "action": "allow"} for direction in ("in", "out")]},
        }
        document = {key: value for key, value in sections.items() if value}
        text = as_yaml(document)
        for key, comment in _COMMENTS.items():
            indent = key.removesuffix(key.lstrip())
            text = text.replace(f"\n{key}:", f"\n{indent}# {comment}\n{key}:", 1)
        text = f"# To give the VMs back, run: vswitchctl destroy {self.topology}\n{text}"
        errors = load_text(text, "yaml").errors
        if errors:
            raise UserError(
                f"cannot adopt '{self.candidate.name}', because its value for {errors[0].path} is not "
                f"possible in a topology: {errors[0].message}",
                "change that setting in libvirt",
            )
        notes = (*self.notes, *_describe_bypassed_rules(self.chains))
        return StarterView(file=f"{self.topology}.yaml", text=text, checks=notes)


def _describe_bypassed_rules(chains: TransitChains) -> Iterator[str]:
    """Yield a note if the host's firewall may filter inside the Linux bridge, which the VMs leave."""
    names = chains.bridged + chains.routed if filters_bridges(4) else chains.bridged
    if chains.problem:
        remedy = f"Check its rules, which cannot be read ({chains.problem})."
    elif names:
        remedy = f"If it has such rules in {list_some(names)}, add them to the ACL 'vms' first."
    else:
        return
    yield f"The host's firewall can no longer filter between the VMs, or by a VM's bridge port. {remedy}"


def describe_lost_setting(guest: Guest) -> str:
    """Name the setting of a NIC that works only in a Linux bridge, or return ''."""
    domain, nic = guest
    settings = {"<filterref>": nic.filter, "<bandwidth>": nic.outbound, "<port isolated> or <vlan>": nic.port}
    lost = " and ".join(element for element, value in settings.items() if value)
    return lost and f"{lost} on NIC {nic.mac} of VM '{domain.name}' would have no effect on Open vSwitch"


def search_addresses(guests: Iterable[Guest], subnet: IPv4Network) -> dict[str, list[str]]:
    """Ask each running NIC for the first 256 addresses of a subnet, and return its own by MAC address."""
    # Import the probe code only when it is needed, because os-ken's packet library loads slowly.
    from vswitchctl.drivers.vm_probe.probe import MAX_SEARCHES, ProbeTarget, probe_interfaces

    targets = [ProbeTarget(nic.device, nic.mac, 0, (str(subnet),)) for domain, nic in guests if domain.runs]
    found: dict[str, list[str]] = {}
    for start in range(0, len(targets), MAX_SEARCHES):
        result = probe_interfaces(targets[start : start + MAX_SEARCHES], SEARCH_TIMEOUT)
        for senders in result.senders.values():
            for address, mac in senders.items():
                if ip_address(address) in subnet:
                    found.setdefault(mac, []).append(address)
    return found


def choose_address(answered: list[str], recorded: Iterable[str]) -> str:
    """Return the first recorded address of a NIC, unless the NIC has answered only at others."""
    confirmed = [address for address in recorded if address in answered or not answered]
    return next(iter(confirmed + answered), "")
