"""Let the replies from a subnet behind a VM reach the other VMs, although br_netfilter is on.

libvirt masquerades a packet that the host routes back into the network. br_netfilter then bridges the
translated reply (br_nf_pre_routing_finish in net/bridge/br_netfilter_hooks.c), but never out of the port at
which it has arrived, and all VMs are behind that port. A tc filter therefore passes these replies from the
link directly to the host. The link gets the bridge's MAC address, so the host takes them as its own.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from contextlib import closing
from ipaddress import IPv4Interface
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink import ingress_filter, message
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.pipeline.fields import ETH_TYPE_IPV4
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges

# These are offsets in an Ethernet frame with an IPv4 packet (RFC 894 and RFC 791).
_ETH_TYPE: Final = 12
_SOURCE: Final = 26
_DESTINATION: Final = 30


class _Host(NamedTuple):
    bridge: str
    address: str
    mac: str


class RoutedReplies(HostSetting[str, _Host]):
    """Sets the filter on each link to the bridge of a libvirt network with NAT. It ends with the link."""

    name = "the filters for routes through adopted VMs"

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[_Host]]:
        hosts = {}
        for stored in inputs.intent.values():
            for facts in stored.adopted:
                ipv4 = [address for address in facts.addresses if ":" not in address]
                if facts.forward == "nat" and facts.bridge and facts.mac and ipv4:
                    hosts[facts.bridge] = _Host(facts.bridge, ipv4[0], facts.mac)
        wanted = {}
        for pair in inputs.netlink.owned.veths.values() if hosts else ():
            for end in (pair.a, pair.b):
                if end.master in hosts:
                    wanted[end.name] = Wanted(hosts[end.master], pair.owner)
        return wanted

    def apply(self, difference: Mapping[str, _Host | None], inputs: SettingInputs) -> dict[str, Problem]:
        problems = {}
        with closing(Channel(0)) as channel:
            for device, host in difference.items():
                error = _set_filter(channel, device, host) if host is not None else None
                if error is not None:
                    problems[device] = Problem("failed", f"cannot add an ingress filter to {device}: {error}")
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return bool(pass_changes.changes)  # The link may have been created again.


def _set_filter(channel: Channel, device: str, host: _Host) -> OSError | None:
    try:
        index = socket.if_nametoindex(device)
        bridge = socket.if_nametoindex(host.bridge)
    except OSError as missing:
        return missing
    program = _match_routed_replies(IPv4Interface(host.address))
    requests = [
        ingress_filter.add_qdisc(index),
        message.set_link("", index=index, mac=host.mac),
        ingress_filter.set_hand_over(index, program, bridge),
    ]
    _, mac_error, filter_error = channel.run(requests)  # The qdisc usually exists.
    return mac_error or filter_error


def _match_routed_replies(host: IPv4Interface) -> bytes:
    """Return the program that matches the packets for the host's address from outside its subnet."""
    return bpf.assemble(
        [
            Instruction(bpf.LOAD_HALF, _ETH_TYPE),
            Instruction(bpf.IF_EQUAL, ETH_TYPE_IPV4, otherwise="other"),
            Instruction(bpf.LOAD_WORD, _DESTINATION),
            Instruction(bpf.IF_EQUAL, int(host.ip), otherwise="other"),
            Instruction(bpf.LOAD_WORD, _SOURCE),
            Instruction(bpf.AND, int(host.netmask)),
            Instruction(bpf.IF_EQUAL, int(host.network.network_address), then="other"),
            Instruction(bpf.RETURN, ingress_filter.MATCHES),
            "other",
            Instruction(bpf.RETURN, 0),
        ]
    )
