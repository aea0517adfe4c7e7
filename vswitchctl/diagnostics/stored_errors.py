"""Find what this release refuses or reports in a stored topology, without asking a daemon or a host.

An earlier release may have stored the topology, and its daemon may still run. The rows are decoded as this
release's daemon decodes them, so the topology has its standalone nodes and the keys of an upgrade, and only
the existing checks judge it. The limits on size are left out, because a stored topology may keep its size.
"""

from collections.abc import Iterator

from vswitchctl.diagnostics.health.upgrade_keys import list_exposures
from vswitchctl.model.state.intent import Stored
from vswitchctl.reachability.check import assertion_issue, decide_stored_assertions
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.document import Finding, sort_findings
from vswitchctl.topology.loading.marked_data import place_in
from vswitchctl.topology.validate import finding_at, issues


def find_stored_errors(stored: Stored) -> tuple[Finding, ...]:
    """Return the errors, each with the line of the file from which it was applied."""
    return sort_findings(
        finding_at(issue, place_in(stored.sources, stored.declared, issue.path))
        for issue in _list_errors(stored)
    )


def _list_errors(stored: Stored) -> Iterator[Issue]:
    yield from (issue for issue in issues(stored.declared) if issue.severity == "error")
    for placed, outcome in decide_stored_assertions(stored.declared, stored.adopted).items():
        if outcome.status != "holds":
            yield assertion_issue(placed, outcome, stored.sources)
    for fault in list_exposures(stored):
        yield Issue((), fault.reason, fault.remedy)
