"""Turns the recording of a Mininet script into a topology."""

import re
import shlex
from collections import Counter
from dataclasses import dataclass
from ipaddress import ip_interface
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import APP_ADDRESS, controller_address
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.document.links import Link, numbered_port_name
from vswitchctl.topology.formats.graph_import import Imported
from vswitchctl.topology.formats.mininet_import.host_settings import Device, Settings
from vswitchctl.topology.formats.mininet_import.notes import write_notes
from vswitchctl.topology.formats.mininet_import.pruning import load_without_refused_values
from vswitchctl.topology.formats.mininet_import.recording import Port, Recording, Switch
from vswitchctl.topology.formats.mininet_import.remote_controllers import complete_address
from vswitchctl.topology.formats.mininet_import.replay import commands, plan_replay
from vswitchctl.topology.formats.mininet_import.set_up import SetUp, vlan_refusal
from vswitchctl.topology.formats.mininet_import.shaping import emulation
from vswitchctl.topology.formats.mininet_import.shell_script import write_script
from vswitchctl.topology.formats.naming import NAME_MAX, DeviceNames
from vswitchctl.topology.graph.components import components

_DEFAULT_MTU: Final = 1500

_CHANGES_QDISCS: Final = re.compile(r"\btc\s+(-\w+\s+)*\w+\s+(add|change|replace|del)")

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
    converter = _Converter(recording, control, file, saves_commands=bool(commands_file))
    document = load_without_refused_values({"name": name, **converter.sections()}, file, recording)
    notes = dict.fromkeys(write_notes(recording, converter.set_up, converter.replay, commands_file))
    shell_script = converter.shell_script(Path(commands_file)) if commands_file else ""
    return ImportedLab(document, tuple(notes), shell_script)


