"""Speed up validation by skipping the VMs and namespaces that a change cannot affect.

This applies to the layout checks, which are the checks that do not read ACLs or groups.

An edit of ACLs or groups skips them altogether.

If only VMs, namespaces and their links have changed, the parser and `prepare` run the layout checks on a
reduced copy of the topology. It keeps the changed endpoints, those on which a uniqueness check, a reference
or a warning depends, and enough others to preserve the paths and MTUs of each network.

If the copy has an error or different warnings, the daemon validates the whole topology, so every message that
a user sees comes from a complete check. A topology with `min_rate` is never reduced, because all guaranteed
rates must be added up.
"""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from vswitchctl.topology.checks.affected_part import EndpointIndex, find_affected_part
from vswitchctl.topology.checks.feature_hooks import Check
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.document import MAX_FINDINGS
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.object_reuse import shares_layout


class _ValidLayout(NamedTuple):
    endpoints: EndpointIndex
    warnings: tuple[Issue, ...]


def _needs_whole_topology(path: Path) -> bool:
    """Return whether a warning is about a link, or about a whole entry other than a node, such as a network.

    Omitting endpoints would change the link indexes and the endpoint lists in these warnings.
    """
    section = path[0] if path else None
    is_whole_entry = len(path) <= 2
    return section == "links" or (section != "nodes" and is_whole_entry)


class ChangedLayoutCheck:
    """Validates a topology without its unaffected endpoints, if possible. This class is thread-safe.

    If the errors and warnings differ from the result for the last valid topology, the whole topology is
    checked. Every reported message therefore comes from a check of a whole topology.
    """

    def __init__(self, check: Check) -> None:
        self._check = check
        self._last: _ValidLayout | None = None

    def __call__(self, subject: Subject) -> Iterator[Issue]:
        last = self._last
        if last is not None and shares_layout(subject.topology, last.endpoints.topology):
            yield from last.warnings
            return
        endpoints = EndpointIndex(subject.topology, last.endpoints if last else None)
        if last is not None and self._has_same_issues(last, endpoints):
            self._last = last._replace(endpoints=endpoints)
            yield from last.warnings
            return
        # The check is lazy. Read only its first issues here, and leave the rest to the caller.
        remaining = self._check(subject)
        issues = tuple(islice(remaining, MAX_FINDINGS))
        if len(issues) < MAX_FINDINGS and all(issue.severity == "warning" for issue in issues):
            self._last = _ValidLayout(endpoints, issues)
        yield from issues
        yield from remaining

    def _has_same_issues(self, last: _ValidLayout, new: EndpointIndex) -> bool:
        before = last.endpoints.topology
        after = new.topology
        is_unchanged = new.has_same_context and not new.changed
        if is_unchanged and list(before.nodes) == list(after.nodes) and before.links == after.links:
            return True
        paths = [issue.path for issue in last.warnings]
        if any(map(_needs_whole_topology, paths)):
            return False
        warned_nodes = {str(path[1]) for path in paths if path[0] == "nodes"}
        part = find_affected_part(last.endpoints, new, warned_nodes)
        if part is None:
            return False
        # One more issue than before is enough to show a difference.
        issues = tuple(islice(self._check(Subject(part)), len(paths) + 1))
        return issues == last.warnings
