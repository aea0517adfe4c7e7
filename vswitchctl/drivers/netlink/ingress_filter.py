"""Encode and decode the tc ingress filters that keep unwanted frames away from an IP stack.

Each filter is a classic BPF program (tc-bpf(8)). It either returns its verdict in direct-action mode, or
passes every frame to a redirect action (tc-mirred(8)). A received frame goes first to packet sockets, then
through the filter, and then to a bridge or the IP stack (__netif_receive_skb_core in net/core/dev.c). The
filters work without the daemon, and survive `nft flush ruleset`.

The filters use a `clsact` qdisc, because Open vSwitch deletes the `ingress` qdisc of a new port
(netdev_linux_set_policing in lib/netdev-linux.c).

pyroute2 is not used, because it cannot encode classic BPF. The script vswitchctl/etc/libvirt-hook contains a
copy of the BPF programs for bridges and their ports.
"""

import socket
import struct
from collections.abc import Mapping
from typing import Final, NamedTuple

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, rtnl

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.drivers.netlink.message import HEADER, NLA_F_NESTED, QDISC, TC_H_INGRESS, attribute, request
from vswitchctl.drivers.netlink.parse import attributes
from vswitchctl.drivers.netlink.unused_uplink import unused_uplink_program
from vswitchctl.model.state.host_protection import HostFilter, IngressFilter, OwnAddresses, Redirect

# The priority and handle of vswitchctl's tc filter. vswitchctl finds its filter by the handle.
PRIORITY = 1
HANDLE = 0x76

# The tc handles of the clsact qdisc and of its ingress and egress hooks (linux/pkt_sched.h). The handle of
# the ingress hook also works with an `ingress` qdisc.
QDISC_HANDLE = 0xFFFF0000
INGRESS_HOOK = 0xFFFFFFF2
EGRESS_HOOK = 0xFFFFFFF3

# The tc attribute types and action codes from linux/rtnetlink.h and linux/pkt_cls.h.
TCA_KIND = 1
TCA_OPTIONS = 2
TCA_CHAIN = 11
TCA_BPF_ACT = 1
TCA_BPF_OPS_LEN = 4
TCA_BPF_OPS = 5
TCA_BPF_FLAGS = 8
TCA_BPF_FLAG_ACT_DIRECT = 1
TCA_ACT_KIND = 1
TCA_ACT_OPTIONS = 2
FIRST_ACTION = 1
TC_ACT_OK = 0
TC_ACT_SHOT = 2
TC_ACT_STOLEN = 4
TC_ACT_UNSPEC = 0xFFFFFFFF

TCA_MIRRED_PARMS = 2
TCA_EGRESS_REDIR = 1
TCA_INGRESS_REDIR = 3
MIRRED: Final = struct.Struct("=8xi8xiI")
"""The verdict, the kind of action and the ifindex in `struct tc_mirred` of linux/tc_act/tc_mirred.h."""

ETH_P_ALL: Final = 3

PROGRAMS: Final[Mapping[HostFilter, bytes]] = {
    HostFilter.ALL: bpf.assemble([Instruction(bpf.RETURN, TC_ACT_SHOT)]),
    HostFilter.UNUSED_UPLINK: unused_uplink_program(TC_ACT_UNSPEC, TC_ACT_SHOT, with_ipv6=False),
    HostFilter.WAITING_UPLINK: unused_uplink_program(TC_ACT_UNSPEC, TC_ACT_SHOT, with_ipv6=True),
    # Drop frames to the link-local MAC addresses 01:80:c2:00:00:01 to 01:80:c2:00:00:0f.
    # Linux bridges pass link-local frames to the host, exposing it to VMs (net/bridge/br_input.c).
    # Allow 01:80:c2:00:00:00, because a bridge without STP treats it as ordinary multicast.
    HostFilter.LINK_LOCAL: bpf.assemble(
        [
            Instruction(bpf.LOAD_WORD, 0),
            Instruction(bpf.IF_EQUAL, 0x0180C200, otherwise="continue"),
            Instruction(bpf.LOAD_HALF, 4),
            Instruction(bpf.IF_EQUAL, 0, then="continue"),
            Instruction(bpf.IF_GREATER, 0x0F, then="continue"),
            Instruction(bpf.RETURN, TC_ACT_SHOT),
            "continue",
            Instruction(bpf.RETURN, TC_ACT_UNSPEC),
        ]
    ),
}

MATCHES: Final = 0xFFFFFFFF
"""Outside direct-action mode, this result means that a frame matches, so the action runs (tc-bpf(8))."""

