"""Describe sets of services and of addresses in words."""

from collections.abc import Collection, Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from vswitchctl.changes.traffic.reach import NON_IP
from vswitchctl.model.ip_numbers import ADDRESS_BITS
from vswitchctl.model.ip_protocols import PROTOCOLS_WITH_PORTS
from vswitchctl.reachability.addresses import VERSIONS, address_text, version_of
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import (
    ALL_ICMP,
    DHCP_REPLIES,
    FILTERED,
    OF_VERSION,
    PINGS,
    WHOLE,
    Packet,
    reassembled,
    services,
)
from vswitchctl.runtime.memo import function_cache
from vswitchctl.topology.queries.traffic_classes import PORT_MAX

MAX_ITEMS: Final = 6
"""A longer list of prefixes or ICMP types is shortened."""

_WITH_PORTS: Final = {name: services(name) for name in PROTOCOLS_WITH_PORTS}
_OTHER_ICMP: Final = (FILTERED & ALL_ICMP) - PINGS
_OTHER_PROTOCOLS: Final = FILTERED - ALL_ICMP - Ranges.union(_WITH_PORTS.values())
_USUAL: Final = (FILTERED & WHOLE) - _OTHER_ICMP - DHCP_REPLIES
_PROTOCOL_SIZE: Final = PORT_MAX + 1


class ServiceWords(NamedTuple):
    """Words for some services, such as 'tcp 80,443', and for the services that are excepted from them."""

    included: str
    excepted: str = ""


_ALL_TRAFFIC: Final = ServiceWords("all traffic")


def describe_services(some: Ranges, versions: Collection[int], way: str = "") -> str:
    """Return words such as 'icmp, tcp 80,443' or 'all traffic except tcp 22'.

    The IP version is named unless the words apply to all of the given `versions`.
    """
    words = {version: list_services(some, version) for version in VERSIONS}
    words = {version: items for version, items in words.items() if items}
    if not words:
        return f"non-IP frames{way}"
    if len(set(words.values())) == 1 and words.keys() >= set(versions):
        return join_services(next(iter(words.values())), way)
    return "; ".join(join_services(items, way, f" (IPv{version})") for version, items in words.items())


def join_services(items: Iterable[ServiceWords], way: str, suffix: str = "") -> str:
    """Join services, and put a `way` such as ' by multicast' where it does not read as an exception."""
    texts = []
    for included, excepted in items:
        if excepted:
            texts.append(f"{included}{way} except {excepted}")
            way = ""
        else:
            texts.append(included)
    return ", ".join(texts) + suffix + way


def is_all_traffic(some: Ranges) -> bool:
    """Check whether the services cover their first IP version completely, and have no exception."""
    items = list_services(some, 4) + list_services(some, 6)
    return items[:1] == (_ALL_TRAFFIC,) and not any(item.excepted for item in items)


@function_cache(maxsize=1024)
def list_services(some: Ranges, version: int) -> tuple[ServiceWords, ...]:
    """Return an item for each protocol of one IP version."""
    own = (some - NON_IP) & OF_VERSION[version]
    whole = own & WHOLE
    items = _list_whole(whole, version)
    for included, excepted in _list_whole(reassembled(own) - whole, version):
        items.append(ServiceWords(f"fragmented {included}", excepted))
    return tuple(items)


def _list_whole(some: Ranges, version: int) -> list[ServiceWords]:
    others = _OTHER_PROTOCOLS & OF_VERSION[version] & WHOLE
    if 2 * (some & others).size < others.size:
        return list(map(ServiceWords, _list_protocols(some, version)))
    missing = _list_protocols((_USUAL & OF_VERSION[version]) - some, version)
    return [_ALL_TRAFFIC._replace(excepted=", ".join(missing))]


