"""Write the topology file that adopts a libvirt network or a Linux bridge."""

from collections.abc import Collection
from itertools import chain, count
from typing import Any, Final

from vswitchctl.drivers.bridge_rules import find_rule_for_ports
from vswitchctl.errors import ApplyError, UserError
from vswitchctl.features.adoption.candidates import Candidate
from vswitchctl.features.adoption.joining import name_bridge_settings
from vswitchctl.model.state.domains import DEFAULT_MTU, LibvirtNetwork
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP, node_name
from vswitchctl.model.state.resources import Device
from vswitchctl.model.views.topology_file import StarterView
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.formats.networkx_io import as_yaml
from vswitchctl.topology.queries.adopted import COMMON_ACL

UNCHECKED_NIC: Final = {"port_security": False}
"""The settings with which a NIC that leaves a Linux bridge may still send everything."""

_OPEN_NIC: Final = {"acls": COMMON_ACL, **UNCHECKED_NIC}

FUTURE_TAP: Final = "vnet"
"""libvirt begins the name of each TAP device so, and only a pattern for all of them matches this text."""

_COMMENTS: Final = {
    "    adopted": "The VMs keep their gateway, DHCP and DNS, and the host keeps its addresses.",
    "    portgroups": "As before, a VM may send from any address. To prevent that, turn port security on.",
    "routers": "The router only publishes ports, as in: forwards: {port: 8080, to: 'NETWORK/VM:80'}",
    "acls": "The ACL of the VMs allows everything. Narrow it here, or with 'vswitchctl acl add'.",
}


def write_draft(
    candidate: Candidate, device: Device, host: HostNetwork, topologies: Collection[str]
) -> StarterView:
    """Return the file for a candidate, whose bridge is `device`. Raises UserError."""
    try:
        _refuse_rules_for_taps(candidate)
    except ApplyError as error:
        raise UserError(
            f"cannot adopt '{candidate.name}', because the firewall cannot be read, and may have rules that "
            f"would stop matching the VMs: {error.message}",
            error.remedy or "run that program as root to see why it fails, and try again when it works",
        ) from error
    draft = _Draft(candidate, host, topologies)
    if candidate.network is None:
        draft.describe_bridge(device, host)
    else:
        draft.describe_network(candidate.network)
    return draft.finish()


def _refuse_rules_for_taps(candidate: Candidate) -> None:
    """Raise UserError if a firewall rule would stop matching, because it names a TAP device that moves."""
    taps = {nic.device for _, nic in candidate.guests if nic.device and not name_bridge_settings(nic)}
    named = find_rule_for_ports(candidate.bridge, {*taps, FUTURE_TAP})
    if named is not None:
        raise UserError(
            f"cannot adopt '{candidate.name}', because a rule in the firewall's chain {named.chain} selects "
            f"VMs by the bridge port '{named.pattern}', and would stop matching when they leave "
            f"{candidate.bridge}",
            "let the rule select the VMs by their addresses instead, and run the command again. It then "
            "names the rules that you must also write as ACLs",
        )


def _unused_name(wanted: str, taken: Collection[str]) -> str:
    names = chain([wanted], (f"{wanted}{number}" for number in count(2)))
    return next(name for name in names if name not in taken)


class _Draft:
    """A topology with one network, which spans a new bridge and the candidate's Linux bridge."""

    def __init__(self, candidate: Candidate, host: HostNetwork, topologies: Collection[str]) -> None:
        self._candidate = candidate
        self._name = node_name(candidate.name)
        self._topology = _unused_name(self._name, topologies)
        devices = [interface.name for interface in host.interfaces]
        self._bridge = _unused_name(f"ovs-{self._topology}"[:13], devices)
        self._network: dict[str, Any] = {"adopted": True}
        self._routers: dict[str, Any] = {}
        self._nodes: dict[str, Any] = {self._bridge: {"kind": "bridge"}}
        self._notes: list[str] = []
        for domain, nic in candidate.guests:
            if settings := name_bridge_settings(nic):
                self._notes.append(
                    f"NIC {nic.mac} of VM '{domain.name}' stays in {candidate.bridge} and can have no rules, "
                    f"because Open vSwitch cannot enforce its {settings}."
                )

    def describe_network(self, network: LibvirtNetwork) -> None:
        self._network["libvirt"] = network.name
        self._network["portgroups"] = {DEFAULT_GROUP: dict(_OPEN_NIC)}
        if network.forward and any(":" not in address for address in network.addresses):
            self._routers["edge"] = {"networks": [self._name], "through_host": True}

    def describe_bridge(self, device: Device, host: HostNetwork) -> None:
        bridge = self._candidate.bridge
        interface = host.interface(bridge)
        if interface is not None and interface.filters_vlans:
            raise UserError(
                f"cannot adopt bridge '{bridge}', because it filters VLANs, which one network would merge",
                "declare a network for each VLAN, and the VMs as nodes",
            )
        guests = [guest for guest in self._candidate.guests if not name_bridge_settings(guest.nic)]
        if not guests:
            raise UserError(" ".join([f"Linux bridge '{bridge}' has no VM to adopt.", *self._notes]))
        self._network["external_dhcp"] = True
        if interface is not None and interface.addresses:
            self._network["subnets"] = list(dict.fromkeys(str(own.network) for own in interface.addresses))
        if device.mtu != DEFAULT_MTU:
            self._network["mtu"] = device.mtu
        linked = {"kind": "linux-bridge", "external": True, "network": self._name, "bridge": self._bridge}
        self._nodes[node_name(bridge)] = (
            linked if node_name(bridge) == bridge else {**linked, "device": bridge}
        )
        vms: dict[str, Any] = {}
        for domain, nic in guests:
            if domain.uuid not in vms:
                vms[domain.uuid] = {
                    "kind": "vm",
                    "domain": domain.uuid,
                    "bridge": self._bridge,
                    "interfaces": {},
                }
                self._nodes[_unused_name(node_name(domain.name), self._nodes)] = vms[domain.uuid]
            vms[domain.uuid]["interfaces"][nic.mac] = {"network": self._name, **_OPEN_NIC}
        # A bridge borrows the lowest address of its ports, and libvirt begins a TAP device's with fe.
        if "subnets" in self._network and any(device.mac == f"fe{nic.mac[2:]}" for _, nic in guests):
            command = shell_command("ip link set", bridge, "address", device.mac)
            self._notes.append(
                f"{bridge} has the MAC address of a VM's port. Unless you fix that address, the VMs may lose "
                f"the host for a minute when they move or return, so first run: {command}"
            )
        self._notes.append(f"A VM that you create later stays in {bridge} until you add it to the file.")

    def finish(self) -> StarterView:
        sections = {
            "name": self._topology,
            "networks": {self._name: self._network},
            "routers": self._routers,
            "nodes": self._nodes,
            "acls": {
                COMMON_ACL: [{"direction": direction, "action": "allow"} for direction in ("in", "out")]
            },
        }
        text = as_yaml({key: value for key, value in sections.items() if value})
        for key, comment in _COMMENTS.items():
            indent = key.removesuffix(key.lstrip())
            text = text.replace(f"\n{key}:", f"\n{indent}# {comment}\n{key}:", 1)
        text = f"# To give the VMs back, run: vswitchctl destroy {self._topology}\n{text}"
        return StarterView(file=f"{self._topology}.yaml", text=text, checks=tuple(self._notes))
