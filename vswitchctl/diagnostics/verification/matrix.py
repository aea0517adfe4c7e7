"""Build the table of the traffic that a topology allows, for `verify` and for the web UI."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final

from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.reasons import Why
from vswitchctl.diagnostics.verification.undecided_pairs import known_verdicts
from vswitchctl.diagnostics.verification.view import decided_by
from vswitchctl.errors import UserError
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import CellView, EndpointsView, TrafficView
from vswitchctl.topology.queries.traffic_classes import Addressing, Traffic

MAX_MEGABYTES: Final = 200
"""The largest size of the cells in JSON. The daemon needs about two and a half times as much to send them."""

BYTES_PER_ENTRY: Final = 1000
"""A cell, or the result for a pair of tenants, takes about 2.5 kB of memory however short its JSON is."""

MAX_PAIRS: Final = 1_000_000
"""The daemon remembers the verdicts of each pair of groups, even if its cell is left out."""

_UNCONNECTED_REASONS: Final = frozenset({Why.TENANT, Why.ADDRESS})
_JSON_PER_VERDICT: Final = len('false,"","",null,')
_REMEDY: Final = "select one tenant, network or node at a time, as 'verify --from' does"


class Matrix:
    """The traffic that is allowed from some sources to some targets. `fill` computes the cells.

    The table omits traffic between different tenants unless a router connects them.
    """

    def __init__(
        self, stored: Stored, expectations: Expectations, sources: Sequence[str], targets: Sequence[str]
    ) -> None:
        self._stored = stored
        self._expectations = expectations
        self._senders = expectations.by_class(sources)
        self._receivers = expectations.by_class(targets)
        numbers = sorted({*self._senders, *self._receivers})
        self._index_of = {number: index for index, number in enumerate(numbers)}
        self._bytes = 0
        shown = {*sources, *targets}
        self.groups = tuple(self._describe_group(number, shown) for number in numbers)
        self.traffic = tuple(_traffic_view(kind, expectations.traffic) for kind in expectations.traffic)
        self.cells: list[CellView] = []

    def reserve_tenant_pairs(self, pairs: int) -> None:
        """Count the results about isolation that the reply has too. Raise UserError if they cannot fit."""
        self._bytes += pairs * BYTES_PER_ENTRY
        if self._bytes > MAX_MEGABYTES * 1_000_000:
            raise UserError(
                f"the results for {pairs:,} pairs of tenants exceed the limit of {MAX_MEGABYTES} MB", _REMEDY
            )

    def fill(self) -> Iterator[None]:
        """Compute the cells, and yield after each. Raise UserError as soon as they exceed a limit."""
        pairs = len(self._senders) * len(self._receivers)
        if pairs > MAX_PAIRS:
            raise UserError(
                f"the matrix would have {pairs:,} pairs of endpoint groups, but the limit is {MAX_PAIRS:,}",
                _REMEDY,
            )
        for source, to in product(sorted(self._senders), sorted(self._receivers)):
            self._add_cell(source, to)
            if self._bytes > MAX_MEGABYTES * 1_000_000:
                raise UserError(
                    f"the matrix of {pairs:,} pairs of endpoint groups and {len(self.traffic):,} kinds of "
                    f"traffic exceeds the limit of {MAX_MEGABYTES} MB",
                    _REMEDY,
                )
            yield

    def _describe_group(self, number: int, shown: set[str]) -> EndpointsView:
        members = self._expectations.classes[number]
        return EndpointsView(
            members=tuple(endpoint.end for endpoint in members if endpoint.end in shown),
            tenant=members[0].tenant,
            network=members[0].network,
            acls=members[0].station.acls,
            is_source=number in self._senders,
            is_target=number in self._receivers,
        )

    def _add_cell(self, source: int, to: int) -> None:
        expectations = self._expectations
        pair = next(expectations.pairs_of(source, to), None)
        if pair is None:
            return
        verdicts = known_verdicts(expectations, *pair)
        counts = Counter(verdicts)
        if all(verdict.why in _UNCONNECTED_REASONS for verdict in counts):
            return
        decisions = {verdict: decided_by(self._stored, expectations, pair, verdict) for verdict in counts}
        self._bytes += BYTES_PER_ENTRY
        for verdict, (reason, line) in decisions.items():
            texts = f"{verdict.why}{reason}{line or ''}"
            self._bytes += counts[verdict] * (len(texts.encode()) + _JSON_PER_VERDICT)
        reasons, lines = zip(*map(decisions.__getitem__, verdicts), strict=True)
        cell = CellView(
            source=self._index_of[source],
            to=self._index_of[to],
            pairs=expectations.count(self._senders[source], self._receivers[to]),
            reaches=tuple(verdict.reaches for verdict in verdicts),
            why=tuple(verdict.why for verdict in verdicts),
            reasons=reasons,
            sources=lines,
        )
        self.cells.append(cell)


def _traffic_view(traffic: Traffic, kinds: Sequence[Traffic]) -> TrafficView:
    # For traffic on an indirect way, such as through NAT, list the same kind of traffic on the direct way.
    direct: list[int] = []
    if traffic.way != Addressing.DIRECT:
        direct = [
            index
            for index, kind in enumerate(kinds)
            if kind.way == Addressing.DIRECT and kind.name == traffic.name
        ]
    return TrafficView.model_validate(
        {
            "name": traffic.name,
            "version": traffic.version,
            "protocol": traffic.protocol,
            "port": traffic.port,
            "way": traffic.way.value,
            "direct": direct,
        }
    )
