"""Write and read the queueing disciplines with which a veth device emulates a real link.

Every such device has the same tree, so that a new value changes it in place and keeps the waiting frames:

    htb 7600:           A filter sends vswitchctl's probes to the direct queue of htb, past the rest.
      class 7600:1      This class has no limit of its own.
        tbf 7601:       It limits the rate, and splits GSO packets, so that netem sees single frames.
          netem 7602:   It delays and loses frames. It is left out if the kernel has no netem.
            pfifo 7603: The frames wait here for the rate.

netem passes a frame to its child only after the delay (netem_dequeue in net/sched/sch_netem.c), so the frames
that are on their way take no room in the queue.

The handle of the root is the ownership mark. The structures come from linux/pkt_sched.h. pyroute2 is not
used, because it encodes neither classic BPF nor the 64-bit attributes of tbf and netem.
"""

import errno
import os
import struct
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing
from typing import Final

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE, NLM_F_REQUEST, rtnl

from vswitchctl.drivers.netlink import ingress_filter
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.ingress_filter import TCA_KIND, TCA_OPTIONS
from vswitchctl.drivers.netlink.message import HEADER, LO_INDEX, QDISC, attribute, request
from vswitchctl.drivers.netlink.parse import Link, attributes
from vswitchctl.drivers.netlink.spared_probes import gateways_of_programs, spared_probes_programs
from vswitchctl.drivers.netns import run_in_thread
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.shaping import ALL_LOST, DAMAGED, Shaping

_HTB: Final = 0x7600_0000
_TBF: Final = 0x7601_0000
_NETEM: Final = 0x7602_0000
_PFIFO: Final = 0x7603_0000
_FIRST_CLASS: Final = 1
_MAJOR: Final = 0xFFFF_0000

_TCA_HTB_PARMS, _TCA_HTB_INIT, _TCA_HTB_DIRECT_QLEN, _TCA_HTB_RATE64, _TCA_HTB_CEIL64 = 1, 2, 5, 6, 7
_TCA_TBF_PARMS, _TCA_TBF_RATE64, _TCA_TBF_PRATE64, _TCA_TBF_BURST, _TCA_TBF_PBURST = 1, 4, 5, 6, 7
_TCA_NETEM_LATENCY64, _TCA_NETEM_JITTER64 = 10, 11
_TCA_NETEM_CORRUPT, _TCA_NETEM_LOSS, _TCA_NETEM_RATE, _TCA_NETEM_ECN, _TCA_NETEM_SLOT = 4, 5, 6, 7, 12
_TCA_BPF_CLASSID: Final = 3
_HTB_VERSION: Final = 3
_LINKLAYER_ETHERNET: Final = 1
_MAX_U32: Final = 0xFFFF_FFFF

_U32: Final = struct.Struct("=I")
_U64: Final = struct.Struct("=Q")
# struct tc_ratespec: link layer, bytes per second
_RATE: Final = struct.Struct("=xB6xI")
# struct tc_htb_glob: version, divisor of the quantum, default class
_HTB_OPTIONS: Final = struct.Struct("=III8x")
# struct tc_htb_opt: rate, ceiling, their two buckets in ticks, quantum
_CLASS_OPTIONS: Final = struct.Struct("=12s12sIII8x")
# struct tc_tbf_qopt: rate, peak rate, limit
_TBF_OPTIONS: Final = struct.Struct("=12s12sI8x")
# struct tc_netem_qopt: limit, loss, reordering gap, duplication
_NETEM_OPTIONS: Final = struct.Struct("=4xIIII4x")

_UNLIMITED: Final = 10**12 // 8
"""A rate in bytes per second that no veth device reaches."""

_CLASS_BUCKET_TICKS: Final = 1_000_000
_CLASS_QUANTUM: Final = 200_000
_DIRECT_QUEUE: Final = 1000

_HEADERS: Final = 22
"""A frame is longer than the MTU by an Ethernet header and at most two VLAN tags."""

