"""Compare two versions of a topology without a site, by planning the new one on top of the old one.

The features' `PlanHooks` are left out, because importing their drivers takes longer than the comparison.
"""

from dataclasses import replace

from vswitchctl.changes.change_findings import as_warning
from vswitchctl.changes.declared.view import with_declared_plan
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.compiler.flow_limits import LAYOUT_LIMITS, limit_errors, max_entity_flows
from vswitchctl.errors import InvalidTopology, UserError
from vswitchctl.intent.topologies.prepared import Basis, Prepared, absent
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.comparison import ComparisonView
from vswitchctl.model.views.plan import ImpactView, PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.warnings import merge_warnings
from vswitchctl.reachability.check import stored_assertion_views
from vswitchctl.topology.document import Document, Finding


def compare_topologies(old: Document | None, new: Document) -> ComparisonView:
    """Raise the errors of `prepare`, except that an assertion which does not hold is part of the result."""
    name = new.require().name
    if old is not None and old.require().name != name:
        raise UserError(
            f"the topologies are named '{old.require().name}' and '{name}', so a site would run both",
            "give them the same 'name'. Without that key, they need the same file name in different folders",
        )
    before = None if old is None else _as_stored(_submitted(old))
    prepared = _prepare(_submitted(new), Basis(before or absent(name)))
    after = prepared.after
    no_impact = ImpactView(gained=0, lost=0, ending=0, lines=(), most_flows=max_entity_flows("acls"))
    empty = PlanView(topology=name, generation=after.generation, changes=(), impact=no_impact)
    plan = with_declared_plan(empty, before, after)
    assert plan.declared is not None and plan.impact is not None  # noqa: S101 - The call has set both.
    warnings = [*map(as_warning, new.warnings), *prepared.warnings, *plan.warning_details]
    return ComparisonView(
        topology=name,
        declared=plan.declared.model_copy(update={"unmatched_vms": ()}),  # No VM is known here.
        impact=plan.impact,
        assertions=stored_assertion_views(after),
        warning_details=merge_warnings(warnings),
    )


def _submitted(document: Document) -> TopologyDocument:
    return TopologyDocument(topology=document.require(), sources=document.sources)


def _as_stored(document: TopologyDocument) -> Stored:
    """Return the old version with its addresses. It may break its assertions, which the change can repair."""
    if too_large := tuple(limit_errors(document.topology, document.sources, kinds=LAYOUT_LIMITS)):
        raise InvalidTopology(too_large)
    prepared = prepare(DocumentRequest(document, is_checked=False), Basis(absent(document.topology.name)))
    return replace(prepared.after, generation=1)


def _prepare(document: TopologyDocument, basis: Basis) -> Prepared:
    try:
        return prepare(DocumentRequest(document), basis)
    except InvalidTopology as error:
        if not all(map(_is_about_assertion, error.findings)):
            raise
    return prepare(DocumentRequest(document, is_checked=False), basis)


def _is_about_assertion(finding: object) -> bool:
    return isinstance(finding, Finding) and finding.path.startswith("expect.")
