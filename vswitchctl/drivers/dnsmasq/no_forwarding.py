"""Prevent the network namespace of dnsmasq from acting as a router.

A blackhole routing rule silently drops every packet that the namespace would forward. Sysctls alone are not
enough: IPv6 forwarding must stay on (see `instance.py`), and a new namespace inherits IPv4 forwarding from
the host.
"""

from __future__ import annotations

import socket
from itertools import takewhile
from pathlib import Path
from typing import Final

from pyroute2 import IPRoute
from pyroute2.netlink import NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST, rtnl
from pyroute2.netlink.rtnl.fibmsg import FR_ACT_BLACKHOLE, fibmsg

from vswitchctl.drivers.dnsmasq.instance import DEVICE
from vswitchctl.drivers.dnsmasq.namespace_netlink import with_iproute_in
from vswitchctl.drivers.netlink.message import RT_TABLE_LOCAL

RULE_PRIORITY: Final = 1
"""The priority of the blackhole routing rule. Only the kernel's `local` rule comes before it."""

_ADD_RULE: Final = (rtnl.RTM_NEWRULE, NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE)
"""The netlink message type and flags for adding a routing rule.

Unlike pyroute2's "add" command, the flags omit NLM_F_EXCL. With NLM_F_EXCL, Linux can mistake the new rule
for a duplicate of a more specific rule.
"""

_ALWAYS_LISTED: Final = ("FRA_TABLE", "FRA_SUPPRESS_PREFIXLEN", "FRA_PROTOCOL")
"""The netlink attributes that every routing rule has. They do not affect which packets match."""

_SETTINGS: Final = {socket.AF_INET: Path("/proc/sys/net/ipv4"), socket.AF_INET6: Path("/proc/sys/net/ipv6")}


def forwards_packets(namespace: str) -> bool:
    """Check whether dnsmasq's network namespace would forward IPv4 or IPv6 packets from clients.

    Raises OSError if the namespace cannot be read.
    """
    return with_iproute_in(namespace, _forwards)


def stop_forwarding(iproute: IPRoute) -> None:
    """Add the missing blackhole rules, and turn IPv4 forwarding off, in the calling thread's namespace."""
    (_SETTINGS[socket.AF_INET] / "ip_forward").write_text("0")
    for family in ip_families():
        if not any(map(_is_blackhole, _read_rules(iproute, family))):
            # No lock is needed, because adding the blackhole rule twice is harmless.
            iproute.rule(_ADD_RULE, family=family, priority=RULE_PRIORITY, iifname=DEVICE, action="blackhole")


def ip_families() -> list[socket.AddressFamily]:
    """Return the IP address families that the kernel supports. IPv6 may be disabled at boot."""
    return [family for family, directory in _SETTINGS.items() if directory.exists()]


def _forwards(iproute: IPRoute) -> bool:
    for family in ip_families():
        switches = (_SETTINGS[family] / "conf").glob("*/*forwarding")
        is_on = any(switch.read_text().strip() != "0" for switch in switches)
        if is_on and not _discards_first(_read_rules(iproute, family)):
            return True
    return False


def _discards_first(rules: list[fibmsg]) -> bool:
    """Check whether the blackhole rule comes before every rule that could route a packet."""
    discarding = takewhile(lambda rule: rule["action"] == FR_ACT_BLACKHOLE, rules)
    return any(map(_is_blackhole, discarding))


def _read_rules(iproute: IPRoute, family: int) -> list[fibmsg]:
    """Return the policy routing rules in order, without the rules that look up the local table."""
    rules = iproute.get_rules(family=family)
    return [rule for rule in rules if rule["family"] == family and rule["table"] != RT_TABLE_LOCAL]


def _is_blackhole(rule: fibmsg) -> bool:
    """Check whether a routing rule discards every packet that arrives on dnsmasq's interface."""
    selectors = {name: value for name, value in rule["attrs"] if name not in _ALWAYS_LISTED}
    return (
        rule["action"] == FR_ACT_BLACKHOLE
        and not any(rule[field] for field in ("dst_len", "src_len", "tos", "table", "flags"))
        and selectors == {"FRA_IIFNAME": DEVICE, "FRA_PRIORITY": RULE_PRIORITY}
    )