_MATCH_ALL: Final = bpf.assemble([Instruction(bpf.RETURN, MATCHES)])
_KINDS: Final = {program: kind for kind, program in PROGRAMS.items()}
_DIRECT_ACTION: Final = struct.pack("=I", TCA_BPF_FLAG_ACT_DIRECT)
_PRIORITY_AND_PROTOCOL: Final = (PRIORITY << 16) | socket.htons(ETH_P_ALL)

FILTER_EVENTS: Final = frozenset(
    {rtnl.RTM_NEWQDISC, rtnl.RTM_DELQDISC, rtnl.RTM_NEWTFILTER, rtnl.RTM_DELTFILTER}
)


class IngressFilters(NamedTuple):
    """Describes the tc ingress filters of one device.

    - `ours` is vswitchctl's filter, or None if that filter is missing.
    - `preceded` is true if another program's filter runs before vswitchctl's filter and could bypass it.
    - `others` is true if another program has any filter on the device.
    """

    ours: IngressFilter | None = None
    preceded: bool = False
    others: bool = False


def add_qdisc(index: int) -> bytes:
    """Return the request that adds a clsact qdisc. The kernel replies EEXIST if the qdisc exists."""
    return request(rtnl.RTM_NEWQDISC, NLM_F_CREATE | NLM_F_EXCL, _qdisc(index, "clsact"))


def delete_qdisc(index: int, kind: str) -> bytes:
    """Return the netlink request that deletes a device's qdisc. `kind` is 'ingress' or 'clsact'."""
    return request(rtnl.RTM_DELQDISC, 0, _qdisc(index, kind))


def set_filter(index: int, program: bytes) -> bytes:
    """Return the request that adds vswitchctl's tc filter or atomically replaces its BPF program."""
    return set_program(index, program, attribute(TCA_BPF_FLAGS, _DIRECT_ACTION))


def set_kind(index: int, kind: IngressFilter) -> bytes:
    """Return the request that adds one of the filters that protect the host, or atomically replaces it."""
    if isinstance(kind, Redirect):
        return set_program(index, _MATCH_ALL, _redirect(TCA_EGRESS_REDIR, kind.ifindex))
    program = kind.program if isinstance(kind, OwnAddresses) else PROGRAMS[kind]
    return set_filter(index, program)


def set_hand_over(index: int, program: bytes, receiver: int) -> bytes:
    """Return the request for a second, later filter, whose matching frames another device receives."""
    return set_program(index, program, _redirect(TCA_INGRESS_REDIR, receiver), priority=PRIORITY + 1)


def _redirect(direction: int, ifindex: int) -> bytes:
    # The verdict also holds after the target has been deleted, so the frames never reach the host.
    parameters = attribute(TCA_MIRRED_PARMS, MIRRED.pack(TC_ACT_STOLEN, direction, ifindex))
    action = attribute(TCA_ACT_KIND, b"mirred\0") + attribute(TCA_ACT_OPTIONS | NLA_F_NESTED, parameters)
    actions = attribute(FIRST_ACTION | NLA_F_NESTED, action)
    return attribute(TCA_BPF_ACT | NLA_F_NESTED, actions)


