"""Limit the parts of a topology whose flow count is the product of two list lengths.

The counts are calculated without building the flows, so the flows of a refused topology are never built. A
feature declares its limits in its `flow_budget.py`. That file is separate from `compile.py`, so that
`vswitchctl validate` does not import the whole compiler.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Literal, NamedTuple

from vswitchctl.feature import Hooks, load_hooks
from vswitchctl.model.topology import Bridge, Topology
from vswitchctl.topology.document import Finding
from vswitchctl.topology.loading.marked_data import Path, Place, path_text, place_in, place_of_source

MAX_NETWORK_COPIES = 50_000
"""This limit applies to (number of networks) * (number of bridges on a host - 1)."""


LimitKind = Literal["layout", "policy"]

LAYOUT_LIMITS: tuple[LimitKind, ...] = ("layout",)
"""This constant selects the limits that can be measured before the topology is validated."""

POLICY_LIMITS: tuple[LimitKind, ...] = ("policy",)
"""This constant selects the limits that can be measured only in a valid topology."""


class Usage(NamedTuple):
    """How much of a limit a topology uses, and the path of the entry that contributes the most."""

    amount: int = 0
    largest: Path = ()


class FlowLimit(NamedTuple):
    """A limit with its error message, which has the placeholders `{amount}` and `{limit}`."""

    maximum: int
    measure: Callable[[Topology], Usage]
    message: str
    remedy: str
    order: int = 100
    """The errors of several limits are reported in ascending order of this number."""
    kind: LimitKind = "layout"


class EntityBudget(NamedTuple):
    """A limit on the flows of each entity in a section of the topology, such as each ACL."""

    maximum: int
    measure: Callable[[Topology], Mapping[str, int]]
    check: Callable[[Topology, Iterable[str] | None, Callable[[Path], Place]], Iterable[Finding]]


@dataclass(frozen=True)
class BudgetHooks(Hooks):
    """The flow limits of a feature. The keys of `entities` are sections of the topology file."""

    module = "flow_budget"

    limits: tuple[FlowLimit, ...] = ()
    entities: Mapping[str, EntityBudget] = field(default_factory=dict)


def _budget_of(section: str) -> EntityBudget:
    (budget,) = (
        hooks.entities[section] for hooks in load_hooks(BudgetHooks).values() if section in hooks.entities
    )
    return budget


def max_entity_flows(section: str) -> int:
    """Return the number of flows that one entity of a section may need on a bridge."""
    return _budget_of(section).maximum


def entity_flows(topology: Topology, section: str) -> Mapping[str, int]:
    """Return the number of flows of each entity in a section of a valid topology."""
    return _budget_of(section).measure(topology)


def entity_errors(
    topology: Topology, section: str, names: Iterable[str] | None, place: Callable[[Path], Place]
) -> Iterable[Finding]:
    """Return an error for each named entity that needs too many flows. None selects the whole section."""
    return _budget_of(section).check(topology, names, place)


def _measure_network_copies(topology: Topology) -> Usage:
    """Count the copies of network configurations on the host with the most bridges.

    Each bridge after the host's first bridge counts as one copy of every network.
    """
    if len(topology.networks) * len(topology.nodes) <= MAX_NETWORK_COPIES:
        return Usage()
    bridges = Counter(node.host for node in topology.nodes.values() if type(node) is Bridge)
    return Usage(len(topology.networks) * (max(bridges.values(), default=1) - 1), ("networks",))


_NETWORK_COPIES = FlowLimit(
    MAX_NETWORK_COPIES,
    _measure_network_copies,
    (
        "each network needs a copy of its configuration on every bridge that carries the network. "
        "This topology needs {amount} copies on one host, but the limit is {limit}"
    ),
    "use fewer bridges (one bridge can carry all networks), or split the topology",
    order=30,
)


def limit_errors(
    topology: Topology,
    sources: Mapping[str, str],
    stored_versions: Callable[[], Iterable[Topology]] = tuple,
    kinds: Collection[LimitKind] = (*LAYOUT_LIMITS, *POLICY_LIMITS),
) -> Iterator[Finding]:
    """Yield an error for each limit that the topology exceeds.

    The topology may exceed a limit if one of its stored versions uses at least as much. A topology that was
    stored before the limit existed can therefore still be edited and rolled back.
    """
    limits = [limit for hooks in load_hooks(BudgetHooks).values() for limit in hooks.limits]
    for limit in sorted([_NETWORK_COPIES, *limits], key=attrgetter("order")):
        if limit.kind not in kinds:
            continue
        amount, path = limit.measure(topology)
        if amount <= limit.maximum or any(
            amount <= limit.measure(version).amount for version in stored_versions()
        ):
            continue
        place = place_in(sources, topology, path)
        match path:
            case ("routers", name, "forwards", int(index)):
                place = place_of_source(sources.get(f"routers/{name}/forwards/{index + 1}", str(place)))
        message = limit.message.format(amount=f"{amount:,}", limit=f"{limit.maximum:,}")
        yield Finding("error", place.file, place.line, path_text(path), message, limit.remedy)
