"""Let the host pass a translated packet from one adopted VM to another, although br_netfilter is on.

br_netfilter bridges a packet whose new destination is in the same bridge (br_nf_pre_routing_finish in
net/bridge/br_netfilter_hooks.c), but never out of the port at which it has arrived, and all VMs are behind
that port. A tc filter therefore passes the VMs' IPv4 packets for the host's MAC address from the link
directly to the host, which routes them. The link gets that address too, so the host takes them as its own.
"""

from __future__ import annotations

import math
import socket
from collections.abc import Mapping
from contextlib import closing
from typing import Final, NamedTuple

from vswitchctl.drivers.host_firewall import filters_bridges
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink import ingress_filter, message
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.pipeline.fields import ETH_TYPE_IPV4
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges

POLL_INTERVAL: Final = 5.0
"""The seconds between two looks at br_netfilter, which Docker turns on without an event."""

_ETH_TYPE: Final = 12
"""The offset of the type in an Ethernet frame (RFC 894)."""

_MATCH_NOTHING: Final = bpf.assemble([Instruction(bpf.RETURN, 0)])


class _Host(NamedTuple):
    bridge: str
    mac: str


class LinkFilter(HostSetting[str, _Host]):
    """Sets the filter on each link to the bridge of a libvirt network. It ends with the link."""

    name = "the filters on the links of adopted networks"

    def __init__(self) -> None:
        self._is_needed: bool | None = None
        """Whether br_netfilter was on when the filters were set, or None if there are no links."""

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[_Host]]:
        hosts = {}
        for stored in inputs.intent.values():
            for facts in stored.adopted:
                has_ipv4 = any(":" not in address for address in facts.addresses)
                if facts.libvirt and facts.bridge and facts.mac and has_ipv4:
                    hosts[facts.bridge] = _Host(facts.bridge, facts.mac)
        wanted = {}
        for pair in inputs.netlink.owned.veths.values() if hosts else ():
            for end in (pair.a, pair.b):
                if end.master in hosts:
                    wanted[end.name] = Wanted(hosts[end.master], pair.owner)
        return wanted

    def apply(self, difference: Mapping[str, _Host | None], inputs: SettingInputs) -> dict[str, Problem]:
        is_needed = filters_bridges(4)
        self._is_needed = is_needed if any(difference.values()) else None
        problems = {}
        with closing(Channel(0)) as channel:
            for device, host in difference.items():
                error = _set_filter(channel, device, host, is_needed) if host is not None else None
                if error is not None:
                    problems[device] = Problem("failed", f"cannot add an ingress filter to {device}: {error}")
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return bool(pass_changes.changes)  # The link may have been created again.

    def poll(self) -> float:
        if self._is_needed is None:
            return math.inf
        return POLL_INTERVAL if self._is_needed == filters_bridges(4) else 0.0

    def peek(self) -> float:
        return self.poll()


def _set_filter(channel: Channel, device: str, host: _Host, is_needed: bool) -> OSError | None:
    try:
        index = socket.if_nametoindex(device)
        bridge = socket.if_nametoindex(host.bridge)
    except OSError as missing:
        return missing
    program = _match_ipv4_to(host.mac) if is_needed else _MATCH_NOTHING
    requests = [
        ingress_filter.add_qdisc(index),
        message.set_link("", index=index, mac=host.mac),
        ingress_filter.set_hand_over(index, program, bridge),
    ]
    _, mac_error, filter_error = channel.run(requests)  # The qdisc usually exists.
    return mac_error or filter_error


def _match_ipv4_to(mac: str) -> bytes:
    octets = bytes.fromhex(mac.replace(":", ""))
    return bpf.assemble(
        [
            Instruction(bpf.LOAD_HALF, _ETH_TYPE),
            Instruction(bpf.IF_EQUAL, ETH_TYPE_IPV4, otherwise="other"),
            Instruction(bpf.LOAD_WORD, 0),
            Instruction(bpf.IF_EQUAL, int.from_bytes(octets[:4]), otherwise="other"),
            Instruction(bpf.LOAD_HALF, 4),
            Instruction(bpf.IF_EQUAL, int.from_bytes(octets[4:]), otherwise="other"),
            Instruction(bpf.RETURN, ingress_filter.MATCHES),
            "other",
            Instruction(bpf.RETURN, 0),
        ]
    )
