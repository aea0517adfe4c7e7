"""Choose the packets that a verification traces: all packets, or a sample if there are too many."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from vswitchctl.diagnostics.verification.endpoint import Endpoint
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import Verdict, Why

UNTRACED_REASONS = frozenset({Why.ADDRESS, Why.ROUTE, Why.NEXT_HOP})
"""The reasons to skip a test packet: its sender has no suitable address, route or next hop."""


class SampledPacket(NamedTuple):
    """A test packet between two endpoints.

    `traffic` gives the kind of packet, such as ICMP, as an index into `Expectations.traffic`.
    """

    source: str
    to: str
    traffic: int


@dataclass(frozen=True, slots=True)
class Sample:
    """The test packets that the `verify` command will trace.

    - `of` is the number of packets that a complete test would need.
    - `words` tells the user how the sample was chosen. It is empty for a complete test.
    - `is_thinned` is true if some pairs of endpoint groups lack a packet of some kind.
    """

    questions: tuple[SampledPacket, ...]
    of: int
    words: str = ""
    is_thinned: bool = False


def choose_sample(
    expectations: Expectations, sources: Sequence[str], targets: Sequence[str], limit: int
) -> Sample:
    """Choose a deterministic sample of at most `limit` test packets to trace.

    To stay within the limit, the function first skips endpoints that are similar to others. If necessary, it
    then keeps only every n-th packet.
    """
    total = _count_packets(expectations, sources, targets)
    if total <= limit:
        pairs = ((a, b) for a in sources for b in targets)
        return Sample(tuple(_packets_for_pairs(expectations, pairs)), total)
    packets = list(_packets_for_pairs(expectations, _representatives(expectations, sources, targets)))
    description = (
        "endpoints are grouped by policy and bridge, and one endpoint pair is tested from each group to "
        "each group"
    )
    if len(packets) > limit:
        step = math.ceil(len(packets) / limit)
        thinned = (
            f"there are too many packets to test ({len(packets)} packets), so only 1 of every {step} packets "
            "is tested"
        )
        return Sample(tuple(packets[::step]), total, f"{description}; {thinned}", is_thinned=True)
    return Sample(tuple(packets), total, description)


def _traceable_traffic(verdicts: Sequence[Verdict]) -> list[int]:
    return [number for number, verdict in enumerate(verdicts) if verdict.why not in UNTRACED_REASONS]


def _count_packets(expectations: Expectations, sources: Sequence[str], targets: Sequence[str]) -> int:
    """Count the packets that would be traced without sampling.

    The function multiplies the sizes of endpoint groups instead of visiting each endpoint pair.
    """
    class_of = expectations.class_of
    source_counts = Counter(class_of[end] for end in sources)
    target_counts = Counter(class_of[end] for end in targets)
    same_node_pairs = _count_same_node_pairs(expectations, sources, targets)
    total = 0
    for source_class, source_count in source_counts.items():
        for target_class, target_count in target_counts.items():
            pair_count = source_count * target_count - same_node_pairs[source_class, target_class]
            verdicts = expectations.of_classes(source_class, target_class) or ()
            total += pair_count * len(_traceable_traffic(verdicts))
    return total


def _count_same_node_pairs(
    expectations: Expectations, sources: Sequence[str], targets: Sequence[str]
) -> Counter[tuple[int, int]]:
    """Count the endpoint pairs within one node, which are not tested, by source class and target class."""
    target_counts_by_node = defaultdict[str, Counter[int]](Counter)
    for end in targets:
        target_counts_by_node[expectations.endpoints[end].node][expectations.class_of[end]] += 1
    pair_counts = Counter[tuple[int, int]]()
    for end in sources:
        for target_class, count in target_counts_by_node[expectations.endpoints[end].node].items():
            pair_counts[expectations.class_of[end], target_class] += count
    return pair_counts


def _packets_for_pairs(
    expectations: Expectations, pairs: Iterator[tuple[str, str]]
) -> Iterator[SampledPacket]:
    for source, to in pairs:
        if expectations.endpoints[source].node != expectations.endpoints[to].node:
            for number in _traceable_traffic(expectations.verdicts(source, to)):
                yield SampledPacket(source, to, number)


def group_by_policy_and_bridge(expectations: Expectations, ends: Sequence[str]) -> list[list[Endpoint]]:
    """Group the endpoints that have the same policy and the same switch."""
    groups: dict[tuple[int, str], list[Endpoint]] = {}
    for end in ends:
        endpoint = expectations.endpoints[end]
        groups.setdefault((expectations.class_of[end], endpoint.switch), []).append(endpoint)
    return list(groups.values())


def _representatives(
    expectations: Expectations, sources: Sequence[str], targets: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Yield one (source, target) endpoint pair to trace for each pair of endpoint groups.

    The endpoints in a group have the same routing, ACLs and switch.
    """
    targets_by_bridge = group_by_policy_and_bridge(expectations, targets)
    for group in group_by_policy_and_bridge(expectations, sources):
        for target_group in targets_by_bridge:
            # Look at only a few members of each group, to find two that are on different nodes.
            pair = next(
                ((a.end, b.end) for a in group[:2] for b in target_group[:3] if a.node != b.node), None
            )
            if pair is not None:
                yield pair
