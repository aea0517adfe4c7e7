"""Condense many lines of a plan's traffic into one line for each destination."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Final

from vswitchctl.runtime.grouping import group_by
lazy from vswitchctl.model.views.plan import TrafficChange

MAX_ITEMS: Final = 5
MAX_NARROW: Final = 2
_ALL_PORTS: Final = (0, 65535)


def group_by_destination(changes: Iterable[TrafficChange]) -> list[list[TrafficChange]]:
    """Group the changes. Losses that concern only some addresses have groups of their own, at the end."""
    groups = group_by(changes, lambda change: (name_destination(change), bool(_limits(change))))
    return sorted(groups.values(), key=lambda group: _is_minor(group[0]))


def _is_minor(change: TrafficChange) -> bool:
    """Check whether a loss concerns only some addresses. Between two LANs, these are a whole subnet."""
    return bool(_limits(change)) and set(change.networks) != {"outside"}


def _limits(change: TrafficChange) -> list[str]:
    """Return the addresses to which each side of a loss is limited."""
    sides = change.source_addresses, change.to_addresses
    if change.gained or change.any_address:
        return []
    if change.involved and _is_to_lan(change):  # The few endpoints say more than the LAN's subnet.
        sides = change.source_addresses, ""
    return [addresses for addresses in sides if addresses]


def _is_to_lan(change: TrafficChange) -> bool:
    _, network = change.networks
    return network == "outside" and change.to != "outside"


def summary_text(changes: Sequence[TrafficChange]) -> str:
    """Return an upper bound of the changes, such as 'up to tcp 22,80: network web → network db'.

    If only some sources have all traffic, the others are named apart, because they may be other tenants.
    """
    unrestricted = {_name_source(change) for change in changes if change.all_traffic}
    parts = (
        [change for change in changes if _name_source(change) in unrestricted],
        [change for change in changes if _name_source(change) not in unrestricted],
    )
    return "; and ".join(_upper_bound(part) for part in parts if part)


def _upper_bound(changes: Sequence[TrafficChange]) -> str:
    """Everything that opens to the outside is listed, however long the text gets."""
    is_opening = changes[0].gained and changes[0].networks[0] == "outside"
    kinds = list(map(_name_traffic, changes)) if is_opening else _merge_kinds(changes)
    if any(change.all_traffic for change in changes):
        kinds = ["all traffic"]
    sources = _join(_name_sources(changes), ", ")
    traffic = "; ".join(dict.fromkeys(kinds)) if is_opening else _join(kinds, "; ")
    return f"up to {traffic}: {sources} → {name_destination(changes[0])}{_name_limit(changes)}"


def _name_sources(changes: Sequence[TrafficChange]) -> Iterator[str]:
    for source, own_changes in group_by(changes, _name_source).items():
        is_certain = any(change.certain for change in own_changes)
        yield source if is_certain else f"possibly {source}"


def _name_source(change: TrafficChange) -> str:
    network, _ = change.networks
    return change.source if network == "outside" else f"network {network}"


def describe_narrow_loss(changes: Sequence[TrafficChange]) -> str:
    """Return one text for losses that all concern the same few addresses or endpoints, or else ''."""
    limits = _shared_limits(changes)
    if not 0 < len(limits) <= MAX_NARROW:
        return ""
    is_any = any(change.all_traffic for change in changes)
    traffic = "traffic" if is_any else _join(_merge_kinds(changes), "; ")
    return f"only {traffic} from or to {'; '.join(limits)}"


def _name_limit(changes: Sequence[TrafficChange]) -> str:
    limits = _shared_limits(changes)
    return f", but only from or to {_join(limits, '; ')}" if limits else ""


def _shared_limits(changes: Sequence[TrafficChange]) -> list[str]:
    """Return the addresses and endpoints to which losses are limited, if each of them has such a limit."""
    counts = Counter(chain.from_iterable(map(_limits, changes)))
    shared = []
    for change in changes:
        if _limits(change):
            # One side of each loss is enough, so choose the side that most losses share.
            shared.append(max(_limits(change), key=lambda addresses: counts[addresses]))
        elif change.involved and not change.gained:
            shared += change.involved
        else:
            return []
    return list(dict.fromkeys(shared))


def _merge_kinds(changes: Sequence[TrafficChange]) -> list[str]:
    """Name the traffic of the changes, with one item for all plain ports of both IP versions."""
    plain = [change for change in changes if change.ports and not change.inside_port]
    if len({change.traffic for change in plain}) < 2:
        return list(map(_name_traffic, changes))
    ports = sorted((*change.ports for change in plain), key=lambda port: port[1:])
    items = []
    for protocol, own in group_by(ports, lambda port: port[1]).items():
        ranges = _merge_ranges((first, last) for _, _, first, last in own)
        texts = (str(first) if first == last else f"{first}-{last}" for first, last in ranges)
        items.append(protocol if ranges == [_ALL_PORTS] else f"{protocol} {_join(texts, ',')}")
    suffix = " (IPv6)" if all(version == 6 for version, _, _, _ in ports) else ""
    others = (change for change in changes if not change.ports or change.inside_port)
    return [", ".join(items) + suffix, *map(_name_traffic, others)]


def _merge_ranges(ascending: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    merged: list[tuple[int, int]] = []
    for first, last in ascending:
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(merged[-1][1], last)
        else:
            merged.append((first, last))
    return merged


def _name_traffic(change: TrafficChange) -> str:
    return f"{change.traffic} (inside port {change.inside_port})" if change.inside_port else change.traffic


def name_destination(change: TrafficChange) -> str:
    _, network = change.networks
    if network in ("outside", change.to):  # A DNS name stands in place of a network too.
        return change.to
    return f"network {network}"


def _join(items: Iterable[str], separator: str) -> str:
    distinct = list(dict.fromkeys(items))
    rest = len(distinct) - MAX_ITEMS
    return separator.join(distinct[:MAX_ITEMS]) + (f" and {rest} more" if rest > 0 else "")
