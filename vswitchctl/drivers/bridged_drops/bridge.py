"""Find the rules of the host's firewall that stop acting on the machines which leave a Linux bridge."""

import socket
from collections.abc import Collection, Iterator
from contextlib import closing, suppress
from ipaddress import ip_interface, ip_network
from pathlib import Path
from typing import Final, NamedTuple

from pyroute2.netlink import rtnl

from vswitchctl.drivers.bridge_rules import NamedPort, has_legacy_ebtables, list_rules_for_ports
from vswitchctl.drivers.bridged_drops.traffic import Traffic
from vswitchctl.drivers.bridged_drops.walk import DroppingChain, walk_chains
from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.firewall_copy.saved_rules import has_rules, read_version
from vswitchctl.drivers.host_firewall import filters_bridges
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.parse import parse_address
from vswitchctl.errors import ApplyError
from vswitchctl.runtime.memo import function_cache

_EVERYTHING: Final = {4: ip_network("0.0.0.0/0"), 6: ip_network("::/0")}
_LINK_LOCAL: Final = ip_network("fe80::/64")

_LEGACY_EBTABLES: Final = DroppingChain(Chain("ebtables-legacy", "filter", "FORWARD"), "unread")


class BypassedRules(NamedTuple):
    """The chains that may drop a packet between the machines, and the rules that name one of their ports."""

    drops: tuple[DroppingChain, ...]
    ports: tuple[NamedPort, ...]


def find_bypassed_rules(bridge: str, subnets: Collection[str], ports: frozenset[str]) -> BypassedRules:
    """Return the same answer cheaply until a rule changes. Raises ApplyError and OSError."""
    traffics = tuple(_describe_traffic(bridge, subnets, ports))
    filtered = tuple(version for version in (4, 6) if _is_filtered(bridge, version))
    try:
        found = _read_rules(traffics, filtered, read_version())
    except ApplyError:  # A firewall that is being reloaded can delete a table while it is listed.
        found = _read_rules(traffics, filtered, read_version())
    return found._replace(drops=(*found.drops, _LEGACY_EBTABLES)) if has_legacy_ebtables() else found


@function_cache(maxsize=64)
def _read_rules(traffics: tuple[Traffic, ...], filtered: tuple[int, ...], version: bytes) -> BypassedRules:
    bridge, ports, *_ = traffics[0]
    named = list_rules_for_ports(bridge, ports) if has_rules() else ()
    return BypassedRules(tuple(walk_chains(traffics, filtered)), tuple(dict.fromkeys(named)))


def _is_filtered(bridge: str, version: int) -> bool:
    """Also check the bridge's own switch, which works like the sysctl (br_nf_pre_routing in Linux)."""
    name = "nf_call_iptables" if version == 4 else "nf_call_ip6tables"
    with suppress(OSError):
        if Path("/sys/class/net", bridge, "bridge", name).read_text().strip() == "1":
            return True
    return filters_bridges(version)


def _describe_traffic(bridge: str, declared: Collection[str], ports: frozenset[str]) -> Iterator[Traffic]:
    """Yield the packets in the declared subnets, and in the subnets of the bridge's own addresses."""
    index = next((index for index, name in socket.if_nameindex() if name == bridge), None)
    subnets = {ip_network(subnet) for subnet in declared}
    own = set()
    others = set()
    with closing(Channel(0)) as channel:
        for address in map(parse_address, channel.dump(rtnl.RTM_GETADDR)):
            interface = ip_interface(address.text)
            if interface.is_link_local:
                continue
            if address.index == index:
                subnets.add(interface.network)
                own.add(ip_network(interface.ip))
            else:
                others.add(interface.network)
    for subnet in sorted(subnets, key=str):
        yield Traffic(bridge, ports, subnet, tuple(sorted(own, key=str)))
    if not subnets:  # The VMs may have any address that the host does not have on another device.
        elsewhere = tuple(sorted(others, key=str))
        yield Traffic(bridge, ports, _EVERYTHING[4], elsewhere)
        yield Traffic(bridge, ports, _EVERYTHING[6], elsewhere, is_guessed=True)
    yield Traffic(bridge, ports, _LINK_LOCAL, is_guessed=True)
