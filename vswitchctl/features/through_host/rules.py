"""Write the nftables rules of an exit host. docs/design/through-host.md explains them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import collapse_addresses, ip_network
from typing import Final

from vswitchctl.drivers.forwarding.connections import Direction
from vswitchctl.drivers.forwarding.listeners import Listener
from vswitchctl.drivers.forwarding.routes import WayOut
from vswitchctl.drivers.netlink.message import EXIT
from vswitchctl.model.ip_protocols import PROTOCOL_NAMES
from vswitchctl.topology.queries.routing import AnyNetwork
from vswitchctl.topology.queries.through_host import INTERNET, Exit

FROM_ROUTER = f"iifgroup {EXIT}"
TO_ROUTER = f"oifgroup {EXIT}"
_FAMILIES: Final = {4: "ip", 6: "ip6"}

AFTER_FIREWALLS: Final = 1000
"""A chain with this priority sees only the packets that the host's firewalls have accepted."""


def probe_counter(device: str, version: int) -> str:
    return f"{device}-probes{version}"


def inbound_counters(device: str) -> tuple[str, str]:
    """Return the counters of the new connections to a router, before and after the host's firewalls."""
    return f"{device}-arrived", f"{device}-passed"


@dataclass(frozen=True)
class Rules:
    """The input of the rules.

    - `ways` has the devices and addresses through which each IP version leaves the host.
    - `restricted` has the devices on which IPv4 forwarding is on only for the routers.
    - `restricts_ipv6` is true if IPv6 forwarding is on only for them.
    - `kept` has the forwarded ports that stay with a program of the host.
    """

    exits: Sequence[Exit]
    ways: Mapping[int, WayOut]
    restricted: Collection[str]
    restricts_ipv6: bool
    kept: Collection[Listener]

    def text(self) -> str:
        """Return the contents of the table."""
        counters: list[str] = []
        for found in self.exits:
            counters += inbound_counters(found.device)
            counters += [probe_counter(found.device, version) for version in INTERNET]
        outer = self.ways[4].devices
        chains = {
            "input": ("filter hook input priority filter - 10", self._input()),
            "forward": ("filter hook forward priority filter - 10", self._forward()),
            "passed": (f"filter hook forward priority {AFTER_FIREWALLS}", self._passed()),
            "ports": ("", self._ports()),
            "prerouting": (
                "nat hook prerouting priority dstnat",
                [f"{FROM_ROUTER} jump ports", *_rule("iifname", map(_quoted, outer), "jump ports")],
            ),
            "output": ("nat hook output priority -100", ["jump ports"]),
            "postrouting": ("nat hook postrouting priority srcnat", self._masquerade()),
        }
        lines = [f"counter {name} {{}}" for name in counters]
        lines.append("set bridges { typeof iif . iif; flags dynamic; }")
        for name, (hook, rules) in chains.items():
            lines.append(f"chain {name} {{")
            if hook:
                lines.append(f"type {hook};")
            lines += rules
            lines.append("}")
        return "\n".join(lines)

    def _input(self) -> Iterator[str]:
        yield f"{FROM_ROUTER} icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept"
        yield f"{FROM_ROUTER} ct direction reply accept"
        yield f"{FROM_ROUTER} drop"

    def _forward(self) -> Iterator[str]:
        # NAT skips an invalid packet, which would then leave with its private source address.
        yield from _by_family("saddr", self._masqueraded(), f"{FROM_ROUTER} ct state invalid drop")
        for side in (FROM_ROUTER, TO_ROUTER):
            yield f"{side} ct direction reply accept"
        private = [prefix for found in self.exits for prefix in found.private]
        yield from _by_family("daddr", private, f"{TO_ROUTER} ct status & dnat == 0 drop")
        for found in self.exits:
            yield _count_inbound(found, inbound_counters(found.device)[0])
        yield f"{FROM_ROUTER} {TO_ROUTER} accept"
        for version, way in self.ways.items():
            devices = [_quoted(device) for device in way.devices]
            yield from _rule(f"meta nfproto ipv{version} {FROM_ROUTER} oifname", devices, "accept")
            yield from _rule(f"meta nfproto ipv{version} {TO_ROUTER} iifname", devices, "accept")
        yield f"{FROM_ROUTER} drop"
        # With br_netfilter, this chain also sees the packets that cross a Linux bridge. They enter and leave
        # by the same device, and a set is the only way to compare two fields in nftables.
        yield 'meta iifkind "bridge" add @bridges { iif . iif }'
        yield "iif . oif @bridges accept"
        yield from _rule("meta nfproto ipv4 iifname", map(_quoted, self.restricted), "drop")
        if self.restricts_ipv6:
            yield "meta nfproto ipv6 drop"

    def _passed(self) -> Iterator[str]:
        for found in self.exits:
            yield _count_inbound(found, inbound_counters(found.device)[1])
            for version, address in INTERNET.items():
                match = f'iifname "{found.device}" {_FAMILIES[version]} daddr {address}'
                yield f'{match} counter name "{probe_counter(found.device, version)}" drop'

    def _ports(self) -> Iterator[str]:
        for listener in sorted(self.kept):
            yield f"{listener.protocol} dport {listener.port} return"
        for found in self.exits:
            for protocol in sorted({protocol for protocol, _ in found.ports}):
                ports = _set(ports for other, ports in found.ports if other == protocol)
                action = f"{protocol} dport {ports} dnat ip to {found.transits[0].router}"
                yield from _rule("ip daddr", map(str, self.ways[4].addresses), action)

    def _masquerade(self) -> Iterator[str]:
        # The reply to a forwarded connection between endpoints must pass through the host too.
        yield f"{FROM_ROUTER} {TO_ROUTER} ct status dnat masquerade"
        yield from _by_family("saddr", self._masqueraded(), f"{FROM_ROUTER} masquerade")

    def _masqueraded(self) -> list[AnyNetwork]:
        routers = [ip_network(transit.router) for found in self.exits for transit in found.transits]
        return [*routers, *(prefix for found in self.exits for prefix in found.unique_local)]

    def is_outdated(self, original: Direction, reply: Direction) -> bool:
        """Check whether these rules would translate a connection of the host differently."""
        if original.destination in self.ways[4].addresses:
            return any(reply.source != router for router in self._routers_of_port(original))
        return reply.destination == original.source and any(
            original.source in prefix for prefix in self._masqueraded()
        )

    def _routers_of_port(self, packet: Direction) -> Iterator[object]:
        protocol = PROTOCOL_NAMES.get(packet.protocol, "")
        if any((listener.protocol, listener.port) == (protocol, packet.port) for listener in self.kept):
            return
        yield from (found.transits[0].router for found in self.exits if found.forwards(protocol, packet.port))


def _count_inbound(found: Exit, counter: str) -> str:
    return f'oifname "{found.device}" iifgroup != {EXIT} ct state new counter name "{counter}"'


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