_MAX_FRAMES_ON_THE_WAY: Final = 100_000
"""This bounds the memory of a link with a long delay.

It cannot follow from the rate, because netem also delays the frames that the queue will drop.
"""

_BURST_SECONDS: Final = 0.01
"""tbf can catch up on this much time, so that a late timer does not lower the rate."""

_SHORT_QUEUE_BYTES: Final = 24_000
"""Without netem, which releases a frame from its socket, a longer queue could fill a default send buffer."""

SHAPING_EVENTS: Final = ingress_filter.FILTER_EVENTS | {rtnl.RTM_NEWTCLASS, rtnl.RTM_DELTCLASS}


def has_netem() -> bool:
    """Check in a temporary namespace whether the kernel has netem, which loads its module.

    Raises ApplyError.
    """

    def try_netem() -> OSError | None:
        os.unshare(os.CLONE_NEWNET)
        with closing(Channel(0)) as channel:
            options = _NETEM_OPTIONS.pack(1, 0, 0, 0)
            (error,) = channel.run([_set_qdisc(LO_INDEX, _NETEM, rtnl.TC_H_ROOT, "netem", options)])
        return error

    try:
        refusal = run_in_thread(try_netem)
    except OSError as error:
        refusal = error
    if refusal is not None and refusal.errno != errno.ENOENT:
        raise ApplyError(f"cannot find out whether the kernel has netem: {refusal.strerror}")
    return refusal is None


def delete_root(index: int) -> bytes:
    """Return the request that deletes a device's egress qdiscs. The kernel replies ENOENT if it has none."""
    return request(rtnl.RTM_DELQDISC, 0, QDISC.pack(0, index, 0, rtnl.TC_H_ROOT, 0))


def create_root(index: int) -> Iterator[bytes]:
    """Yield the requests for the part of the tree that does not depend on the values."""
    options = attribute(_TCA_HTB_INIT, _HTB_OPTIONS.pack(_HTB_VERSION, 1, _FIRST_CLASS))
    options += attribute(_TCA_HTB_DIRECT_QLEN, _U32.pack(_DIRECT_QUEUE))
    yield _set_qdisc(index, _HTB, rtnl.TC_H_ROOT, "htb", options)
    rate = _rate(_UNLIMITED)
    parameters = _CLASS_OPTIONS.pack(rate, rate, _CLASS_BUCKET_TICKS, _CLASS_BUCKET_TICKS, _CLASS_QUANTUM)
    options = attribute(_TCA_HTB_PARMS, parameters)
    options += attribute(_TCA_HTB_RATE64, _U64.pack(_UNLIMITED))
    options += attribute(_TCA_HTB_CEIL64, _U64.pack(_UNLIMITED))
    yield request(rtnl.RTM_NEWTCLASS, NLM_F_CREATE, _body(index, _HTB | _FIRST_CLASS, _HTB, "htb", options))


