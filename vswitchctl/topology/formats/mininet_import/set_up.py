"""Finds the end of a script's set-up, and turns the commands before it into settings.

Mininet configures a host with `ifconfig` and `ip`, as scripts do, so the order of all commands decides.
"""

import re
from dataclasses import replace
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.topology.formats.mininet_import import shell_text
from vswitchctl.topology.formats.mininet_import.host_settings import Device, Settings
from vswitchctl.topology.formats.mininet_import.recording import (
    COMMANDS,
    STATIC_ARP,
    Action,
    Port,
    Recording,
    Step,
)

_SWITCH_VLAN: Final = re.compile(r"\bovs-vsctl\b.*\b(tag|trunks?|vlan_mode|protected)\b")
_LINUX_VLAN: Final = re.compile(r"\bvconfig\s+add\b|\btype\s+vlan\b|\bbridge\s+vlan\s+(add|del)")
_REMOVAL: Final = re.compile(r"\b(del-port|del-br|mod-port|delif)\b")
_OWN_FORWARDING: Final = re.compile(
    r"\b(add-flows?|mod-flows|replace-flows|del-controller|set-controller|secure)\b"
)
_PLAIN_FLOW: Final = re.compile(r"[^;&]*actions?=(set_queue:\d+,)?normal\W*", re.IGNORECASE)
_FILTER: Final = re.compile(r"\b(drop|reject|blackhole|prohibit|unreachable)\b", re.IGNORECASE)
_IGNORES_ARP: Final = re.compile(r"\barp_ignore\b|\barp\s+off\b|\s-arp\b|\barptables\b")

_LOST_STATUS: Final = "may use the status of a command that became a setting"


def vlan_refusal(place: str, what: str) -> UserError:
    return UserError(
        f"{place}: the import cannot carry over {what}, and would connect the wrong hosts without them",
        "it takes devices named like h1-eth0.10, and 'tag' on a host's port of a standalone switch. Import a "
        "copy without the other VLANs, or keep Mininet with 'vswitchctl app run' as its controller",
    )


def _sets_addressing(part: shell_text.Part) -> bool:
    """Check whether a command may give a host devices, addresses, routes or neighbours."""
    if part.program in ("ip", "ifconfig", "route", "arp", "vconfig"):
        return shell_text.may_change_network(part.text)
    return re.search(r"\b(ip|ifconfig|route|dhclient)\s|\.sh\b", part.text) is not None


