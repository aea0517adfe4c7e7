"""Derives addresses, routes and OpenFlow versions from the recorded shell commands.

Mininet configures a host with `ifconfig` and `ip`, as scripts do, so the order of all commands decides.
"""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from dataclasses import dataclass, field
from ipaddress import IPv4Address, ip_interface, ip_network
from typing import Final, NamedTuple

from vswitchctl.topology.formats.mininet_import.recording import Command, Port, Recording

_DEFAULT: Final = "0.0.0.0/0"

_DISCARDED_OUTPUT: Final = re.compile(r"\s[12&]?>\s*(/dev/null|&1)|\|\|\s*true\s*$")


@dataclass
class Settings:
    """The network settings of one host. Each method raises ValueError for what it does not understand."""

    ports: dict[str, Port] = field(default_factory=dict)
    addresses: dict[str, list[str]] = field(default_factory=dict)
    routes: dict[str, str] = field(default_factory=dict)
    forwards: bool = False

    def run(self, words: list[str]) -> None:
        match words:
            case ["ifconfig", device, *options] if device in self.ports:
                self._ifconfig(device, options)
            case ["ip", *options]:
                self._ip([word for word in options if word not in ("-4", "-6", "dev")])
            case ["route", *options]:
                self._route([word for word in options if word not in ("-net", "-host", "dev")])
            case ["sysctl", *flags, "net.ipv4.ip_forward=1"] if all(flag[:1] == "-" for flag in flags):
                self.forwards = True
            case ["echo", "1", ">", "/proc/sys/net/ipv4/ip_forward"]:
                self.forwards = True
            case _:
                raise ValueError(words)

    def _ifconfig(self, device: str, options: list[str]) -> None:
        match [word for word in options if word not in ("up", "inet")]:
            case ["hw", "ether", mac]:
                self.ports[device].mac = mac
            case ["inet6", "add", address]:
                self.addresses[device].append(str(ip_interface(address)))
            case ["0" | "0.0.0.0" | "0.0.0.0/8" | "0.0.0.0/0"]:  # noqa: S104 - it removes the address
                self._replace_ipv4(device, [])
            case [address, "netmask", mask]:
                self._replace_ipv4(device, [str(ip_interface(f"{address.partition('/')[0]}/{mask}"))])
            case [address]:
                self._replace_ipv4(device, [str(ip_interface(_with_classful_prefix(address)))])
            case _:
                raise ValueError(options)

    def _replace_ipv4(self, device: str, new: list[str]) -> None:
        self.addresses[device] = new + [address for address in self.addresses[device] if ":" in address]

    def _ip(self, words: list[str]) -> None:
        match words:
            case ["a" | "addr" | "address", verb, *options, device] if device in self.ports:
                self._ip_address(self.addresses[device], [verb, *options])
            case ["link", "set", device, "address", mac] if device in self.ports:
                self.ports[device].mac = mac
            case ["r" | "ro" | "route", *options]:
                self._ip_route([word for word in options if word not in self.ports and word != "to"])
            case _:
                raise ValueError(words)

    def _ip_address(self, addresses: list[str], words: list[str]) -> None:
        match words:
            case ["add", address] | ["add", address, "brd", "+"]:
                addresses.append(str(ip_interface(address)))
            case ["del", address]:
                addresses.remove(str(ip_interface(address)))
            case ["flush"]:
                addresses.clear()
            case _:
                raise ValueError(words)

    def _ip_route(self, words: list[str]) -> None:
        match words:
            case ["add", target, "via", via]:
                self.routes.setdefault(_destination(target, via), via)
            case ["replace" | "change", target, "via", via]:
                self.routes[_destination(target, via)] = via
            case ["del" | "delete", target]:
                self.routes.pop(_destination(target), None)
            case _:
                raise ValueError(words)

    def _route(self, words: list[str]) -> None:
        match [word for word in words if word not in self.ports]:
            case ["add", target, "gw", via]:
                self._ip_route(["replace", target, "via", via])
            case ["add", target, "netmask", mask, "gw", via]:
                self._ip_route(["replace", f"{target}/{mask}", "via", via])
            case other:
                self._ip_route(other)


def _destination(target: str, via: str = "") -> str:
    if target == "default":
        return "::/0" if ":" in via else _DEFAULT
    return str(ip_network(target))


def _with_classful_prefix(address: str) -> str:
    """Add the prefix that Linux assumes (inet_abc_len in net/ipv4/devinet.c), if the address has none."""
    if "/" in address:
        return address
    first_byte = IPv4Address(address).packed[0]
    if first_byte < 128:
        return f"{address}/8"
    return f"{address}/16" if first_byte < 192 else f"{address}/24"


class Interpretation(NamedTuple):
    """The settings of each host, and the commands of hosts that the settings do not cover."""

    hosts: dict[str, Settings]
    remaining: list[Command]


def interpret_commands(recording: Recording) -> Interpretation:
    """Interpret the commands. One that is neither understood nor a host's is listed as omitted."""
    hosts = {name: Settings() for name in recording.hosts}
    for link in recording.links:
        for port in link:
            if port.node in hosts:
                hosts[port.node].ports[port.name] = port
                hosts[port.node].addresses[port.name] = []
    down: defaultdict[str, set[str]] = defaultdict(set)
    remaining = []
    for command in recording.commands:
        try:
            for words in _split(command.text):
                _run(recording, hosts.get(command.node), down[command.node], words)
        except ValueError:
            if command.node in hosts:
                remaining.append(command)
            else:
                recording.omit_command(command)
    for devices in down.values():
        for device in sorted(devices):
            recording.omit("the state 'down'", device)
    return Interpretation(hosts, remaining)


def _run(recording: Recording, host: Settings | None, down: set[str], words: list[str]) -> None:
    match words:
        case [] | ["mn", "-c"]:
            pass
        case ["sudo", *rest]:
            _run(recording, host, down, rest)
        case ["ip", "link", "set", "dev", *rest]:
            _run(recording, host, down, ["ip", "link", "set", *rest])
        case ["ifconfig", device, "up"] | ["ip", "link", "set", device, "up"]:
            down.discard(device)
        case ["ifconfig", device, "down"] | ["ip", "link", "set", device, "down"]:
            down.add(device)
        case ["ifconfig", device, *_, "up"] if host is not None:
            host.run(words)
            down.discard(device)
        case ["ovs-vsctl", "set", "bridge" | "Bridge", name, setting] if (
            name in recording.switches and setting.startswith("protocols=")
        ):
            recording.switches[name].protocols = setting.removeprefix("protocols=")
        case ["ovs-vsctl", "set-controller", name, address] if name in recording.switches:
            recording.switches[name].forwarding = "controller"
            recording.switches[name].controller = address
        case _ if host is not None:
            host.run(words)
        case _:
            raise ValueError(words)


def _split(text: str) -> list[list[str]]:
    """Return the words of each command in a line for the shell."""
    lexer = shlex.shlex(_DISCARDED_OUTPUT.sub(" ", text), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    commands: list[list[str]] = [[]]
    for word in lexer:
        if word in (";", "&&", "&"):
            commands.append([])
        else:
            commands[-1].append(word)
    return commands
