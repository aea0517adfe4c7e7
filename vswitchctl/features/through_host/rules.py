"""Write the nftables rules of an exit host. `features/through_host/__init__.py` explains them."""

import re
import socket
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from ipaddress import IPv6Address, collapse_addresses, ip_network
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink.message import EXIT
from vswitchctl.drivers.through_host.connections import Direction
from vswitchctl.drivers.through_host.exit_routes import ExitWays
from vswitchctl.drivers.through_host.listeners import Listener
from vswitchctl.drivers.through_host.routes import Address, WayOut
from vswitchctl.drivers.through_host.witness import WITNESSES
from vswitchctl.model.ip_protocols import PROTOCOL_NAMES
from vswitchctl.topology.queries.routing import AnyNetwork
from vswitchctl.topology.queries.through_host import INTERNET, Exit, Ipv6Port, port_range
from vswitchctl.topology.resolved.nat import Inside

FROM_ROUTER = f"iifgroup {EXIT}"
TO_ROUTER = f"oifgroup {EXIT}"
_FAMILIES: Final = {4: "ip", 6: "ip6"}

AFTER_FIREWALLS: Final = 1000
"""A chain with this priority sees only the packets that the host's firewalls have accepted."""

COUNTING_CHAINS: Final = ("arrived", "passed")
"""These chains serve only the health check."""


class Ipv6Forward(NamedTuple):
    """An IPv6 forward whose target has an address."""

    port: Ipv6Port
    target: Inside

    def takes(self, packet: Direction) -> bool:
        protocol, ports, address = self.port
        has_port = PROTOCOL_NAMES.get(packet.protocol) == protocol and packet.port in port_range(ports)
        return has_port and packet.destination == address

    def has_translated(self, original: Direction, reply: Direction) -> bool:
        inner = self.target.ip, self.target.port or original.port
        return self.takes(original) and (reply.source, reply.source_port) == inner


_LISTED_FORWARD: Final = re.compile(
    r"ip6 daddr (\S+) (\w+) dport ([\d-]+) dnat ip6 to \[?([\da-f:.]+)(?:\]:(\d+))?"
)


def read_ipv6_forwards(listing: str) -> Iterator[Ipv6Forward]:
    """Yield the forwards in what nft prints for the table, which does not name their endpoints."""
    for address, protocol, ports, target, port in _LISTED_FORWARD.findall(listing):
        inside = Inside("", int(IPv6Address(target)), int(port or 0), version=6)
        yield Ipv6Forward(Ipv6Port(protocol, ports, IPv6Address(address)), inside)


def probe_counter(device: str, version: int) -> str:
    return f"{device}-probes{version}"


def inbound_counters(device: str) -> tuple[str, str]:
    """Return the counters of the new connections to a router, before and after the host's firewalls."""
    return f"{device}-arrived", f"{device}-passed"


def join_ways(ways: Mapping[str, ExitWays], version: int) -> WayOut:
    """Return the ways out that any of the routers takes with an IP version."""
    return reduce(WayOut.joined, (of_router.default[version] for of_router in ways.values()), WayOut())