class SetUp:
    """The state of the network before the experiment begins."""

    def __init__(self, recording: Recording, *, declares_vlans: bool = True) -> None:
        self._recording = recording
        self.hosts = {name: Settings(name, recording, declares_vlans) for name in recording.hosts}
        self._switch_ports: dict[str, Device] = {}
        self._devices: dict[tuple[str, str], Device] = {}
        self._is_in_use = False
        self._with_arp_entries: set[str] = set()
        for link in recording.links:
            for port in link:
                device = Device(port.name, port.mac)
                self._devices_of(port.node)[port.name] = self._devices[port.node, port.name] = device
        self.remaining: list[Step] = []
        """The steps of the set-up that the settings do not cover."""
        self.experiment: list[Step] = []
        """The steps after the set-up. The first one says what has ended it."""
        self._follow_steps()
        self._refuse_late_vlans()
        self._keep_ipv6_unrouted()

    def device(self, port: Port) -> Device:
        return self._devices[port.node, port.name]

    def _devices_of(self, node: str) -> dict[str, Device]:
        return self.hosts[node].devices if node in self.hosts else self._switch_ports

    def _follow_steps(self) -> None:
        steps = self._recording.steps
        without_status: set[str] = set()
        for index, step in enumerate(steps):
            if step.action in (Action.MEASURE, Action.CHANGE_NETWORK):
                self.experiment = steps[index:]
                return
            if step.action not in COMMANDS:
                self._keep(step)
                continue
            if step.is_by_mininet and step.text.startswith(STATIC_ARP):
                self._with_arp_entries.add(step.node)
                self._keep(step)
                continue
            if step.is_after_start and self._is_failure(index):
                event = replace(step, action=Action.CHANGE_NETWORK, text=f"runs '{step.text.strip()}'")
                self.experiment = [event, *steps[index:]]
                return
            if step.node in without_status and re.search(r"\$[?_]", step.text):
                step.doubt = _LOST_STATUS
            rest = self._take_settings(step)
            if rest:
                without_status.discard(step.node)
                self._check_command(step, rest)
                self._keep(replace(step, text=rest))
            elif not step.is_by_mininet:
                without_status.add(step.node)

    def _refuse_late_vlans(self) -> None:
        """Refuse VLANs that precede every measurement, as when a port is removed and added with a tag."""
        for step in self.experiment:
            if step.action == Action.MEASURE:
                return
            if step.action in COMMANDS:
                self._refuse_vlans(step, step.text)

    def _refuse_vlans(self, step: Step, line: str) -> None:
        can_tag = step.node in self.hosts and not self.hosts[step.node].declares_vlans
        if _SWITCH_VLAN.search(line) or (_LINUX_VLAN.search(line) and not can_tag):
            raise vlan_refusal(step.place, f"the VLANs of '{line.strip()}'")

    def _keep(self, step: Step) -> None:
        self.remaining.append(step)
        self._is_in_use |= step.uses_network

    def _is_failure(self, index: int) -> bool:
        """Check whether a command takes a link away, and not only for the time that it is configured."""
        steps = self._recording.steps
        if _REMOVAL.search(steps[index].text):
            return True
        devices = self._devices_of(steps[index].node)
        down: set[str] = set()
        for position in range(index, len(steps)):
            later = steps[position]
            parts = shell_text.split(later.text) if later.action in COMMANDS else []
            for part in parts:
                if down and not shell_text.only_configures(part.text):
                    return True
                if "down" in part.words or re.search(r"\bip\s+link\s+del", part.text):
                    down |= devices.keys() & part.words
                elif "up" in part.words or "name" in part.words:
                    down.difference_update(part.words)
            if not down or not parts:
                break
        return bool(down)

    def _take_settings(self, step: Step) -> str:
        """Apply the understood commands of a line, and return a line with the others if there are any."""
        parts = shell_text.split(step.text)
        rest = ""
        taken = 0
        is_certain = True
        for part in parts:
            is_taken = is_certain and part.separator not in ("|", "||") and self._take(step, part.words)
            if not is_taken and step.node in self.hosts and _sets_addressing(part):
                self.hosts[step.node].other_words.update(part.text.split())
            taken += is_taken
            rest += (" true " if is_taken else part.text) + part.separator
            is_certain = is_taken or part.separator in (";", "&", "\n")
        if taken == len(parts):
            return ""
        if taken and re.search(r"&&|\|\||\$[?_]", rest) and shell_text.may_change_files(rest):
            step.doubt = _LOST_STATUS
        return rest.strip() if taken else step.text

    def _take(self, step: Step, words: list[str]) -> bool:
        if words[:1] == ["ovs-vsctl"] and not step.is_after_start:
            return False  # It fails under Mininet, which has not created the bridges yet.
        host = self.hosts.get(step.node)
        if self._set_switch(words) or (host is None and self._set_switch_port(words)):
            if self._is_in_use:
                self._remark_late_change(step)
            return True
        if host is None:
            return False
        removals = host.removals
        try:
            host.run(words)
        except ValueError:
            return False
        is_late = self._is_in_use or host.other_words or step.node in self._with_arp_entries
        if is_late and host.removals > removals:
            self._remark_late_change(step)
        return True

    def _remark_late_change(self, step: Step) -> None:
        self._recording.remark(
            "the file already has changes to addresses, routes or devices that the script makes only "
            "after a pause or another command",
            f"{step.node or 'a switch'} at {step.place}",
        )

    def _set_switch(self, words: list[str]) -> bool:
        switches = self._recording.switches
        match words:
            case ["mn", "-c"]:
                pass
            case ["ovs-vsctl", "set", "bridge" | "Bridge", name, setting] if (
                name in switches and setting.startswith("protocols=")
            ):
                switches[name].protocols = setting.removeprefix("protocols=")
            case ["ovs-vsctl", "set-controller", name, address] if name in switches:
                switches[name].forwarding = "controller"
                switches[name].controller = address
            case ["ovs-vsctl", "set-fail-mode", name, "standalone"] if (
                name in switches and switches[name].forwarding == "nothing"
            ):
                switches[name].forwarding = "learning"
                switches[name].is_standalone = True
            case ["ovs-vsctl", "set", "port" | "Port", name, setting] if (
                name in self._switch_ports and re.fullmatch(r"tag=\d+", setting)
            ):
                self._switch_ports[name].vlan = int(setting.removeprefix("tag="))
            case _:
                return False
        return True

    def _set_switch_port(self, words: list[str]) -> bool:
        match [word for word in words if word != "dev"]:
            case ["ifconfig", name, state] | ["ip", "link", "set", name, state] if (
                name in self._switch_ports and state in ("up", "down")
            ):
                self._switch_ports[name].is_up = state == "up"
                return True
        return words == ["ifconfig", "lo", "up"]

    def _check_command(self, step: Step, line: str) -> None:
        """Handle a command that the file lacks, although it may decide which hosts reach each other."""
        self._refuse_vlans(step, line)
        if _IGNORES_ARP.search(line):
            self._recording.remark(
                "a managed bridge answers ARP even for hosts that ignore it, unlike a controller's", step.node
            )
        if _FILTER.search(line):
            self._recording.remark(
                "the file lacks the script's packet filters, so traffic can pass until their commands run",
                step.place,
            )
        if step.is_after_start and "ovs-" in line and not _PLAIN_FLOW.fullmatch(line):
            switches = self._recording.switches
            named = [word for word in re.findall(r"[\w.-]+", line) if word in switches]
            for name in named or switches:
                switch = switches[name]
                is_emptied = switch.is_standalone and "del-flows" in line
                if switch.forwarding == "learning" and (is_emptied or _OWN_FORWARDING.search(line)):
                    switch.forwarding = "nothing"
                    self._recording.remark("the script itself decides what these switches forward", name)

    def _keep_ipv6_unrouted(self) -> None:
        """Leave it to a command to forward IPv4 alone, because the kind 'tun' forwards both versions."""
        routing_ipv6 = {
            step.node for step in self.remaining if re.search("ipv6.conf.all.forwarding", step.text)
        }
        for name, host in self.hosts.items():
            has_ipv6 = any(device.addresses != device.ipv4 for device in host.devices.values())
            if host.forwards and has_ipv6 and name not in routing_ipv6:
                host.forwards = False
                self.remaining.insert(0, Step(name, "sysctl -w net.ipv4.ip_forward=1"))
