"""Count and evict the kernel's conntrack entries by zone (linux/netfilter/nfnetlink_conntrack.h).

A full table has hundreds of thousands of entries, so this module decodes only the attributes that it needs.
The functions raise ApplyError if the kernel does not reply, and OSError if it has no conntrack.
"""

import heapq
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import closing

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST
from pyroute2.netlink.nfnetlink import NFNL_SUBSYS_CTNETLINK
from pyroute2.netlink.nfnetlink import nfctsocket as ct

from vswitchctl.drivers.conntrack.kernel import CTA
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.message import ATTRIBUTE, HEADER, NLA_F_NESTED, NLA_TYPE_MASK, attribute
from vswitchctl.drivers.netlink.parse import attributes

_FAMILY_HEADER_SIZE = 4
"""Each message begins with a struct nfgenmsg. Its first byte is the address family, or 0 for all."""

_ZONE = CTA["CTA_ZONE"]
_TUPLE = CTA["CTA_TUPLE_ORIG"]
_TIMEOUT = CTA["CTA_TIMEOUT"]


def count_by_zone() -> Counter[int]:
    """Return the number of conntrack entries in each zone."""
    with closing(Channel(groups=0, protocol=NETLINK_NETFILTER)) as channel:
        return Counter(map(_zone_of, _entries(channel)))


def evict(zones: Collection[int], count: int) -> int:
    """Delete the `count` entries of the zones that would expire first, and return how many were deleted.

    This order takes closed and unanswered connections first, and then those that have been idle longest.
    """
    with closing(Channel(groups=0, protocol=NETLINK_NETFILTER)) as channel:
        candidates = (_deletion(entry) for entry in _entries(channel) if _zone_of(entry) in zones)
        requests = [request for _seconds_left, request in heapq.nsmallest(count, candidates)]
        errors = channel.run(requests)
        return errors.count(None)  # A successful request has None as its error.


def _entries(channel: Channel) -> Iterator[bytes]:
    request = _request(ct.IPCTNL_MSG_CT_GET, NLM_F_DUMP, bytes(_FAMILY_HEADER_SIZE))
    return channel.stream(request, "tracked connections")


def _zone_of(entry: bytes) -> int:
    """Return the zone of an entry, or 0 if it names none. The zone comes early, after the two tuples."""
    offset = _FAMILY_HEADER_SIZE
    while offset < len(entry):
        length, kind = ATTRIBUTE.unpack_from(entry, offset)
        if kind & NLA_TYPE_MASK == _ZONE:
            return int.from_bytes(entry[offset + ATTRIBUTE.size : offset + length])
        offset += (length + 3) & ~3  # Skip the padding to a multiple of 4 bytes.
    return 0


def _deletion(entry: bytes) -> tuple[int, bytes]:
    """Return the seconds until an entry expires, and the request that deletes it."""
    values = attributes(entry, _FAMILY_HEADER_SIZE)
    key = attribute(_TUPLE | NLA_F_NESTED, values[_TUPLE]) + attribute(_ZONE, values[_ZONE])
    request = _request(ct.IPCTNL_MSG_CT_DELETE, NLM_F_ACK, entry[:_FAMILY_HEADER_SIZE] + key)
    return int.from_bytes(values.get(_TIMEOUT, b"")), request


def _request(command: int, flags: int, body: bytes) -> bytes:
    kind = (NFNL_SUBSYS_CTNETLINK << 8) | command
    return HEADER.pack(HEADER.size + len(body), kind, NLM_F_REQUEST | flags, 0, 0) + body
