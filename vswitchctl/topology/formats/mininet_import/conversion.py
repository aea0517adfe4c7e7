"""Turns the recording of a Mininet script into a topology."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass
from ipaddress import ip_interface
from itertools import pairwise
from typing import Any, Final

from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import controller_address
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.document.links import Link, numbered_port_name
from vswitchctl.topology.formats.graph_import import Imported
from vswitchctl.topology.formats.mininet_import.commands import Settings, interpret_commands
from vswitchctl.topology.formats.mininet_import.pruning import load_without_refused_values
from vswitchctl.topology.formats.mininet_import.recording import Port, Recording, Switch
from vswitchctl.topology.formats.mininet_import.remote_controllers import complete_address
from vswitchctl.topology.formats.mininet_import.shaping import emulation
from vswitchctl.topology.formats.mininet_import.shell_script import write_script
from vswitchctl.topology.formats.naming import NAME_MAX, DeviceNames
from vswitchctl.topology.graph.components import components
from vswitchctl.topology.similar_names import list_some

_KEPT_QDISCS: Final = (
    "link parameters became the key 'emulate', whose qdiscs the daemon restores. If your app runs tc or sets "
    "queues on a link, delete that key there"
)


@dataclass(frozen=True)
class Control:
    """The user's choice of what programs the bridges."""

    managed: bool
    controller: str
    """The controller of all bridges, or an empty string to follow the script."""
    app_socket: str
    """The controller of the bridges for which the script gives no address."""


@dataclass(frozen=True)
class ImportedLab(Imported):
    shell_script: str
    """The commands of the hosts that the topology cannot express, if the caller saves them."""


def convert(
    recording: Recording, name: str, file: str, control: Control, commands_file: str = ""
) -> ImportedLab:
    """Convert a recording. If the caller saves the shell script as `commands_file`, the notes say so."""
    if not recording.hosts and not recording.switches:
        raise UserError(f"the network of {file} has no hosts and no switches", "check its parameters")
    converter = _Converter(recording, control)
    document = load_without_refused_values({"name": name, **converter.sections()}, file, recording)
    if not commands_file:
        for command in converter.remaining_commands:
            recording.omit_command(command)
    notes = [_note(text, owners) for text, owners in converter.changes.items()]
    notes += [_note(f"not carried over: {thing}", owners) for thing, owners in recording.omitted.items()]
    if converter.remaining_commands and commands_file:
        notes.append(f"after 'apply' and before you start an app, run this as root: sh {commands_file} &")
    elif converter.remaining_commands:
        notes.append("to get the commands and ARP entries of the hosts as a script, add --commands FILE")
    shell_script = converter.shell_script() if commands_file else ""
    return ImportedLab(document, tuple(notes), shell_script)


def _note(text: str, owners: list[str]) -> str:
    return f"{text} ({list_some(list(dict.fromkeys(owners)))})" if owners else text


