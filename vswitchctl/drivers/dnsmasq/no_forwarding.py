"""Prevent the network namespace of dnsmasq from acting as a router.

A blackhole routing rule silently drops every packet that the namespace would forward. Sysctls alone are not
enough: IPv6 forwarding must stay on (see `instance.py`), and a new namespace inherits IPv4 forwarding from
the host.
"""

import socket
import sys
from contextlib import closing
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple

from pyroute2 import IPRoute
from pyroute2.netlink import NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST, rtnl
from pyroute2.netlink.rtnl.fibmsg import FR_ACT_BLACKHOLE

from vswitchctl.drivers.dnsmasq.instance import DEVICE
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import RT_TABLE_LOCAL
from vswitchctl.drivers.netlink.parse import attributes
from vswitchctl.drivers.through_host.routes import RTMSG, dump_request
from vswitchctl.drivers.through_host.routing_rules import FRA_IIFNAME, FRA_PRIORITY, FRA_PROTOCOL, FRA_TABLE
from vswitchctl.runtime.differences import without_keys

RULE_PRIORITY: Final = 1
"""The priority of the blackhole routing rule. Only the kernel's `local` rule comes before it."""

_ADD_RULE: Final = (rtnl.RTM_NEWRULE, NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE)
"""The netlink message type and flags for adding a routing rule.

Unlike pyroute2's "add" command, the flags omit NLM_F_EXCL. With NLM_F_EXCL, Linux can mistake the new rule
for a duplicate of a more specific rule.
"""

_BLACKHOLE_SELECTORS: Final = {
    FRA_IIFNAME: DEVICE.encode() + b"\0",
    FRA_PRIORITY: RULE_PRIORITY.to_bytes(4, sys.byteorder),
}

FRA_SUPPRESS_PREFIXLEN: Final = 14

_ALWAYS_LISTED: Final = (FRA_TABLE, FRA_SUPPRESS_PREFIXLEN, FRA_PROTOCOL)
"""The netlink attributes that every routing rule has. They do not affect which packets match."""

_SETTINGS: Final = {socket.AF_INET: Path("/proc/sys/net/ipv4"), socket.AF_INET6: Path("/proc/sys/net/ipv6")}


class _Rule(NamedTuple):
    """The fields of struct fib_rule_hdr (linux/fib_rules.h), and the attributes that select packets."""

    family: int
    destination_length: int
    source_length: int
    type_of_service: int
    table: int
    reserved_1: int
    reserved_2: int
    action: int
    flags: int
    selectors: dict[int, bytes]


def stop_forwarding(iproute: IPRoute) -> None:
    """Add the missing blackhole rules, and turn IPv4 forwarding off, in the calling thread's namespace."""
    (_SETTINGS[socket.AF_INET] / "ip_forward").write_text("0")
    with closing(Channel(0)) as channel:
        rules = _read_rules(channel)
    for family in ip_families():
        if not any(_is_blackhole(rule) for rule in rules if rule.family == family):
            # No lock is needed, because adding the blackhole rule twice is harmless.
            iproute.rule(_ADD_RULE, family=family, priority=RULE_PRIORITY, iifname=DEVICE, action="blackhole")


def ip_families() -> list[socket.AddressFamily]:
    """Return the IP address families that the kernel supports. IPv6 may be disabled at boot."""
    return [family for family, directory in _SETTINGS.items() if directory.exists()]


def forwards_packets(channel: Channel) -> bool:
    """Check whether the namespace of the channel and of the calling thread would forward clients' packets."""
    rules = _read_rules(channel)
    for family in ip_families():
        if _discards_first([rule for rule in rules if rule.family == family]):
            continue
        switches = (_SETTINGS[family] / "conf").glob("*/*forwarding")
        if any(switch.read_text().strip() != "0" for switch in switches):
            return True
    return False


def _discards_first(rules: list[_Rule]) -> bool:
    """Check whether the blackhole rule comes before every rule that could route a packet."""
    discarding = takewhile(lambda rule: rule.action == FR_ACT_BLACKHOLE, rules)
    return any(map(_is_blackhole, discarding))


def _read_rules(channel: Channel) -> list[_Rule]:
    """Return the policy routing rules in order, without the rules that look up the local table.

    The daemon reads them regularly for each service, and pyroute2 would need several milliseconds each time.
    """
    rules = []
    for body in channel.dump_by(dump_request(rtnl.RTM_GETRULE, bytes(RTMSG.size))):
        listed = attributes(body, RTMSG.size)
        selectors = without_keys(listed, _ALWAYS_LISTED)
        rules.append(_Rule._make((*RTMSG.unpack_from(body), selectors)))
    return [rule for rule in rules if rule.table != RT_TABLE_LOCAL]


def _is_blackhole(rule: _Rule) -> bool:
    """Check whether a routing rule discards every packet that arrives on dnsmasq's interface."""
    limits = (rule.destination_length, rule.source_length, rule.type_of_service, rule.table, rule.flags)
    return rule.action == FR_ACT_BLACKHOLE and not any(limits) and rule.selectors == _BLACKHOLE_SELECTORS
