"""Keeps the namespace of a DHCP and DNS service from forwarding packets.

IPv6 forwarding has to stay on in the namespace (see `instance.py`), and a new namespace inherits IPv4
forwarding from the host. A routing rule therefore discards every packet that arrives on the service's device
and is not for a local address. Linux sends no ICMP redirect or error for a packet that the rule discards.
"""

from __future__ import annotations

import socket
import struct
from itertools import takewhile
from pathlib import Path
from typing import Final

from pyroute2.netlink import NLM_F_CREATE, rtnl

from vswitchctl.drivers.dnsmasq.namespace_netlink import DEVICE, with_channel_in
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import RT_TABLE_LOCAL, attribute, request
from vswitchctl.drivers.netlink.parse import attributes

RULE_PRIORITY: Final = 1
"""The rule follows the kernel's rule for local addresses, which has priority 0."""

# These definitions are from linux/fib_rules.h.
_RULE_HEADER: Final = struct.Struct("=BBBBBxxBI")
_FR_ACT_BLACKHOLE: Final = 6
_FRA_IIFNAME, _FRA_PRIORITY, _FRA_SUPPRESS_PREFIXLEN, _FRA_TABLE, _FRA_PROTOCOL = 3, 6, 14, 15, 21

_RULE_ATTRIBUTES: Final = {
    _FRA_IIFNAME: DEVICE.encode() + b"\0",
    _FRA_PRIORITY: struct.pack("=I", RULE_PRIORITY),
}

_SETTINGS: Final = {socket.AF_INET: Path("/proc/sys/net/ipv4"), socket.AF_INET6: Path("/proc/sys/net/ipv6")}


def forwards_packets(namespace: str) -> bool:
    """Check in the kernel whether the namespace would forward IPv4 or IPv6 packets from its endpoints.

    Raises OSError if the namespace cannot be read.
    """
    return with_channel_in(namespace, _forwards)


def stop_forwarding(channel: Channel) -> None:
    """Add the missing blackhole rules, and turn IPv4 forwarding off, in the calling thread's namespace."""
    (_SETTINGS[socket.AF_INET] / "ip_forward").write_text("0")
    for family in ip_families():
        if not any(map(_is_blackhole, _read_rules(channel, family))):
            rule = _blackhole_header(family) + b"".join(attribute(*pair) for pair in _RULE_ATTRIBUTES.items())
            # If the daemon and the keeper add the rule at the same time, the duplicate does no harm.
            channel.ask(request(rtnl.RTM_NEWRULE, NLM_F_CREATE, rule))


def ip_families() -> list[socket.AddressFamily]:
    """Return the IP versions of this kernel, which may have been booted without IPv6."""
    return [family for family, directory in _SETTINGS.items() if directory.exists()]


def _forwards(channel: Channel) -> bool:
    for family in ip_families():
        switches = (_SETTINGS[family] / "conf").glob("*/*forwarding")
        is_on = any(switch.read_text().strip() != "0" for switch in switches)
        if is_on and not _discards_first(_read_rules(channel, family)):
            return True
    return False


def _discards_first(rules: list[bytes]) -> bool:
    """Check whether the blackhole rule comes before every rule that could route a packet."""
    discarding = takewhile(lambda rule: _RULE_HEADER.unpack_from(rule)[5] == _FR_ACT_BLACKHOLE, rules)
    return any(map(_is_blackhole, discarding))


def _read_rules(channel: Channel, family: int) -> list[bytes]:
    """Return, in order, the rules that Linux applies to a packet that is not for a local address."""
    rules = []
    for rule in channel.dump(rtnl.RTM_GETRULE):
        rule_family, _, _, _, table, _, _ = _RULE_HEADER.unpack_from(rule)
        if rule_family == family and table != RT_TABLE_LOCAL:
            rules.append(rule)
    return rules


def _blackhole_header(family: int) -> bytes:
    return _RULE_HEADER.pack(family, 0, 0, 0, 0, _FR_ACT_BLACKHOLE, 0)


def _is_blackhole(rule: bytes) -> bool:
    """Check whether a rule discards all packets that arrive on the service's device, and not only some."""
    selectors = attributes(rule, _RULE_HEADER.size)
    for always_listed in (_FRA_TABLE, _FRA_SUPPRESS_PREFIXLEN, _FRA_PROTOCOL):
        selectors.pop(always_listed, None)
    return rule.startswith(_blackhole_header(rule[0])) and selectors == _RULE_ATTRIBUTES
