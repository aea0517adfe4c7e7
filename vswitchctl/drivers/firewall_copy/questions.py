"""The questions that the copy answers. `ask` keeps each answer until the rules or the routes change."""

import re
import socket
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_interface, ip_network
from itertools import count, cycle, product
from math import prod
from typing import Final, NamedTuple, Protocol, cast

from vswitchctl.drivers.firewall_chains import Rule
from vswitchctl.drivers.firewall_copy import constants, network
from vswitchctl.drivers.firewall_copy.constants import PUBLIC_ADDRESSES
from vswitchctl.drivers.firewall_copy.copy import Copy, Sighting, Unknown, in_copy
from vswitchctl.drivers.firewall_copy.network import DEFAULT_MAC, Device, Routing, read_routing
from vswitchctl.drivers.firewall_copy.packet import PROTOCOLS, Packet
from vswitchctl.drivers.firewall_copy.saved_rules import Part, read_version, save_rules
from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.through_host.routes import Address, RouteLookup, Sender
from vswitchctl.drivers.through_host.routing_rules import set_own_rules
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.resources import RouteSpec
from vswitchctl.runtime.memo import function_cache

MAX_PACKETS: Final = 50_000
"""A question that needs more packets has no answer, because it would take several seconds."""

MAX_PORTS: Final = 256
"""A question tries only the ends of a longer range of ports, and the numbers in the rules."""

MAX_DROPS: Final = 8
RETRY_INTERVAL: Final = 600.0
"""An unknown answer is kept for at most this many seconds, because its cause may have been a passing one."""

HTTPS: Final = 443
"""Even a strict firewall usually lets connections to this port out."""

_CLIENT_PORTS: Final = range(32768, 61000)  # The default of net.ipv4.ip_local_port_range.
_TRANSLATION: Final = r"\b(dnat|redirect|tproxy|fwd|DNAT|REDIRECT|NETMAP|TPROXY|daddr set|dport set)\b"


class Question[T](Protocol):
    def __hash__(self) -> int: ...

    @property
    def version(self) -> int: ...

    def answer(self, parts: Sequence[Part], routing: Routing) -> T: ...