@dataclass(frozen=True)
class Rules:
    """The input of the rules.

    - `ways` has the devices and addresses that each router uses, by the router's own device.
    - `restricted` has the devices on which IPv4 forwarding is on only for the routers.
    - `restricts_ipv6` is true if IPv6 forwarding is on only for them.
    - `kept` has the forwarded ports that stay with a program of the host.
    - `ipv6_forwards` has the forwards that the host translates alone.
    - `has_fib` is true if the kernel can tell a stale copy of the rules by the missing witnesses.
    """

    exits: Sequence[Exit]
    ways: Mapping[str, ExitWays]
    restricted: Collection[str]
    restricts_ipv6: bool
    kept: Collection[Listener]
    has_fib: bool
    ipv6_forwards: Collection[Ipv6Forward] = ()

    def text(self) -> str:
        """Return the contents of the table."""
        counters: list[str] = []
        for host_exit in self.exits:
            counters += inbound_counters(host_exit.device)
            counters += [probe_counter(host_exit.device, version) for version in INTERNET]
        entrances = join_ways(self.ways, 4).devices | self._adopted_bridges()
        # Each chain has a type with a hook, and rules. Without a type, a chain is reached only by jumps.
        chains = {
            "unless_stale": ("", self._unless_stale()),
            "input": ("filter hook input priority filter - 10", self._input()),
            "forward": ("filter hook forward priority filter - 10", self._forward()),
            "arrived": ("filter hook forward priority filter - 9", self._arrived()),
            "passed": (f"filter hook forward priority {AFTER_FIREWALLS}", self._passed()),
            "ports": ("", self._ports(is_named=False)),
            "named_ports": ("", self._ports(is_named=True)),
            "ipv6_ports": ("", self._ipv6_ports()),
            "prerouting": (
                "nat hook prerouting priority dstnat",
                [
                    f"{FROM_ROUTER} jump ports",
                    *_rule("iifname", map(_quoted, entrances), "jump ports"),
                    "jump named_ports",
                    *self._ipv6_entrances(),
                ],
            ),
            "output": (
                "nat hook output priority -100",
                ["jump ports", "jump named_ports", "jump ipv6_ports"],
            ),
            "postrouting": ("nat hook postrouting priority srcnat", self._masquerade()),
        }
        lines = [f"counter {name} {{}}" for name in counters]
        lines.append("set bridges { type ifname . ifname; flags dynamic; }")
        for name, (chain_type, rules) in chains.items():
            lines.append(f"chain {name} {{")
            if chain_type:
                lines.append(f"type {chain_type};")
            lines += rules
            lines.append("}")
        return "\n".join(lines)

    def _unless_stale(self) -> Iterator[str]:
        """Yield the chain that accepts the first packet of a connection if the table is a stale copy.

        nftables can look up only the addresses of the packet, so it borrows the source for a moment.
        """
        if not self.has_fib:
            return
        for version, witness in WITNESSES.items():
            source = f"{_FAMILIES[version]} saddr"
            only = f"meta nfproto ipv{version}"
            restore = f"{source} set ct original {source}"
            yield f"{only} {source} set {witness.address}"
            yield f"{only} fib saddr type {witness.kind} {restore} return"
            yield f"{only} {restore} accept"

    def _input(self) -> Iterator[str]:
        yield f"{FROM_ROUTER} icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept"
        yield f"{FROM_ROUTER} ct direction reply accept"
        yield f"{FROM_ROUTER} drop"

    def _forward(self) -> Iterator[str]:
        # NAT skips an invalid packet, which would then leave with its private source address.
        yield from _by_family("saddr", self._masqueraded(), f"{FROM_ROUTER} ct state invalid drop")
        for side in (FROM_ROUTER, TO_ROUTER):
            # The way out may have a smaller MTU, and many servers never learn that.
            yield f"{side} tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"
        for side in (FROM_ROUTER, TO_ROUTER):
            yield f"{side} ct direction reply accept"
        private = [prefix for host_exit in self.exits for prefix in host_exit.private]
        yield from _by_family("daddr", private, f"{TO_ROUTER} ct status & dnat == 0 drop")
        yield f"{FROM_ROUTER} {TO_ROUTER} accept"
        for device, ways in self.ways.items():
            for version, way in ways.default.items():
                only = f"meta nfproto ipv{version}"
                outer = [_quoted(name) for name in way.devices]
                yield from _rule(f'{only} iifname "{device}" oifname', outer, "accept")
                yield from _rule(f'{only} oifname "{device}" iifname', outer, "accept")
        for host_exit in self.exits:
            yield from _by_family(
                "daddr", host_exit.opened, f'iifname "{host_exit.device}" ct state != invalid accept'
            )
        yield f"{TO_ROUTER} ct status dnat accept"
        yield f"{FROM_ROUTER} drop"
        # With br_netfilter, this chain also sees the packets that cross a Linux bridge. They enter and leave
        # by the same device, and a set is the only way to compare two fields in nftables. It holds names,
        # because a saved set of indexes does not load while a bridge is missing.
        yield 'meta iifkind "bridge" add @bridges { iifname . iifname }'
        yield "iifname . oifname @bridges accept"
        yield "ct state established,related accept"
        # Drop the rest where forwarding is on only for the routers, unless the table is a stale copy.
        for action in ("ct state new jump unless_stale", "drop"):
            yield from _rule("meta nfproto ipv4 iifname", map(_quoted, self.restricted), action)
            if self.restricts_ipv6:
                yield f"meta nfproto ipv6 {action}"

    def _arrived(self) -> Iterator[str]:
        """Yield the chain behind `forward`, so that no firewall is blamed for what that chain drops."""
        for host_exit in self.exits:
            arrived_counter, _ = inbound_counters(host_exit.device)
            yield _count_inbound(host_exit, arrived_counter)

    def _passed(self) -> Iterator[str]:
        for host_exit in self.exits:
            _, passed_counter = inbound_counters(host_exit.device)
            yield _count_inbound(host_exit, passed_counter)
            for version, address in INTERNET.items():
                match = f'iifname "{host_exit.device}" {_FAMILIES[version]} daddr {address}'
                yield f'{match} counter name "{probe_counter(host_exit.device, version)}" drop'

    def _ports(self, *, is_named: bool) -> Iterator[str]:
        """Yield the rules of the forwards with a `host_address` if `is_named`, or else of those without."""
        yield from self._kept_ports(4)
        for host_exit in self.exits:
            groups = defaultdict[tuple[str, frozenset[Address]], list[str]](list)
            for forward in self.ways[host_exit.device].forwards:
                if forward.version == 4 and forward.is_named == is_named:
                    groups[forward.protocol, forward.addresses].append(forward.ports)
            for (protocol, addresses), ports in groups.items():
                for action in ("jump unless_stale", f"dnat ip to {_router_ipv4(host_exit)}"):
                    rest = f"{protocol} dport {_set(ports)} {action}"
                    yield from _rule("ip daddr", map(str, addresses), rest)

    def _kept_ports(self, version: int) -> Iterator[str]:
        for listener in sorted(self.kept):
            if listener.version == version:
                yield f"{listener.protocol} dport {listener.port} return"

    def _list_open_ipv6(self) -> Iterator[tuple[Ipv6Forward, frozenset[str]]]:
        """Yield the IPv6 forwards whose address the host has, with the devices that let their clients in."""
        by_port: dict[object, Ipv6Forward] = {forward.port: forward for forward in self.ipv6_forwards}
        for ways in self.ways.values():
            for opened in ways.forwards:
                forward = by_port.get((opened.protocol, opened.ports, opened.named))
                if forward and opened.addresses:
                    yield forward, ways.list_entrances(opened) - self._adopted_bridges()

    def _ipv6_entrances(self) -> Iterator[str]:
        """Keep the VMs out, because the host would have to masquerade them, which hides them from denials."""
        devices_by_address = {str(one.port.address): devices for one, devices in self._list_open_ipv6()}
        for address, devices in devices_by_address.items():
            yield from _rule(f"ip6 daddr {address} iifname", map(_quoted, devices), "jump ipv6_ports")

    def _ipv6_ports(self) -> Iterator[str]:
        yield from self._kept_ports(6)
        for ((protocol, ports, address), target), _ in self._list_open_ipv6():
            for action in ("jump unless_stale", f"dnat ip6 to {target.text}"):
                yield f"ip6 daddr {address} {protocol} dport {ports} {action}"

    def _masquerade(self) -> Iterator[str]:
        for host_exit in self.exits:
            if host_exit.host_source:
                own = f'oifname "{host_exit.device}" ip6 saddr {host_exit.transits[1].host}'
                yield f"{own} snat ip6 to {host_exit.host_source}"
        # The reply to a forwarded connection between endpoints must pass through the host too.
        hairpin = f"{TO_ROUTER} ct status dnat masquerade"
        yield f"{FROM_ROUTER} {hairpin}"
        yield from _rule("iifname", map(_quoted, self._adopted_bridges()), hairpin)
        yield from _by_family("saddr", self._masqueraded(), f"{FROM_ROUTER} masquerade")
        # The router would send its reply to these addresses of the host through an adopted bridge.
        for host_exit in self.exits:
            action = f'oifname "{host_exit.device}" ct status dnat masquerade'
            yield from _by_family("saddr", host_exit.bridged, action)
        # The further networks have no route back to a floating IP or a routed prefix.
        for host_exit in self.exits:
            for version, way in self.ways[host_exit.device].default.items():
                opened = [prefix for prefix in host_exit.opened if prefix.version == version]
                not_default_way = "".join(f"oifname != {_quoted(device)} " for device in sorted(way.devices))
                action = f'iifname "{host_exit.device}" oifgroup != {EXIT} {not_default_way}masquerade'
                yield from _by_family("daddr", opened, action)

    def _adopted_bridges(self) -> set[str]:
        return {bridge for host_exit in self.exits for bridge in host_exit.bridges}

    def _masqueraded(self) -> list[AnyNetwork]:
        routers = [ip_network(transit.router) for host_exit in self.exits for transit in host_exit.transits]
        return [*routers, *(prefix for host_exit in self.exits for prefix in host_exit.unique_local)]

    def is_outdated(
        self,
        retired: Collection[Address],
        closed: Collection[Ipv6Forward],
        original: Direction,
        reply: Direction,
    ) -> bool:
        """Check whether these rules would translate a connection of the host differently.

        `retired` has the addresses that the host no longer prefers as the source of its ways out, and
        `closed` has the IPv6 forwards that are gone. TCP needs no help otherwise, because a client tries
        again from another port, and the router ends the connections of an IPv4 forward.
        """
        if any(forward.has_translated(original, reply) for forward in closed):
            return not any(forward.has_translated(original, reply) for forward in self.ipv6_forwards)
        if original.protocol == socket.IPPROTO_TCP:
            return False
        receivers = list(self._receivers_of_port(original))
        if receivers:
            return any(reply.source != receiver for receiver in receivers)
        translated_source = reply.destination  # Replies go to the address with which the packets left.
        is_untranslated = translated_source == original.source
        has_wrong_source = is_untranslated or translated_source in retired
        return has_wrong_source and any(original.source in prefix for prefix in self._masqueraded())

    def _receivers_of_port(self, packet: Direction) -> Iterator[Address]:
        protocol = PROTOCOL_NAMES.get(packet.protocol, "")
        version = packet.destination.version
        if any(
            (one.protocol, one.port, one.version) == (protocol, packet.port, version) for one in self.kept
        ):
            return
        if version == 6:
            yield from (forward.target.ip for forward in self.ipv6_forwards if forward.takes(packet))
            return
        for host_exit in self.exits:
            if self.ways[host_exit.device].is_forwarded(packet.destination, protocol, packet.port):
                yield _router_ipv4(host_exit)


def _router_ipv4(host_exit: Exit) -> Address:
    """Return the address of the router in its IPv4 transit subnet."""
    return host_exit.transits[0].router


def _count_inbound(host_exit: Exit, counter: str) -> str:
    return f'oifname "{host_exit.device}" iifgroup != {EXIT} ct state new counter name "{counter}"'


def _by_family(field: str, prefixes: Sequence[AnyNetwork], rest: str) -> Iterator[str]:
    for version, family in _FAMILIES.items():
        outermost = collapse_addresses(prefix for prefix in prefixes if prefix.version == version)  # type: ignore[type-var]
        yield from _rule(f"{family} {field}", map(str, outermost), rest)


def _rule(selector: str, values: Iterable[str], rest: str) -> list[str]:
    """Return the rule that matches any of the values, or no rule if there are none."""
    listed = list(values)
    return [f"{selector} {_set(listed)} {rest}"] if listed else []


def _set(values: Iterable[str]) -> str:
    return f"{{ {', '.join(sorted(values))} }}"


def _quoted(device: str) -> str:
    """Quote a device name. nft has no escape for a quotation mark, so such a name matches no device."""
    return '"' + device.replace('"', "/").replace("*", "/") + '"'