def set_values(index: int, shaping: Shaping, mtu: int, *, netem: bool, is_short: bool) -> Iterator[bytes]:
    """Yield the requests that add the other qdiscs, or change them in place."""
    yield _set_qdisc(index, _TBF, _HTB | _FIRST_CLASS, "tbf", _tbf_options(shaping, mtu))
    if netem:
        yield _set_qdisc(index, _NETEM, _TBF | _FIRST_CLASS, "netem", _netem_options(shaping))
        yield _set_qdisc(index, _PFIFO, _NETEM | _FIRST_CLASS, "pfifo", _U32.pack(shaping.queue))
    else:
        limit = min(shaping.queue, max(2, _SHORT_QUEUE_BYTES // mtu)) if is_short else shaping.queue
        yield _set_qdisc(index, _PFIFO, _TBF | _FIRST_CLASS, "pfifo", _U32.pack(limit))


def set_filters(index: int, before: Shaping | None, after: Shaping) -> Iterator[bytes]:
    """Yield the requests for the filters that spare the probes. `before` is None if the root is new."""
    # The handle of htb itself selects the direct queue (htb_classify in net/sched/sch_htb.c).
    direct = attribute(_TCA_BPF_CLASSID, _U32.pack(_HTB))
    programs = _programs_by_handle(after)
    for handle, program in programs.items():
        yield ingress_filter.set_program(index, program, direct, _HTB, handle)
    for handle in _programs_by_handle(before).keys() - programs.keys():
        yield ingress_filter.delete_filter(index, _HTB, handle)


def _programs_by_handle(shaping: Shaping | None) -> dict[int, bytes]:
    if shaping is None or not shaping.spares_probes:
        return {}
    return dict(enumerate(spared_probes_programs(shaping.checking_gateways), ingress_filter.HANDLE))


def _tbf_options(shaping: Shaping, mtu: int) -> bytes:
    rate = _UNLIMITED if shaping.rate is None else shaping.rate // 8
    frame = mtu + _HEADERS
    burst = 2 * frame + int(rate * _BURST_SECONDS)
    # tbf splits a GSO packet that exceeds the bucket of the peak rate (tbf_enqueue in net/sched/sch_tbf.c).
    peak_rate = 2 * _UNLIMITED
    return (
        attribute(_TCA_TBF_PARMS, _TBF_OPTIONS.pack(_rate(rate), _rate(peak_rate), shaping.queue))
        + attribute(_TCA_TBF_RATE64, _U64.pack(rate))
        + attribute(_TCA_TBF_PRATE64, _U64.pack(peak_rate))
        + attribute(_TCA_TBF_BURST, _U32.pack(burst))
        + attribute(_TCA_TBF_PBURST, _U32.pack(frame))
    )


def _netem_options(shaping: Shaping) -> bytes:
    loss = round(shaping.loss * _MAX_U32 / ALL_LOST)
    # netem releases a frame from its sender's socket only if it delays the frame, so 1 ns is the minimum.
    delay = max(1, shaping.delay * 1000)
    return (
        _NETEM_OPTIONS.pack(_netem_limit(shaping), loss, 0, 0)
        + attribute(_TCA_NETEM_LATENCY64, _U64.pack(delay))
        + attribute(_TCA_NETEM_JITTER64, _U64.pack(shaping.jitter * 1000))
    )


def _netem_limit(shaping: Shaping) -> int:
    """Return how many frames netem may hold. Without a rate, no frame waits, and `queue` sets this limit."""
    return shaping.queue if shaping.rate is None else shaping.queue + _MAX_FRAMES_ON_THE_WAY


def _rate(bytes_per_second: int) -> bytes:
    return _RATE.pack(_LINKLAYER_ETHERNET, min(bytes_per_second, _MAX_U32))


def _set_qdisc(index: int, handle: int, parent: int, kind: str, options: bytes) -> bytes:
    return request(
        rtnl.RTM_NEWQDISC, NLM_F_CREATE | NLM_F_REPLACE, _body(index, handle, parent, kind, options)
    )


def _body(index: int, handle: int, parent: int, kind: str, options: bytes) -> bytes:
    header = QDISC.pack(0, index, handle, parent, 0)
    return header + attribute(TCA_KIND, kind.encode() + b"\0") + attribute(TCA_OPTIONS, options)


def changed_device(body: bytes, shaped: Collection[int]) -> int | None:
    """Return the device's ifindex if a tc event may concern its shaping. `shaped` lists those with one."""
    index: int
    _, index, handle, parent, _ = QDISC.unpack_from(body)
    is_egress = parent == rtnl.TC_H_ROOT or parent & _MAJOR != _MAJOR
    return index if is_egress and (index in shaped or handle == _HTB) else None


_Tree = dict[tuple[int, int, bytes], bytes]
"""The options of a device's qdiscs, by their handle, parent and kind."""


def read_shapings(channel: Channel, links: Collection[Link]) -> dict[int, Shaping]:
    """Return the shaping of those devices that have one, by ifindex. Raises ApplyError."""
    trees: dict[int, _Tree] = {link.index: {} for link in links if link.qdisc == "htb"}
    for body in channel.dump(rtnl.RTM_GETQDISC) if trees else ():
        _, index, handle, parent, _ = QDISC.unpack_from(body)
        if index in trees:
            fields = attributes(body, QDISC.size)
            trees[index][handle, parent, fields[TCA_KIND].rstrip(b"\0")] = fields.get(TCA_OPTIONS, b"")
    return {
        index: _decode(tree, ingress_filter.read_programs(channel, index, _HTB))
        if _is_class_unlimited(channel, index)
        else DAMAGED
        for index, tree in trees.items()
        if (_HTB, rtnl.TC_H_ROOT, b"htb") in tree
    }


def _is_class_unlimited(channel: Channel, index: int) -> bool:
    header = HEADER.pack(HEADER.size + QDISC.size, rtnl.RTM_GETTCLASS, NLM_F_REQUEST | NLM_F_DUMP, 0, 0)
    for body in channel.dump_by(header + QDISC.pack(0, index, 0, 0, 0)):
        _, _, handle, _, _ = QDISC.unpack_from(body)
        if handle == _HTB | _FIRST_CLASS:
            options = attributes(attributes(body, QDISC.size).get(TCA_OPTIONS, b""), 0)
            return _number(options, _TCA_HTB_RATE64) == _number(options, _TCA_HTB_CEIL64) == _UNLIMITED
    return False


def _decode(tree: _Tree, programs: list[bytes]) -> Shaping:
    """Decode a device's qdiscs and filters. A program in the device's namespace may have changed them."""
    tbf = tree.get((_TBF, _HTB | _FIRST_CLASS, b"tbf"))
    netem = tree.get((_NETEM, _TBF | _FIRST_CLASS, b"netem"))
    parent_of_queue = _TBF if netem is None else _NETEM
    pfifo = tree.get((_PFIFO, parent_of_queue | _FIRST_CLASS, b"pfifo"))
    gateways = gateways_of_programs(programs) if programs else ()
    if tbf is None or pfifo is None or gateways is None:
        return DAMAGED
    tbf_fields = attributes(tbf, 0)
    rate_spec, _, queue = _TBF_OPTIONS.unpack_from(tbf_fields[_TCA_TBF_PARMS])
    _, short_rate = _RATE.unpack(rate_spec)
    rate = _number(tbf_fields, _TCA_TBF_RATE64) or short_rate
    shaping = Shaping(None if rate == _UNLIMITED else rate * 8, 0, 0, 0, queue, bool(programs), gateways)
    if netem is None:
        return shaping
    if pfifo != _U32.pack(queue):
        return DAMAGED
    limit, loss, gap, duplication = _NETEM_OPTIONS.unpack_from(netem)
    netem_fields = attributes(netem, _NETEM_OPTIONS.size)
    shaping = shaping._replace(
        delay=_number(netem_fields, _TCA_NETEM_LATENCY64) // 1000,
        jitter=_number(netem_fields, _TCA_NETEM_JITTER64) // 1000,
        loss=round(loss * ALL_LOST / _MAX_U32),
    )
    if gap or duplication or limit != _netem_limit(shaping) or _has_other_effects(netem_fields):
        return DAMAGED
    return shaping


def _has_other_effects(netem_fields: Mapping[int, bytes]) -> bool:
    """Check for the attributes that are never set here. netem_dump omits an unused one, or reports zeros."""
    kinds = (_TCA_NETEM_CORRUPT, _TCA_NETEM_LOSS, _TCA_NETEM_RATE, _TCA_NETEM_ECN, _TCA_NETEM_SLOT)
    return any(_number(netem_fields, kind) for kind in kinds)


def _number(fields: Mapping[int, bytes], kind: int) -> int:
    return int.from_bytes(fields.get(kind, b""), sys.byteorder)