def ask[T](question: Question[T], *, is_periodic: bool = False) -> T:
    """Return the answer, or raise Unknown. A periodic question does not list the ipsets to find a change."""
    try:
        state = read_version(with_ipsets=not is_periodic), read_routing(question.version)
    except (ApplyError, OSError) as error:
        raise _cannot_copy(error) from error
    answer: T | Unknown = _attempt(question, *state, time.monotonic() // RETRY_INTERVAL)
    if isinstance(answer, Unknown):
        raise Unknown(answer.message)
    return answer


@function_cache(maxsize=32)
def _attempt[T](question: Question[T], rules: bytes, routing: Routing, period: float) -> T | Unknown:
    try:
        return cast("T", _answer(question, rules, routing))
    except Unknown as error:
        return Unknown(error.message)
    except (ApplyError, OSError) as error:
        return _cannot_copy(error)


@function_cache(maxsize=32)
def _answer[T](question: Question[T], rules: bytes, routing: Routing) -> T:
    return question.answer(save_rules(question.version), routing)


def _cannot_copy(error: ApplyError | OSError) -> Unknown:
    return Unknown(f"the firewall cannot be copied for a test: {error}")


class Entrance(NamedTuple):
    """Some ports of an address of the host, and a device on which their packets arrive."""

    device: str
    address: Address
    protocol: str
    ports: range


class Taken(NamedTuple):
    """The protocols and ports that DNAT takes, and the rule that takes the first of them."""

    ports: tuple[tuple[str, int], ...] = ()
    rule: Rule | None = None


@dataclass(frozen=True)
class TakenPorts:
    """Asks which of some ports a DNAT rule takes, for any client outside the host."""

    entrances: tuple[Entrance, ...]

    @property
    def version(self) -> int:
        return self.entrances[0].address.version

    def answer(self, parts: Sequence[Part], routing: Routing) -> Taken:
        if not _select_translating(parts):
            return Taken()
        named_ports = constants.list_ports(parts)
        named = list(constants.list_addresses(parts, self.version))
        ways: list[tuple[Entrance, Sequence[Address], Sequence[int]]] = []
        for entrance in self.entrances:
            ports = entrance.ports
            telling = sorted({ports[0], ports[-1], *(port for port in named_ports if port in ports)})
            ways.append(
                (entrance, [PUBLIC_ADDRESSES[self.version]], ports if len(ports) <= MAX_PORTS else telling)
            )
            ways.append((entrance, _select_outer(named, routing, entrance.device), telling))
        _limit(sum(len(clients) * len(ports) for _, clients, ports in ways))
        devices = _stand_ins(*(entrance.device for entrance in self.entrances))
        return in_copy(parts, routing, devices, lambda copy: _sweep(copy, ways))


def _select_translating(parts: Sequence[Part]) -> list[Part]:
    return [part for part in parts if re.search(_TRANSLATION, part.text)]


def _stand_ins(*names: str) -> list[Device]:
    return [Device(name, DEFAULT_MAC, group=0) for name in dict.fromkeys(names)]


def _limit(packets: int) -> None:
    if packets > MAX_PACKETS:
        raise Unknown("the firewall names too many addresses and ports to try them all")


def _select_outer(named: Sequence[Address], routing: Routing, device: str) -> list[Address]:
    """Return the addresses that can arrive on a device, because they are in no other subnet of the host."""
    index = socket.if_nametoindex(device)
    own = {ip_interface(text).ip for _, text in routing.addresses}
    inner = [ip_interface(text).network for other, text in routing.addresses if other != index]
    return [one for one in named if one not in own and not any(one in subnet for subnet in inner)]


def _sweep(copy: Copy, ways: Sequence[tuple[Entrance, Sequence[Address], Sequence[int]]]) -> Taken:
    copy.watch_arrivals()
    source_ports = cycle(_CLIENT_PORTS)
    taken: list[tuple[str, int]] = []
    rule = None
    has_lost_packets = False
    for (device, address, protocol, _), clients, ports in ways:
        for client, port in product(clients, ports):
            packet = Packet(PROTOCOLS[protocol], client, next(source_ports), address, port)
            arrived = copy.translate(device, packet)
            if arrived is None:
                has_lost_packets = True
            elif arrived.is_taken:
                rule = rule if taken else copy.find_rule(_TRANSLATION)
                taken.append((protocol, port))
    copy.require_certainty(needs_all_results=not taken, has_lost_packets=has_lost_packets and not taken)
    return Taken(tuple(dict.fromkeys(taken)), rule)


@dataclass(frozen=True)
class Admits:
    """Asks whether a client on the internet reaches a socket of the host."""

    entrance: Entrance

    @property
    def version(self) -> int:
        return self.entrance.address.version

    def answer(self, parts: Sequence[Part], routing: Routing) -> bool:
        return not parts or in_copy(parts, routing, _stand_ins(self.entrance.device), self._try)

    def _try(self, copy: Copy) -> bool:
        device, address, protocol, ports = self.entrance
        client = PUBLIC_ADDRESSES[self.version]
        arrives = copy.delivers(
            device, Packet(PROTOCOLS[protocol], client, _CLIENT_PORTS[0], address, ports[0])
        )
        copy.require_certainty(needs_all_results=arrives, has_lost_packets=not arrives)
        return arrives


@dataclass(frozen=True)
class LeadsBack:
    """Asks whether DNAT leads from one machine in a bridge to another. `host` is the bridge's address."""

    bridge: str
    host: IPv4Interface | IPv6Interface

    @property
    def version(self) -> int:
        return self.host.version

    def answer(self, parts: Sequence[Part], routing: Routing) -> bool:
        telling = _select_translating(parts)
        if not telling:
            return False
        telling += [part for part in parts if part.program == "ipset"]
        named = list(constants.list_addresses(telling, self.version))
        clients = {_choose_guest(self.host), *filter(self._is_guest, named)}
        own = (ip_interface(text).ip for _, text in routing.addresses)
        targets = {PUBLIC_ADDRESSES[self.version], *own, *named}
        choices = clients, targets, PROTOCOLS.values(), constants.list_ports(telling)
        _limit(prod(map(len, choices)))
        packets = (
            Packet(protocol, client, source_port, target, port)
            for (client, target, protocol, port), source_port in zip(product(*choices), cycle(_CLIENT_PORTS))
        )
        return in_copy(parts, routing, _stand_ins(self.bridge), lambda copy: self._try(copy, packets))

    def _is_guest(self, address: Address) -> bool:
        return address in self.host.network and address != self.host.ip

    def _try(self, copy: Copy, packets: Iterator[Packet]) -> bool:
        copy.watch_arrivals()
        has_lost_packets = False
        for packet in packets:
            arrived = copy.translate(self.bridge, packet)
            if arrived is None:
                has_lost_packets = True
            elif arrived.destination != packet.destination and self._is_guest(arrived.destination):
                return True
        copy.require_certainty(needs_all_results=True, has_lost_packets=has_lost_packets)
        return False


def _choose_guest(host: IPv4Interface | IPv6Interface) -> Address:
    subnet = host.network
    middle = subnet[subnet.num_addresses // 2]
    return middle - 1 if middle == host.ip else middle


class Way(NamedTuple):
    """The rules that drop a subnet's connections, and whether the host translates them behind those."""

    is_routed: bool
    is_masqueraded: bool = False
    drops: tuple[Rule, ...] = ()


@dataclass(frozen=True)
class WayOutOfSubnet:
    """Asks how a machine in a bridge reaches the internet. `host` is the bridge's address."""

    bridge: str
    host: IPv4Interface | IPv6Interface

    @property
    def version(self) -> int:
        return self.host.version

    def answer(self, parts: Sequence[Part], routing: Routing) -> Way:
        guest = _choose_guest(self.host)
        with RouteLookup() as lookup:
            devices = lookup.way(PUBLIC_ADDRESSES[self.version], Sender(guest, self.bridge)).devices
        if not devices or not parts:
            return Way(is_routed=bool(devices))
        return in_copy(parts, routing, _stand_ins(self.bridge), lambda copy: self._try(copy, guest))

    def _try(self, copy: Copy, guest: Address) -> Way:
        copy.watch()
        drops: list[Rule] = []
        for source_port in count(_CLIENT_PORTS.start):
            packet = Packet(PROTOCOLS["tcp"], guest, source_port, PUBLIC_ADDRESSES[self.version], HTTPS)
            left = copy.forward(self.bridge, packet)
            if left is not None:
                break
            _open_next_chain(copy, drops)
        is_masqueraded = left is not None and left.packet.source != guest
        copy.require_certainty(needs_all_results=not is_masqueraded, has_lost_packets=False)
        return Way(is_routed=True, is_masqueraded=is_masqueraded, drops=tuple(drops))


def _open_next_chain(copy: Copy, drops: list[Rule]) -> None:
    """Note the rule that has just dropped a packet, and remove it from the way of the next."""
    rule = copy.open_dropping_chain(drops) if len(drops) < MAX_DROPS else None
    if rule is None:
        copy.require_certainty(needs_all_results=True, has_lost_packets=True)
        raise Unknown("a copy of the firewall does not forward a test packet, although no rule drops it")
    drops.append(rule)


@dataclass(frozen=True)
class RouterDrops:
    """Asks which rules drop the connections of a router with `through_host`, or their replies.

    - `device` is the host's device for the router, which need not exist yet, and `host` is its address.
    - `source` connects to `destination`, unless that is None, and is masqueraded if it `is_private`.
    - `forwards` lead to `source`.
    """

    device: str
    host: IPv4Interface | IPv6Interface
    source: Address
    is_private: bool
    destination: Address | None
    forwards: tuple[Entrance, ...] = ()

    @property
    def version(self) -> int:
        return self.host.version

    def answer(self, parts: Sequence[Part], routing: Routing) -> tuple[Rule, ...]:
        if not parts or not (self.destination or self.forwards):
            return ()
        devices = [Device(self.device, DEFAULT_MAC, message.EXIT)]
        devices += _stand_ins(*(forward.device for forward in self.forwards))
        return in_copy(parts, routing, devices, self._try)

    def _try(self, copy: Copy) -> tuple[Rule, ...]:
        self._add_router(copy)
        source_ports = cycle(_CLIENT_PORTS)
        drops: list[Rule] = []
        for device, packet in self._list_connections():
            while not _connects(copy, device, packet._replace(source_port=next(source_ports))):
                _open_next_chain(copy, drops)
        copy.require_certainty(needs_all_results=not drops, has_lost_packets=bool(drops))
        return tuple(drops)

    def _add_router(self, copy: Copy) -> None:
        """Route and translate as the daemon will. Its filters only stop what the router must not send."""
        index = socket.if_nametoindex(self.device)
        to_source = ip_network(self.source)
        route = message.route(RouteSpec(str(to_source), ""), add=True, device=index, replace=True)
        network.send([message.address(index, str(self.host), add=True), route])
        set_own_rules({to_source})
        chains = ""
        if self.is_private:
            rule = f'iifname "{self.device}" masquerade'
            chains += f"chain out {{ type nat hook postrouting priority srcnat; {rule}; }};"
        if self.forwards:
            family = "ip" if self.version == 4 else "ip6"
            rule = f'iifname != "{self.device}" dnat {family} to {self.source}'
            chains += f"chain in {{ type nat hook prerouting priority dstnat; {rule}; }};"
        copy.watch(chains)

    def _list_connections(self) -> Iterator[Sighting]:
        if self.destination is not None:
            yield Sighting(self.device, Packet(PROTOCOLS["tcp"], self.source, 0, self.destination, HTTPS))
        for device, address, protocol, ports in self.forwards:
            yield Sighting(
                device, Packet(PROTOCOLS[protocol], PUBLIC_ADDRESSES[self.version], 0, address, ports[0])
            )


def _connects(copy: Copy, device: str, packet: Packet) -> bool:
    left = copy.forward(device, packet)
    return left is not None and copy.forward(left.device, left.packet.reply()) is not None
