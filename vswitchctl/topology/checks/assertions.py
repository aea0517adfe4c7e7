"""Check that assertions name existing objects.

Whether an assertion holds is decided in `reachability/`.
"""

from collections.abc import Iterator
from typing import Final

from vswitchctl.model.document.assertions import Selector
from vswitchctl.model.document.topology import PlacedAssertion, list_assertions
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
            "combine assertions by selecting a group, a network or a tenant. To isolate all tenants, write "
            "only {from: any, to: other_tenants} under 'never'",
        )
    for placed in assertions:
        yield from _check_selector(subject, placed.assertion.senders, (*placed.path, "from"))
        yield from _check_selector(subject, placed.assertion.receivers, (*placed.path, "to"))
        yield from _check_other_tenants(placed)


def _check_other_tenants(placed: PlacedAssertion) -> Iterator[Issue]:
    assertion = placed.assertion
    remedy = "write {from: any, to: other_tenants} under 'never'"
    if assertion.senders.other_tenants:
        yield Issue((*placed.path, "from"), "'other_tenants' can only select receivers", remedy)
    if assertion.receivers.other_tenants and placed.kind != "never":
        yield Issue((*placed.path, "to"), "'other_tenants' works only under 'never'", "name a tenant instead")
    if assertion.except_public and not assertion.receivers.other_tenants:
        yield Issue((*placed.path, "except_public"), "this key needs 'to: other_tenants'", "remove the key")


def _check_selector(subject: Subject, selector: Selector, path: Path) -> Iterator[Issue]:
    for kind, name in selector.named.items():
        if kind == "interface":
            yield from endpoint_issues(subject, name, (*path, kind))
        elif kind == "portgroup":
            yield from portgroup_issues(subject, name, (*path, kind))
        elif kind != "cidr":
            yield from subject.unknown(f"{kind}s", name, (*path, kind))