@function_cache(maxsize=1024)
def list_ports(some: Ranges) -> tuple[tuple[int, str, int, int], ...]:
    """Return the IP version, the protocol and the ends of each port range, or () if that is not all."""
    ports = []
    for version in VERSIONS:
        whole = _with_dhcp_port((some - NON_IP) & OF_VERSION[version] & WHOLE, version)
        own = [(version, "icmp", 0, PORT_MAX)] if whole & PINGS else []
        for name, protocol in _WITH_PORTS.items():
            for start, stop in (whole & protocol).pairs():
                own.append((version, name, Packet.of(start).port, Packet.of(stop - 1).port))
        protocols = {name for _, name, _, _ in own}
        if whole & _OTHER_PROTOCOLS or len(protocols) != len(list_services(some, version)):
            return ()
        ports += own
    return tuple(ports)


def _with_dhcp_port(some: Ranges, version: int) -> Ranges:
    """Port security decides about the port of DHCP clients, which would leave a gap in most ranges."""
    for port, stop in (DHCP_REPLIES & OF_VERSION[version] & WHOLE).pairs():
        if port - 1 in some and stop in some:
            some |= Ranges.one(port)
    return some


def _list_protocols(some: Ranges, version: int) -> list[str]:
    items = ["icmp"] if some & PINGS else []
    some = _with_dhcp_port(some, version)
    for name, protocol in _WITH_PORTS.items():
        own = some & protocol
        if own:
            is_all = own.size == _PROTOCOL_SIZE
            items.append(name if is_all else f"{name} {_join_ports(own)}")
    for start, stop in (some & _OTHER_PROTOCOLS).pairs():
        items.append(f"ip {_span(Packet.of(start).protocol, Packet.of(stop - 1).protocol)}")
    types = NOTHING if some & PINGS else some & _OTHER_ICMP
    if 0 < types.size <= MAX_ITEMS:
        items.append(f"icmp type {_join_ports(types)}")
    elif types and not items:
        items.append("icmp other than ping")
    return items


def _join_ports(some: Ranges) -> str:
    return ",".join(_span(Packet.of(start).port, Packet.of(stop - 1).port) for start, stop in some.pairs())


def _span(first: object, last: object) -> str:
    return str(first) if first == last else f"{first}-{last}"


@function_cache(maxsize=256)
def describe_addresses(some: Ranges, usable: Ranges) -> str:
    """Return the prefixes of some addresses, or '' if they are all `usable` ones of their IP versions.

    A prefix may also contain addresses that are not usable.
    """
    usable &= Ranges.union(version for version in VERSIONS.values() if version & some)
    missing = usable - some
    if not missing:
        return ""
    included = _list_first_prefixes(some, missing)
    excluded = _list_first_prefixes(missing, some)
    if (len(excluded), missing.size) < (len(included), some.size):
        return f"any address except {_join_prefixes(excluded)}"
    return _join_prefixes(included)


def _join_prefixes(prefixes: list[str]) -> str:
    return ", ".join(prefixes[:MAX_ITEMS]) + (" and more" if len(prefixes) > MAX_ITEMS else "")


def _list_first_prefixes(some: Ranges, avoided: Ranges) -> list[str]:
    prefixes: list[str] = []
    for version in VERSIONS.values():
        prefixes += islice(_cover(some & version, avoided), MAX_ITEMS + 1)
    return prefixes


def _cover(some: Ranges, avoided: Ranges) -> Iterator[str]:
    """Yield the fewest prefixes that contain some addresses of one IP version, but no avoided one."""
    if not some:
        return
    host_bits = (some.edges[0] ^ (some.edges[-1] - 1)).bit_length()
    start = some.edges[0] >> host_bits << host_bits
    stop = start + (1 << host_bits)
    avoided &= Ranges((start, stop))
    if avoided == NOTHING:
        length = ADDRESS_BITS[version_of(start)] - host_bits
        yield f"{address_text(start)}/{length}" if host_bits else address_text(start)
        return
    middle = (start + stop) // 2
    yield from _cover(some & Ranges((start, middle)), avoided)
    yield from _cover(some & Ranges((middle, stop)), avoided)
