"""Set the routing rules that lead to the routers, and find the foreign rule that catches a packet.

All functions may raise OSError and ApplyError. The structures are defined in linux/fib_rules.h.
"""

import errno
import sys
from collections.abc import Iterator, Set
from contextlib import closing
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

from pyroute2.netlink import NLM_F_CREATE, NLM_F_EXCL, rtnl

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import RT_TABLE_MAIN, attribute, request
from vswitchctl.drivers.netlink.parse import attributes
from vswitchctl.drivers.through_host.routes import FAMILIES, PROTOCOL, RTMSG, Address, Sender, dump_request

Prefix = IPv4Network | IPv6Network

PRIORITY: Final = 119
"""The priority of vswitchctl's rules. It precedes those of VPN clients, but leaves room for earlier rules."""

FRA_DST = 1
FRA_SRC = 2
FRA_IIFNAME = 3
FRA_PRIORITY = 6
FRA_FWMARK = 10
FRA_TABLE = 15
FRA_PROTOCOL = 21
FIB_RULE_INVERT = 2
FR_ACT_TO_TBL = 1

_DROPPING_ACTIONS: Final = {6: "blackhole", 7: "unreachable", 8: "prohibit"}
_BUILT_IN_TABLES: Final = (253, 254, 255)
"""The routing tables 'default', 'main' and 'local'."""


class RoutingRule(NamedTuple):
    priority: int
    protocol: int
    action: int
    table: int
    source: Prefix | None
    destination: Prefix | None
    device: str
    mark: int
    is_inverted: bool

    @property
    def drops(self) -> bool:
        return self.action in _DROPPING_ACTIONS

    @property
    def has_own_table(self) -> bool:
        return self.action == FR_ACT_TO_TBL and self.table not in _BUILT_IN_TABLES

    def matches(self, destination: Address, sender: Sender) -> bool:
        """Check the addresses, the device and the mark of the rule against a packet without a mark."""
        source_matches = self.source is None or sender.address in self.source
        destination_matches = self.destination is None or destination in self.destination
        device_matches = self.device in ("", sender.device)
        is_selected = source_matches and destination_matches and device_matches and not self.mark
        return not is_selected if self.is_inverted else is_selected

    def __str__(self) -> str:
        action = _DROPPING_ACTIONS.get(self.action, f"lookup {self.table}")
        return f"routing rule {self.priority} ({action})"


def matching_rules(destination: Address, sender: Sender) -> list[RoutingRule]:
    """Return the rules that apply to a forwarded packet, in their order."""
    with closing(Channel(0)) as channel:
        return [rule for rule in _read(channel, destination.version) if rule.matches(destination, sender)]


def read_own_rules() -> set[Prefix]:
    """Return the prefixes for which the host has a rule of vswitchctl."""
    prefixes = set()
    with closing(Channel(0)) as channel:
        for version in FAMILIES:
            for rule in _read(channel, version):
                if rule.protocol == PROTOCOL and rule.destination is not None:
                    prefixes.add(rule.destination)
    return prefixes


def set_own_rules(wanted: Set[Prefix]) -> None:
    """Let the main table decide about these prefixes, so that a VPN's table does not take the replies."""
    present = read_own_rules()
    requests = [_request(rtnl.RTM_DELRULE, 0, prefix) for prefix in present - wanted]
    requests += [_request(rtnl.RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, prefix) for prefix in wanted - present]
    with closing(Channel(0)) as channel:
        for error in channel.run(requests):
            # A kernel without routing rules has only the main table anyway.
            if error is not None and error.errno not in (errno.EOPNOTSUPP, errno.EAFNOSUPPORT):
                raise error


def _request(kind: int, flags: int, prefix: Prefix) -> bytes:
    family = FAMILIES[prefix.version]
    # fib_rule_hdr has the layout of rtmsg: the family, the lengths of the destination and the source, the
    # type of service, the table, two reserved bytes, the action and the flags.
    body = RTMSG.pack(family, prefix.prefixlen, 0, 0, RT_TABLE_MAIN, 0, 0, FR_ACT_TO_TBL, 0)
    body += attribute(FRA_DST, prefix.network_address.packed)
    body += attribute(FRA_PRIORITY, PRIORITY.to_bytes(4, sys.byteorder))
    body += attribute(FRA_PROTOCOL, bytes([PROTOCOL]))  # This marks the rule as one of vswitchctl.
    return request(kind, flags, body)


def _read(channel: Channel, version: int) -> Iterator[RoutingRule]:
    # A dump of all families also works if the kernel has no rules for one of them.
    for body in channel.dump_by(dump_request(rtnl.RTM_GETRULE, bytes(RTMSG.size))):
        family, to_length, from_length, _, _, _, _, action, flags = RTMSG.unpack_from(body)
        if family != FAMILIES[version]:
            continue
        fields = attributes(body, RTMSG.size)
        numbers = {name: int.from_bytes(value, sys.byteorder) for name, value in fields.items()}
        yield RoutingRule(
            priority=numbers.get(FRA_PRIORITY, 0),
            protocol=numbers.get(FRA_PROTOCOL, 0),
            action=action,
            table=numbers.get(FRA_TABLE, 0),
            source=ip_network((fields[FRA_SRC], from_length), strict=False) if from_length else None,
            destination=ip_network((fields[FRA_DST], to_length), strict=False) if to_length else None,
            device=fields.get(FRA_IIFNAME, b"").rstrip(b"\0").decode(errors="replace"),
            mark=numbers.get(FRA_FWMARK, 0),
            is_inverted=bool(flags & FIB_RULE_INVERT),
        )