def set_program(
    index: int,
    program: bytes,
    verdict_attribute: bytes,
    hook: int = INGRESS_HOOK,
    handle: int = HANDLE,
    priority: int = PRIORITY,
) -> bytes:
    """Return the request that adds or replaces vswitchctl's filter on a hook, or on a qdisc with classes."""
    length = struct.pack("=H", len(program) // bpf.INSTRUCTION_BYTES)
    options = attribute(TCA_BPF_OPS_LEN, length) + attribute(TCA_BPF_OPS, program) + verdict_attribute
    body = _filter(index, hook, handle, priority) + attribute(TCA_OPTIONS | NLA_F_NESTED, options)
    return request(rtnl.RTM_NEWTFILTER, NLM_F_CREATE | NLM_F_REPLACE, body)


def delete_filter(index: int, hook: int = INGRESS_HOOK, handle: int = HANDLE) -> bytes:
    """Return the request that deletes vswitchctl's tc filter and leaves the qdisc in place."""
    return request(rtnl.RTM_DELTFILTER, 0, _filter(index, hook, handle))


def read_filters(channel: Channel, index: int) -> IngressFilters:
    """Read the ingress filters of a device from the kernel. Raises ApplyError."""
    # The kernel lists tc filters in the order in which they run.
    # Skip dump entries with the handle 0, because they are headers and not filters.
    filters = [body for body in _dump(channel, index, INGRESS_HOOK) if _handle_of(body) != 0]
    kinds = [_our_kind(body) for body in filters]
    ours = next((kind for kind in kinds if kind is not None), None)
    # In `kinds`, None stands for the filter of another program.
    is_preceded = ours is not None and kinds[0] is None
    return IngressFilters(ours, preceded=is_preceded, others=None in kinds)


def has_program(channel: Channel, index: int, program: bytes) -> bool:
    """Return whether vswitchctl's tc filter on a device runs the given BPF program.

    Raises ApplyError.
    """
    return any(_our_program(_our_options(body)) == program for body in _dump(channel, index, INGRESS_HOOK))


def read_programs(channel: Channel, index: int, hook: int) -> list[bytes]:
    """Return the BPF program of each filter on a hook, which is empty for the filter of another program.

    vswitchctl's filters have consecutive handles, and are returned in that order. Raises ApplyError.
    """
    filters = (body for body in _dump(channel, index, hook) if _handle_of(body) != 0)
    numbered = enumerate(sorted(filters, key=_handle_of), HANDLE)
    return [_our_options(body, handle).get(TCA_BPF_OPS, b"") for handle, body in numbered]


def has_egress_filters(channel: Channel, index: int) -> bool:
    """Return whether the device's clsact qdisc has egress filters. Raises ApplyError."""
    return bool(_dump(channel, index, EGRESS_HOOK))


def changed_device(body: bytes) -> int | None:
    """Return the device's ifindex if a tc event concerns an ingress qdisc or an ingress filter."""
    _, index, _, parent, _ = QDISC.unpack_from(body)
    return index if parent in (TC_H_INGRESS, INGRESS_HOOK, QDISC_HANDLE) else None


def _qdisc(index: int, kind: str) -> bytes:
    return QDISC.pack(0, index, QDISC_HANDLE, TC_H_INGRESS, 0) + attribute(TCA_KIND, kind.encode() + b"\0")


def _filter(index: int, hook: int, handle: int, priority: int = PRIORITY) -> bytes:
    priority_and_protocol = (priority << 16) | socket.htons(ETH_P_ALL)
    return QDISC.pack(0, index, handle, hook, priority_and_protocol) + attribute(TCA_KIND, b"bpf\0")


def _dump(channel: Channel, index: int, hook: int) -> list[bytes]:
    header = HEADER.pack(HEADER.size + QDISC.size, rtnl.RTM_GETTFILTER, NLM_F_REQUEST | NLM_F_DUMP, 0, 0)
    return channel.dump_by(header + QDISC.pack(0, index, 0, hook, 0))


def _handle_of(body: bytes) -> int:
    _, _, handle, _, _ = QDISC.unpack_from(body)
    return int(handle)


def _our_kind(body: bytes) -> IngressFilter | None:
    """Decode a tc filter, or return None if it belongs to another program."""
    options = _our_options(body)
    program = _our_program(options)
    if not program:  # The filter is a redirect, or belongs to another program.
        return _our_redirect(options)
    return _KINDS.get(program) or OwnAddresses(program)


def _our_options(body: bytes, our_handle: int = HANDLE) -> Mapping[int, bytes]:
    """Return the options in the netlink message of a tc filter, unless the filter is another program's."""
    _, _, handle, _, priority_and_protocol = QDISC.unpack_from(body)
    fields = attributes(body, QDISC.size)
    in_first_chain = not any(fields.get(TCA_CHAIN, b""))  # The chain number is missing or 0.
    if (handle, priority_and_protocol) != (our_handle, _PRIORITY_AND_PROTOCOL) or not in_first_chain:
        return {}
    if fields.get(TCA_KIND) != b"bpf\0":
        return {}
    return attributes(fields.get(TCA_OPTIONS, b""), 0)


def _our_program(options: Mapping[int, bytes]) -> bytes:
    """Return the BPF program of vswitchctl's direct-action filter, or empty bytes for any other filter."""
    if options.get(TCA_BPF_FLAGS) != _DIRECT_ACTION:
        return b""
    return options.get(TCA_BPF_OPS, b"")


def _our_redirect(options: Mapping[int, bytes]) -> Redirect | None:
    """Return the target of vswitchctl's redirecting filter, or None for any other filter."""
    if options.get(TCA_BPF_OPS) != _MATCH_ALL or TCA_BPF_FLAGS in options:
        return None
    actions = attributes(options.get(TCA_BPF_ACT, b""), 0)
    action = attributes(actions.get(FIRST_ACTION, b""), 0)
    if action.get(TCA_ACT_KIND) != b"mirred\0":
        return None
    parameters = attributes(action[TCA_ACT_OPTIONS], 0)[TCA_MIRRED_PARMS]
    verdict, mode, ifindex = MIRRED.unpack_from(parameters)
    return Redirect(ifindex) if (verdict, mode) == (TC_ACT_STOLEN, TCA_EGRESS_REDIR) else None
