"""Check that assertions name existing objects.

Whether an assertion holds is decided in `reachability/`.
"""

from collections.abc import Iterator
from typing import Final

from vswitchctl.model.document.assertions import Selector
from vswitchctl.model.document.topology import list_assertions
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.checks.vm_references import endpoint_issues, portgroup_issues
from vswitchctl.topology.loading.marked_data import Path

MAX_ASSERTIONS: Final = 500


def check_assertion_names(subject: Subject) -> Iterator[Issue]:
    assertions = list_assertions(subject.topology.expect)
    if len(assertions) > MAX_ASSERTIONS:
        yield Issue(
            assertions[MAX_ASSERTIONS].path,
            f"the topology has {len(assertions):,} assertions, but the limit is {MAX_ASSERTIONS}",
            "combine assertions by selecting a group, a network or a tenant",
        )
    for placed in assertions:
        yield from _check_selector(subject, placed.assertion.senders, (*placed.path, "from"))
        yield from _check_selector(subject, placed.assertion.receivers, (*placed.path, "to"))


def _check_selector(subject: Subject, selector: Selector, path: Path) -> Iterator[Issue]:
    for kind, name in selector.named.items():
        if kind == "interface":
            yield from endpoint_issues(subject, name, (*path, kind))
        elif kind == "portgroup":
            yield from portgroup_issues(subject, name, (*path, kind))
        elif kind != "cidr":
            yield from subject.unknown(f"{kind}s", name, (*path, kind))
