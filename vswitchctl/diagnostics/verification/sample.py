"""Choose the packets that a verification traces: all packets, or a sample if there are too many."""

from __future__ import annotations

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
    implied: Expectations, sources: Sequence[str], targets: Sequence[str], limit: int
) -> Sample:
    """Choose a deterministic sample of at most `limit` test packets to trace.

    To stay within the limit, the function first skips endpoints that are similar to others. If necessary, it
    then keeps only every n-th packet.
    """
    total = _count_packets(implied, sources, targets)
    if total <= limit:
        pairs = ((a, b) for a in sources for b in targets)
        return Sample(tuple(_packets_for_pairs(implied, pairs)), total)
    packets = list(_packets_for_pairs(implied, _representatives(implied, sources, targets)))
    description = (
        "endpoints are grouped by policy and bridge, and one endpoint pair is tested from each group to "
        "each group"
    )
    if len(packets) > limit:
        step = -(-len(packets) // limit)
        thinned = (
            f"there are too many packets to test ({len(packets)} packets), so only 1 of every {step} packets "
            "is tested"
        )
        return Sample(tuple(packets[::step]), total, f"{description}; {thinned}", is_thinned=True)
    return Sample(tuple(packets), total, description)


def _traceable_traffic(verdicts: Sequence[Verdict]) -> list[int]:
    return [number for number, verdict in enumerate(verdicts) if verdict.why not in UNTRACED_REASONS]


def _count_packets(implied: Expectations, sources: Sequence[str], targets: Sequence[str]) -> int:
    """Count the packets that would be traced without sampling.

    The function multiplies the sizes of endpoint groups instead of visiting each endpoint pair.
    """
    groups: list[dict[tuple[int, str], int]] = [{}, {}]
    for node_counts, ends in zip(groups, (sources, targets), strict=True):
        for end in ends:
            key = implied.class_of[end], implied.endpoints[end].node
            node_counts[key] = node_counts.get(key, 0) + 1
    by_class: list[dict[int, int]] = [{}, {}]
    for class_counts, node_counts in zip(by_class, groups, strict=True):
        for (number, _), count in node_counts.items():
            class_counts[number] = class_counts.get(number, 0) + count
    same_node_pairs: dict[tuple[int, int], int] = {}
    nodes: dict[str, list[tuple[int, int]]] = {}
    for (number, node), count in groups[1].items():
        nodes.setdefault(node, []).append((number, count))
    for (number, node), count in groups[0].items():
        for target_class, target_count in nodes.get(node, ()):
            same_node_pairs[number, target_class] = (
                same_node_pairs.get((number, target_class), 0) + count * target_count
            )
    return sum(
        (count * target_count - same_node_pairs.get((a, b), 0))
        * len(_traceable_traffic(implied.of_classes(a, b) or ()))
        for a, count in by_class[0].items()
        for b, target_count in by_class[1].items()
    )


def _packets_for_pairs(implied: Expectations, pairs: Iterator[tuple[str, str]]) -> Iterator[SampledPacket]:
    for source, to in pairs:
        if implied.endpoints[source].node != implied.endpoints[to].node:
            for number in _traceable_traffic(implied.verdicts(source, to)):
                yield SampledPacket(source, to, number)


def group_by_policy_and_bridge(implied: Expectations, ends: Sequence[str]) -> list[list[Endpoint]]:
    """Group the endpoints that have the same policy and the same switch."""
    groups: dict[tuple[int, str], list[Endpoint]] = {}
    for end in ends:
        endpoint = implied.endpoints[end]
        groups.setdefault((implied.class_of[end], endpoint.switch), []).append(endpoint)
    return list(groups.values())


def _representatives(
    implied: Expectations, sources: Sequence[str], targets: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Yield one (source, target) endpoint pair to trace for each pair of endpoint groups.

    The endpoints in a group have the same routing, ACLs and switch.
    """
    targets_by_bridge = group_by_policy_and_bridge(implied, targets)
    for group in group_by_policy_and_bridge(implied, sources):
        for target_group in targets_by_bridge:
            pair = next(
                ((a.end, b.end) for a in group[:2] for b in target_group[:3] if a.node != b.node), None
            )
            if pair is not None:
                yield pair
