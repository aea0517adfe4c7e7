"""Judge the list of traffic that the daemon's plan shows to the user."""

from collections.abc import Iterable
from itertools import product

from tests.support.differential.changes import Change
from tests.support.differential.draft import Document
from tests.support.differential.layout import INTERNET, Place, find_network, is_primary
from tests.support.differential.plan_sets import is_beyond_plan
from tests.support.differential.tally import Tally


def _list_networks(place: Place, *documents: Document) -> set[str]:
    """Return the networks under which a plan may list an endpoint, which the change may move."""
    if place.is_outside:
        return {"outside"}
    return {find_network(one, place.namespace) for one in documents if place.namespace in one["nodes"]}


def judge_plan_lines(
    declared: Document, old: Document, new: Document, changes: Iterable[Change], tally: Tally
) -> None:
    """Require a line for each change of the traffic with the internet, and some line for any other change."""
    shown = {(line["gained"], *line["networks"]) for line in declared["traffic"]}
    for change in changes:
        document = new if change.gained else old
        ends = (change.packet.source, change.receiver)
        is_shown = bool(shown)
        is_between_primary = all(is_primary(document, end) for end in ends)
        if is_between_primary and any(end.namespace == INTERNET for end in ends):
            pairs = product(*(_list_networks(end, old, new) for end in ends))
            is_shown = any((change.gained, *pair) in shown for pair in pairs)
        if not is_shown and is_beyond_plan(declared, document, change):
            tally.leave_undecided("plan lines")
        else:
            tally.judge("plan lines", is_shown, f"no line for {change}")
