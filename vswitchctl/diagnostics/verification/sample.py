"""Choose the packets that a verification traces: all packets, or a sample if there are too many."""

import math
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, islice, product
from typing import NamedTuple

from vswitchctl.diagnostics.verification.endpoint import Endpoint
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import PairVerdict, Why
from vswitchctl.runtime.grouping import without_duplicates

UNTRACED_REASONS = frozenset({Why.ADDRESS, Why.ROUTE, Why.NEXT_HOP})
"""The reasons to skip a test packet: its sender has no suitable address, route or next hop."""

GOLDEN_SECTION = 0.618034
"""Steps of this part of a circle leave the most even gaps, however many of them are taken."""

Group = list[Endpoint]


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

    To stay within the limit, the function first skips pairs that are similar to others. If necessary, it then
    keeps only some of their packets. A sample includes a packet for each endpoint and link, as far as it can.
    """
    total = _count_packets(expectations, sources, targets)
    if total <= limit:
        pairs = ((a, b) for a in sources for b in targets)
        return Sample(tuple(_packets_for_pairs(expectations, pairs)), total)
    source_groups = group_by_policy_and_bridge(expectations, sources)
    target_groups = group_by_policy_and_bridge(expectations, targets)
    packets = list(islice(_spread_packets(expectations, source_groups, target_groups), limit + 1))
    covering = _Cover(expectations, sources, targets).packets()
    description = (
        "endpoints are grouped by policy and bridge, and one endpoint pair is tested from each group to "
        "each group"
    )
    if len(packets) <= limit:
        return Sample(_first_distinct(chain(packets, covering), limit), total, description)
    # The covering packets are allowed ones, so half of the limit is kept for the other kinds.
    chosen = _first_distinct(chain(islice(covering, limit // 2), packets), limit)
    thinned = f"there are too many packets to test ({total} packets), so only a sample of them is chosen"
    return Sample(chosen, total, f"{description}; {thinned}", is_thinned=True)


def _first_distinct(packets: Iterable[SampledPacket], limit: int) -> tuple[SampledPacket, ...]:
    return without_duplicates(packets)[:limit]


def _traceable_traffic(verdicts: Sequence[PairVerdict]) -> list[int]:
    return [number for number, verdict in enumerate(verdicts) if verdict.why not in UNTRACED_REASONS]


def _count_packets(expectations: Expectations, sources: Sequence[str], targets: Sequence[str]) -> int:
    """Count the packets that would be traced without sampling, from the sizes of the endpoint groups."""
    total = 0
    by_class = (expectations.by_class(ends).items() for ends in (sources, targets))
    for (a, senders), (b, receivers) in product(*by_class):
        kinds = _traceable_traffic(expectations.of_classes(a, b) or ())
        total += len(kinds) * expectations.count(senders, receivers)
    return total


def _packets_for_pairs(
    expectations: Expectations, pairs: Iterator[tuple[str, str]]
) -> Iterator[SampledPacket]:
    for source, to in pairs:
        if expectations.endpoints[source].node != expectations.endpoints[to].node:
            for number in _traceable_traffic(expectations.verdicts(source, to)):
                yield SampledPacket(source, to, number)


def group_by_policy_and_bridge(expectations: Expectations, ends: Sequence[str]) -> list[Group]:
    """Group the endpoints that have the same policy and the same switch."""
    groups: dict[tuple[int, str], list[Endpoint]] = {}
    for end in ends:
        endpoint = expectations.endpoints[end]
        groups.setdefault((expectations.class_of[end], endpoint.switch), []).append(endpoint)
    return list(groups.values())


def _find_pair(group: Group, target_group: Group) -> tuple[str, str] | None:
    """Return two endpoints on different nodes. Looking at a few members of each group is enough."""
    for source, target in product(group[:2], target_group[:3]):
        if source.node != target.node:
            return source.end, target.end
    return None


def _spread_packets(
    expectations: Expectations, source_groups: Sequence[Group], target_groups: Sequence[Group]
) -> Iterator[SampledPacket]:
    """Yield each kind of packet for each pair of groups, in an order of which any beginning is a fair sample.

    A step that has no common factor with the number of combinations visits each of them once.
    """
    kinds = len(expectations.traffic)
    count = len(source_groups) * len(target_groups) * kinds
    step = round(count * GOLDEN_SECTION)
    while math.gcd(step, count) != 1:
        step += 1
    for number in range(count):
        groups, kind = divmod(number * step % count, kinds)
        source, target = divmod(groups, len(target_groups))
        pair = _find_pair(source_groups[source], target_groups[target])
        if pair is not None and expectations.verdicts(*pair)[kind].why not in UNTRACED_REASONS:
            yield SampledPacket(*pair, kind)


class _Cover:
    """Finds allowed packets that pass every endpoint, and every link between two bridges with endpoints.

    An allowed packet has a reply, so it tests both of its endpoints and its links in both directions.
    """

    def __init__(self, expectations: Expectations, sources: Sequence[str], targets: Sequence[str]) -> None:
        self._expectations = expectations
        self._sources = sources
        self._targets = targets
        self._kinds: dict[tuple[int, int], int | None] = {}

    def packets(self) -> Iterator[SampledPacket]:
        covered: set[str] = set()
        yield from self._of_endpoints(covered, as_source=True)
        yield from self._of_endpoints(covered, as_source=False)
        yield from self._of_links()

    def _of_endpoints(self, covered: set[str], *, as_source: bool) -> Iterator[SampledPacket]:
        ends, others = (self._sources, self._targets) if as_source else (self._targets, self._sources)
        queues = defaultdict[int, deque[str]](deque)
        for other in reversed(others):
            queues[self._expectations.class_of[other]].append(other)
        for end in ends:
            if end in covered:
                continue
            for queue in queues.values():
                pairs = [(end, other) if as_source else (other, end) for other in islice(queue, 2)]
                packet = self._find_allowed(pairs)
                if packet is not None:
                    queue.rotate(-1)  # The next endpoint gets another partner.
                    covered.update((packet.source, packet.to))
                    yield packet
                    break

    def _of_links(self) -> Iterator[SampledPacket]:
        sources = self._one_of_each_policy(self._sources)
        targets = self._one_of_each_policy(self._targets)
        for link in self._expectations.topology.links:
            near, far = link.ends
            pairs = chain(product(sources[near], targets[far]), product(sources[far], targets[near]))
            packet = self._find_allowed(pairs)
            if packet is not None:
                yield packet

    def _one_of_each_policy(self, ends: Sequence[str]) -> defaultdict[str, list[str]]:
        by_switch = defaultdict[str, list[str]](list)
        for first, *_ in group_by_policy_and_bridge(self._expectations, ends):
            by_switch[first.switch].append(first.end)
        return by_switch

    def _find_allowed(self, pairs: Iterable[tuple[str, str]]) -> SampledPacket | None:
        expectations = self._expectations
        for source, to in pairs:
            if expectations.endpoints[source].node == expectations.endpoints[to].node:
                continue
            classes = expectations.class_of[source], expectations.class_of[to]
            if classes not in self._kinds:
                self._kinds[classes] = self._find_allowed_kind(expectations.verdicts(source, to))
            kind = self._kinds[classes]
            if kind is not None:
                return SampledPacket(source, to, kind)
        return None

    def _find_allowed_kind(self, verdicts: Sequence[PairVerdict]) -> int | None:
        """Return the first allowed kind of traffic. IP is preferred, because other frames have no reply."""
        allowed = [number for number, verdict in enumerate(verdicts) if verdict.reaches]
        traffic = self._expectations.traffic
        return min(allowed, key=lambda number: not traffic[number].version, default=None)
