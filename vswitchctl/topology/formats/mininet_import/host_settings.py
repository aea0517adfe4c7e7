"""Follows the commands with which a host sets its addresses and routes, as Linux would carry them out."""

import re
from dataclasses import dataclass, field
from ipaddress import IPv4Address, ip_address, ip_interface, ip_network
from typing import Final, NamedTuple

from vswitchctl.topology.formats.mininet_import.recording import Recording

_DEFAULT: Final = "0.0.0.0/0"


@dataclass(eq=False)
class Device:
    name: str
    mac: str | None = None
    addresses: list[str] = field(default_factory=list)
    mtu: int | None = None
    is_up: bool = True
    vlan: int = 0
    """The tag of a VLAN device, or of a switch's access port."""
    parent: Device | None = None

    @property
    def ipv4(self) -> list[str]:
        return [address for address in self.addresses if ":" not in address]


class Route(NamedTuple):
    via: str
    device: Device


@dataclass
class Settings:
    """The network settings of one host. Each method raises ValueError for what it does not understand."""

    name: str
    recording: Recording
    declares_vlans: bool
    devices: dict[str, Device] = field(default_factory=dict)
    routes: dict[str, Route] = field(default_factory=dict)
    forwards: bool = False
    other_words: set[str] = field(default_factory=set)
    """The words of the commands for addresses, routes and neighbours that were not understood."""
    removals: int = 0
    """How often a setting was removed or replaced."""

    def run(self, words: list[str]) -> None:
        match words:
            case ["ifconfig", "lo", "up"] if "lo" not in self.other_words:
                pass
            case ["ifconfig", device, *options] if device in self.devices and options:
                self._ifconfig(self.devices[device], options)
            case ["ip", "-4" | "-6" as family, *options]:
                self._ip(options, family)
            case ["ip", *options]:
                self._ip(options, "")
            case ["route", *options] if _is_valid_for_route(options):
                self._route([word for word in options if word not in ("-net", "-host", "dev")])
            case ["vconfig", "add", parent, tag]:
                self._add_vlan(parent, f"{parent}.{tag}", tag)
            case ["sysctl", *flags, "net.ipv4.ip_forward=1" | "net.ipv4.ip_forward=0" as setting] if all(
                flag[:1] == "-" for flag in flags
            ):
                self._set_forwarding(setting[-1])
            case ["echo", "0" | "1" as value, ">", "/proc/sys/net/ipv4/ip_forward"]:
                self._set_forwarding(value)
            case _:
                raise ValueError(words)

    def is_overridden_by(self, line: str) -> bool:
        """Check whether a line may change something that the daemon restores."""
        device = rf"(?:{'|'.join(map(re.escape, self.devices)) or 'lo'}|\$\S+)(?![\w.:-])"
        ip = r"\bip\s+(?:-\w+\s+)*"
        more = r"[^;&|]*"
        patterns = [
            rf"\bifconfig\s+{device}(\s+(inet\s+)?\d+(?!>)|{more}\s(down|mtu|hw|del|netmask)\b)",
            rf"{ip}l\w*\s+s\w*\s(?={more}{device}){more}\b(down|mtu|addr\w*|name|netns)\b",
            rf"{ip}[al]\w*\s+(del|flush|change|replace){more}{device}",
            r"\blo\s+down\b",
        ]
        if self.routes:
            patterns.append(rf"({ip}r\w*|\broute)\s+(del|flush|change|replace)")
        if self.forwards:
            patterns.append(r"forward(ing)?\s*=\s*0|\b0\s*>\s*/proc/\S*forward")
        if any(device.addresses for device in self.devices.values()):
            patterns.append(r"\b(dhclient|udhcpc|dhcpcd)\b")
        return any(re.search(pattern, line) for pattern in patterns)

    def _set_forwarding(self, value: str) -> None:
        self.removals += self.forwards and value == "0"
        self.forwards = value == "1"

    def _ifconfig(self, device: Device, options: list[str]) -> None:
        match [word for word in options if word not in ("up", "inet")]:
            case ["hw", "ether", mac]:
                self._set_link(device, ["address", mac])
            case ["inet6", "add", address]:
                self._ip_address(device, ["add", address], "")
            case [] | ["down"] | ["mtu", _] as settings:
                self._set_link(device, settings)
            case [*first, "mtu", mtu] if mtu.isdigit():
                self._ifconfig(device, first)
                self._set_link(device, ["mtu", mtu])
            case ["0" | "0.0.0.0" | "0.0.0.0/8" | "0.0.0.0/0"]:  # noqa: S104 - it removes the address
                self._replace_ipv4(device, [])
            case [address, "netmask", mask]:
                self._replace_ipv4(device, [str(ip_interface(f"{address.partition('/')[0]}/{mask}"))])
            case [address] if ":" not in address:
                self._replace_ipv4(device, [str(ip_interface(_with_classful_prefix(address)))])
            case _:
                raise ValueError(options)
        if "up" in options:
            device.is_up = True

    def _replace_ipv4(self, device: Device, new: list[str]) -> None:
        """Replace the first address only (devinet_ioctl in net/ipv4/devinet.c)."""
        if len(device.ipv4) > 1 and new:
            self.recording.remark(
                "ifconfig replaces one of several addresses, so check them all", device.name
            )
        if device.ipv4[:1] != new:
            self._remove_addresses(device, device.ipv4[:1])
            device.addresses[:0] = new
        device.is_up = True

    def _remove_addresses(self, device: Device, addresses: list[str]) -> None:
        for address in addresses:
            device.addresses.remove(address)
            self.removals += 1
        subnets = {ip_interface(address).network for address in addresses}
        if any(ip_interface(address).network in subnets for address in device.ipv4):
            self.recording.remark(
                "Linux may also delete the other addresses in a deleted one's subnet", device.name
            )
        self._drop_dead_routes()

    def _drop_dead_routes(self) -> None:
        """Delete routes with their device or its last address (fib_disable_ip in net/ipv4/fib_frontend.c)."""
        for target, route in list(self.routes.items()):
            if not route.device.is_up or not (":" in target or route.device.ipv4):
                del self.routes[target]

    def _ip(self, options: list[str], family: str) -> None:
        needs_dev = options[:1] not in (["l"], ["link"]) and "flush" not in options
        if needs_dev and self.devices.keys() & options and "dev" not in options:
            raise ValueError(options)  # ip(8) refuses it.
        match [word for word in options if word != "dev"]:
            case ["a" | "addr" | "address", verb, *rest, device] if device in self.devices:
                self._ip_address(self.devices[device], [verb, *rest], family)
            case ["link", "set", "lo", "up"] if "lo" not in self.other_words:
                pass
            case ["l" | "link", "set", device, *rest] if device in self.devices:
                self._set_link(self.devices[device], rest)
            case ["l" | "link", "set", "up" | "down" as state, device] if device in self.devices:
                self._set_link(self.devices[device], [state])
            case ["l" | "link", "add", *rest]:
                self._add_link(rest)
            case ["r" | "ro" | "route", *rest]:
                self._ip_route(["::/0" if (word, family) == ("default", "-6") else word for word in rest])
            case _:
                raise ValueError(options)

    def _set_link(self, device: Device, words: list[str]) -> None:
        match [word for word in words if word != "up"]:
            case []:
                pass
            case ["down"]:
                device.is_up = False
                self._remove_addresses(device, [address for address in device.addresses if ":" in address])
                self.removals += 1
            case ["address", mac] if re.fullmatch(r"[\w:]+", mac):
                device.mac = mac
                self.removals += 1
            case ["mtu", mtu]:
                device.mtu = int(mtu)
                self.removals += 1
            case ["name", name] if not any(other.parent for other in self.devices.values()):
                self.devices[name] = self.devices.pop(device.name)
                device.name = name
            case _:
                raise ValueError(words)
        if "up" in words:
            device.is_up = True

    def _add_link(self, words: list[str]) -> None:
        match [word for word in words if word not in ("name", "up")]:
            case ["link", parent, name, "type", "vlan", "id", tag] | [
                name,
                "link",
                parent,
                "type",
                "vlan",
                "id",
                tag,
            ]:
                self._add_vlan(parent, name, tag).is_up = "up" in words
            case _:
                raise ValueError(words)

    def _add_vlan(self, parent: str, name: str, tag: str) -> Device:
        carrier = self.devices.get(parent)
        if not self.declares_vlans or carrier is None or carrier.parent or name != f"{parent}.{tag}":
            raise ValueError(name)
        return self.devices.setdefault(name, Device(name, is_up=False, vlan=int(tag), parent=carrier))

    def _ip_address(self, device: Device, words: list[str], family: str) -> None:
        match words:
            case ["add", address] | ["add", address, "brd", "+"]:
                if str(ip_interface(address)) not in device.addresses:
                    device.addresses.append(str(ip_interface(address)))
            case ["del", address]:
                self._remove_addresses(device, [str(ip_interface(address))])
            case ["flush"] if family != "-6":
                self._remove_addresses(device, device.ipv4 if family else list(device.addresses))
            case _:
                raise ValueError(words)

    def _ip_route(self, words: list[str]) -> None:
        named = [self.devices[word] for word in words if word in self.devices]
        match [word for word in words if word not in self.devices and word != "to"]:
            case [_, target, *_] if target in self.other_words:
                raise ValueError(words)  # It must stay behind the other command for that destination.
            case ["add" | "replace" | "change" | "prepend" as verb, target, "via", via]:
                self._add_route(verb, _destination(target, via), via, named)
            case ["del" | "delete", "default"] if _DEFAULT not in self.routes:
                pass
            case ["del" | "delete", target, *rest] if _destination(target) in self.routes:
                route = self.routes[_destination(target)]
                if rest not in ([], ["via", route.via]) or named not in ([], [route.device]):
                    raise ValueError(words)
                del self.routes[_destination(target)]
                self.removals += 1
            case _:
                raise ValueError(words)

    def _add_route(self, verb: str, target: str, via: str, named: list[Device]) -> None:
        gateway = ip_address(via)
        leading_there = []
        for device in self.devices.values():
            subnets = [ip_interface(address).network for address in device.addresses]
            if ip_network(target) in subnets:
                raise ValueError(target)
            if device.is_up and any(gateway in subnet for subnet in subnets):
                leading_there.append(device)
        if not leading_there and not self.other_words and not gateway.is_link_local:
            self.recording.omit(
                f"the route to {target}, whose gateway Mininet cannot reach either", self.name
            )
            return
        if not leading_there or named not in ([], leading_there):
            raise ValueError(via)
        old = self.routes.get(target)
        if (verb == "add" and old) or (verb == "change" and not old):
            return  # Linux refuses it.
        if old and old.via != via:
            self.removals += 1
            if verb == "prepend":
                self.recording.omit(f"the second route to {target}, via {old.via}", self.name)
        self.routes[target] = Route(via, leading_there[0])

    def _route(self, words: list[str]) -> None:
        """Translate a command for route(8), which puts a new route before one to the same destination."""
        match words:
            case [verb, target, "netmask", mask, *rest]:
                self._route([verb, f"{target}/{mask}", *rest])
            case ["add", target, "gw", via, *rest]:
                self._ip_route(["prepend", target, "via", via, *rest])
            case ["del", *rest]:
                self._ip_route(["del", *("via" if word == "gw" else word for word in rest)])
            case _:
                raise ValueError(words)


def _is_valid_for_route(options: list[str]) -> bool:
    """Check that a network has both -net and a mask, and a host neither, as route(8) demands."""
    has_mask = any(word == "netmask" or "/" in word for word in options)
    return "default" in options or has_mask == ("-net" in options)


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