class _Converter:
    def __init__(self, recording: Recording, control: Control) -> None:
        self._recording = recording
        self._control = control
        self._hosts, self.remaining_commands = interpret_commands(recording)
        self._free_names = DeviceNames()
        self._names: dict[str, str] = {}
        self._nodes: dict[str, dict[str, Any]] = {}
        self._interfaces: dict[str, dict[str, Any]] = {}
        self._links: list[dict[str, Any]] = []
        self._link_counts: Counter[frozenset[str]] = Counter()
        self.changes: dict[str, list[str]] = {}
        """Maps each thing that was carried over in another form to the nodes that it concerns."""

    def sections(self) -> dict[str, Any]:
        self._name_nodes()
        for name, switch in self._recording.switches.items():
            self._nodes[self._names[name]] = self._bridge(name, switch)
        for name, settings in self._hosts.items():
            self._nodes[self._names[name]] = self._namespace(name, settings)
        for a, b in self._recording.links:
            self._add_link(a, b)
        return {"networks": self._networks(), "nodes": self._nodes, "links": self._links}

    def shell_script(self) -> str:
        """Call `sections` first, which names the nodes."""
        controlled = [name for name, node in self._nodes.items() if "controller" in node]
        return write_script(self.remaining_commands, self._names, controlled)

    def _change(self, text: str, owner: str) -> None:
        self.changes.setdefault(text, []).append(owner)

    def _name_nodes(self) -> None:
        lengths = dict.fromkeys(self._recording.switches, IFNAME_MAX) | dict.fromkeys(self._hosts, NAME_MAX)
        self._names = {name: name for name in lengths if self._free_names.take(name, lengths[name])}
        for name, longest in lengths.items():
            if name not in self._names:
                self._names[name] = self._free_names.give(longest, name)
                self._change(f"an invalid name became '{self._names[name]}'", name)

    def _bridge(self, name: str, switch: Switch) -> dict[str, Any]:
        if self._control.managed:
            self._recording.omit(
                "controllers, datapath IDs, port names and numbers, and OpenFlow versions, with --managed"
            )
            return {"kind": "bridge"}
        if switch.forwarding == "learning" and not self._control.controller:
            self._change(
                "learning switches became managed bridges, which choose their own datapath IDs and port "
                "names and numbers. To keep those for an app, use --controller",
                name,
            )
            return {"kind": "bridge"}
        controller = self._control.controller or self._controller(name, switch)
        bridge: dict[str, Any] = {"kind": "bridge", "controller": controller, "dpid": int(switch.dpid, 16)}
        if switch.protocols:
            bridge["protocols"] = re.findall(r"[\w.]+", switch.protocols)
        return bridge

    def _controller(self, name: str, switch: Switch) -> str:
        if switch.forwarding == "nothing":
            self._change("switches without a controller now wait for an app. Otherwise, use --managed", name)
        if not switch.controller:
            return self._control.app_socket
        address = complete_address(switch.controller)
        try:
            return controller_address(address)
        except ValueError as error:
            self._recording.omit(f"the controller {address}: {error}", name)
            return self._control.app_socket

    def _namespace(self, name: str, settings: Settings) -> dict[str, Any]:
        if settings.forwards:
            self._change("routers got the kind 'tun', which is a namespace that forwards packets", name)
        routes = [{"to": to, "via": via} for to, via in settings.routes.items()]
        return {"kind": "tun" if settings.forwards else "namespace", "interfaces": {}, "routes": routes}

    def _add_end(self, port: Port) -> str:
        """Return the end of a link, and add its interface if it belongs to a host."""
        node = self._names[port.node]
        if port.node not in self._hosts:
            if port.mac:
                self._recording.omit("the MAC address of a switch's port", port.name)
            return node
        name = DeviceNames().give(IFNAME_MAX, port.name[-IFNAME_MAX:])
        if name != port.name:
            self._change(f"an invalid name became '{name}'", port.name)
        interface: dict[str, Any] = {"ip": list(dict.fromkeys(self._hosts[port.node].addresses[port.name]))}
        if port.mac:
            interface["mac"] = ":".join(byte.zfill(2) for byte in port.mac.split(":"))
        # Such a host sends from addresses that the interface does not declare.
        if len(self._hosts[port.node].ports) > 1 or self._hosts[port.node].forwards or not interface["ip"]:
            interface["port_security"] = False
        end = f"{node}:{name}"
        self._nodes[node]["interfaces"][name] = self._interfaces[end] = interface
        return end

    def _add_link(self, a: Port, b: Port) -> None:
        ends = [self._add_end(a), self._add_end(b)]
        if a.node in self._hosts and b.node in self._hosts:
            bridge = self._free_names.give(IFNAME_MAX, f"{a.node}-{b.node}")
            self._change("a bridge was inserted into each link between two hosts", bridge)
            self._nodes[bridge] = {"kind": "bridge"}
            self._links.append({"ends": [bridge, ends[1]]})
            ends[1] = bridge
        self._link_counts[frozenset(ends)] += 1
        numbers = {self._names[port.node]: port.number for port in (a, b)}
        ofports = {node: number for node, number in numbers.items() if "controller" in self._nodes[node]}
        link = {
            "ends": ends,
            "number": self._link_counts[frozenset(ends)],
            "ofports": ofports,
            "emulate": emulation(self._recording, a, b),
        }
        self._links.append({key: value for key, value in link.items() if value})
        if ofports and link["emulate"]:
            self._change(_KEPT_QDISCS, f"{a.node}--{b.node}")
        numbered = Link.model_construct(ends=(ends[0], ends[1]), ofports=ofports)
        for port in (a, b):
            node = self._names[port.node]
            if node in ofports and numbered_port_name(numbered, node) != port.name:
                self._recording.omit("a port name other than SWITCH-ethN of up to 15 characters", port.name)

    def _networks(self) -> dict[str, dict[str, list[str]]]:
        """Put each connected group of bridges and interfaces into a network, and return the networks."""
        controlled = {name: node for name, node in self._nodes.items() if "controller" in node}
        members = controlled | self._interfaces
        groups = components((tuple(link["ends"]) for link in self._links), members)
        networks: dict[str, dict[str, list[str]]] = {}
        subnets = set()
        for number, group in enumerate(groups, 1):
            name = f"lan{number}" if len(groups) > 1 else "lan"
            networks[name] = {"subnets": []}
            for end in group & members.keys():
                members[end]["network"] = name
                addresses = map(ip_interface, members[end].get("ip", ()))
                subnets |= {(address.version, address.network, name) for address in addresses}
        ordered = sorted(subnets)
        # Mininet lets subnets overlap, whereas a topology can do so only by not declaring them.
        if not any(first.overlaps(second) for (_, first, _), (_, second, _) in pairwise(ordered)):
            for _, subnet, name in ordered:
                networks[name]["subnets"].append(str(subnet))
        return networks