class _Converter:
    def __init__(self, recording: Recording, control: Control, file: str, *, saves_commands: bool) -> None:
        self._recording = recording
        self._control = control
        self._file = file
        # A controller's bridge passes tagged frames on, so there the saved commands create the VLAN devices.
        declares_vlans = not recording.switches or any(map(self._is_managed, recording.switches.values()))
        self.set_up = SetUp(recording, declares_vlans=declares_vlans)
        self.replay = plan_replay(recording, self.set_up, is_saved=saves_commands)
        self._hosts = self.set_up.hosts
        saved = commands(self.replay.saved) if saves_commands else []
        self._tc_commands = [step for step in saved if _CHANGES_QDISCS.search(step.text)]
        self._qdiscs: list[str] = []
        self._vlans: dict[str, int] = {}
        """Maps each interface that is in a VLAN to its tag."""
        self._carriers: list[tuple[str, str]] = []
        """Pairs each VLAN interface with its parent."""
        self._free_names = DeviceNames()
        self._names: dict[str, str] = {}
        self._nodes: dict[str, dict[str, Any]] = {}
        self._interfaces: dict[str, dict[str, Any]] = {}
        self._links: list[dict[str, Any]] = []
        self._link_counts: Counter[frozenset[str]] = Counter()

    def sections(self) -> dict[str, Any]:
        self._name_nodes()
        for name, switch in self._recording.switches.items():
            self._nodes[self._names[name]] = self._bridge(name, switch)
        for name, settings in self._hosts.items():
            self._nodes[self._names[name]] = self._namespace(name, settings)
        for a, b in self._recording.links:
            down = [port.name for port in (a, b) if not self.set_up.device(port).is_up]
            if down:
                self._recording.omit("a link in the state 'down', with its interfaces", down[0])
            else:
                self._add_link(a, b)
        return {"networks": self._networks(), "nodes": self._nodes, "links": self._links}

    def shell_script(self, file: Path) -> str:
        """Call `sections` first, which names the nodes."""
        controlled = [name for name, node in self._nodes.items() if "controller" in node]
        return write_script(self.replay, self._names, self._recording, controlled, self._qdiscs, file=file)

    def _is_managed(self, switch: Switch) -> bool:
        return self._control.managed or (switch.forwarding == "learning" and not self._control.controller)

    def _name_nodes(self) -> None:
        lengths = dict.fromkeys(self._recording.switches, IFNAME_MAX) | dict.fromkeys(self._hosts, NAME_MAX)
        self._names = {name: name for name in lengths if self._free_names.take(name, lengths[name])}
        for name, longest in lengths.items():
            if name not in self._names:
                self._names[name] = self._free_names.give(longest, name)
                self._recording.remark(f"an invalid name became '{self._names[name]}'", name)

    def _bridge(self, name: str, switch: Switch) -> dict[str, Any]:
        if self._control.managed:
            self._recording.omit(
                "controllers, datapath IDs, port names and numbers, and OpenFlow versions, with --managed"
            )
            return {"kind": "bridge"}
        if self._is_managed(switch):
            self._recording.remark(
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
            self._recording.remark(
                "switches without a controller now wait for an app. Otherwise, use --managed", name
            )
        if not switch.controller:
            return APP_ADDRESS
        address = complete_address(switch.controller)
        try:
            return controller_address(address)
        except ValueError as error:
            self._recording.omit(f"the controller {address}: {error}", name)
            return APP_ADDRESS

    def _namespace(self, name: str, settings: Settings) -> dict[str, Any]:
        if settings.forwards:
            self._recording.remark(
                "routers got the kind 'tun', which is a namespace that forwards packets", name
            )
        routes = [{"to": to, "via": route.via} for to, route in settings.routes.items()]
        return {"kind": "tun" if settings.forwards else "namespace", "interfaces": {}, "routes": routes}

    def _add_end(self, port: Port, peer: Port) -> str:
        """Return the end of a link, and add its interfaces if it belongs to a host."""
        device = self.set_up.device(port)
        if port.node not in self._hosts:
            if port.mac:
                self._recording.omit("the MAC address of a switch's port", port.name)
            can_have_tag = peer.node in self._hosts and self._recording.switches[port.node].is_standalone
            if device.vlan and not can_have_tag:
                raise vlan_refusal(self._file, f"the VLANs of the port {port.name}")
            return self._names[port.node]
        access_tag = self.set_up.device(peer).vlan
        end = self._add_interface(port, peer, device, access_tag)
        for child in self._hosts[port.node].devices.values():
            if child.parent is not device:
                continue
            if access_tag or len(child.name) > IFNAME_MAX:
                raise vlan_refusal(self._file, f"the VLANs of the device {device.name}")
            if child.is_up:
                self._carriers.append((self._add_interface(port, peer, child, child.vlan), end))
            else:
                self._recording.omit("a VLAN device in the state 'down'", child.name)
        return end

    def _add_interface(self, port: Port, peer: Port, device: Device, vlan: int) -> str:
        node = self._names[port.node]
        name = DeviceNames().give(IFNAME_MAX, device.name[-IFNAME_MAX:])
        if name != device.name:
            self._recording.remark(f"an invalid name became '{name}'", device.name)
        interface: dict[str, Any] = {"ip": list(dict.fromkeys(device.addresses))}
        if device.mac:
            interface["mac"] = ":".join(byte.zfill(2) for byte in device.mac.split(":"))
        if device.mtu:
            interface["mtu"] = device.mtu
        # Mininet has no port security, and neither has the bridge of a controller.
        if "controller" not in self._nodes[self._names[peer.node]] or not device.addresses:
            interface["port_security"] = False
        end = f"{node}:{name}"
        self._nodes[node]["interfaces"][name] = self._interfaces[end] = interface
        if vlan:
            self._vlans[end] = vlan
            self._recording.remark("each VLAN became a network of its own", name)
        return end

    def _emulation(self, a: Port, b: Port) -> dict[str, object]:
        """Return the key `emulate`, unless the daemon would then undo a saved command."""
        if not (a.qdiscs or b.qdiscs) or not (self._runs_tc(a) or self._runs_tc(b)):
            return emulation(self._recording, a, b)
        self._recording.remark(
            "a host runs tc on these links, so the saved commands create their qdiscs instead of 'emulate'",
            f"{a.node}--{b.node}",
        )
        for port, peer in ((a, b), (b, a)):
            if port.node in self._hosts:
                tc = f"tc -netns {self._names[port.node]}"
                device = shlex.quote(self.set_up.device(port).name)
            else:
                tc = "tc"
                device = f'"$(peer {self._names[peer.node]} {shlex.quote(self.set_up.device(peer).name)})"'
            self._qdiscs += (shlex.join(line.split()) % (tc, device) for line in port.qdiscs)
        return {}

    def _runs_tc(self, port: Port) -> bool:
        device_or_variable = rf"\s{re.escape(self.set_up.device(port).name)}(?![\w.])|\$"
        return any(
            step.node == port.node and re.search(device_or_variable, step.text) for step in self._tc_commands
        )

    def _add_link(self, a: Port, b: Port) -> None:
        ends = [self._add_end(a, b), self._add_end(b, a)]
        if a.node in self._hosts and b.node in self._hosts:
            bridge = self._free_names.give(IFNAME_MAX, f"{a.node}-{b.node}")
            self._recording.remark("a bridge was inserted into each link between two hosts", bridge)
            self._nodes[bridge] = {"kind": "bridge"}
            if {"vlan", "vconfig"} & (self._hosts[a.node].other_words | self._hosts[b.node].other_words):
                self._recording.omit("tagged frames on a link between two hosts", bridge)
            self._links.append({"ends": [bridge, ends[1]]})
            ends[1] = bridge
        self._link_counts[frozenset(ends)] += 1
        numbers = {self._names[port.node]: port.number for port in (a, b)}
        ofports = {node: number for node, number in numbers.items() if "controller" in self._nodes[node]}
        link = {
            "ends": ends,
            "number": self._link_counts[frozenset(ends)],
            "ofports": ofports,
            "emulate": self._emulation(a, b),
        }
        self._links.append({key: value for key, value in link.items() if value})
        if ofports and link["emulate"]:
            self._recording.remark(_KEPT_QDISCS, f"{a.node}--{b.node}")
        numbered = Link.model_construct(ends=(ends[0], ends[1]), ofports=ofports)
        for port in (a, b):
            node = self._names[port.node]
            if node in ofports and numbered_port_name(numbered, node) != port.name:
                self._recording.omit("a port name other than SWITCH-ethN of up to 15 characters", port.name)

    def _segments(self) -> dict[str, list[dict[str, Any]]]:
        """Name each connected group of controlled bridges and interfaces, and each VLAN within it."""
        controlled = {name: node for name, node in self._nodes.items() if "controller" in node}
        members = controlled | self._interfaces
        groups = components([*(tuple(link["ends"]) for link in self._links), *self._carriers], members)
        segments: dict[str, list[dict[str, Any]]] = {}
        for number, group in enumerate(groups, 1):
            if group & controlled.keys() and group & self._vlans.keys():
                raise vlan_refusal(self._file, "VLANs beside the bridge of a controller")
            lan = f"lan{number}" if len(groups) > 1 else "lan"
            for end in sorted(group & members.keys()):
                name = f"{lan}-vlan{self._vlans[end]}" if end in self._vlans else lan
                segments.setdefault(name, []).append(members[end])
        return segments

    def _networks(self) -> dict[str, dict[str, Any]]:
        """Put each segment into a network, and return the networks."""
        networks: dict[str, dict[str, Any]] = {}
        subnets = set()
        for name, members in self._segments().items():
            networks[name] = {"subnets": []}
            mtu = max(member.get("mtu", 0) for member in members)
            if mtu > _DEFAULT_MTU:
                networks[name]["mtu"] = mtu
                self._recording.remark("the bridges carry the largest MTU of a network's hosts", name)
            for member in members:
                member["network"] = name
                if mtu > _DEFAULT_MTU and "ip" in member:
                    member.setdefault("mtu", _DEFAULT_MTU)
                addresses = map(ip_interface, member.get("ip", ()))
                subnets |= {(address.version, address.network, name) for address in addresses}
        ordered = sorted(subnets)
        # Mininet lets subnets overlap, whereas a topology can do so only by not declaring them.
        if not any(first.overlaps(second) for (_, first, _), (_, second, _) in pairwise(ordered)):
            for _, subnet, name in ordered:
                networks[name]["subnets"].append(str(subnet))
        return networks
