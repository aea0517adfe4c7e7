"""Sum up the result of a verification in sentences, for the last line of its progress."""

from collections.abc import Iterator

from vswitchctl.model.views.verify import AssertionView, IsolationView, VerifyFinding, VerifyView
from vswitchctl.runtime.plurals import counted


def list_findings(view: VerifyView) -> Iterator[VerifyFinding]:
    """Yield the reasons why `view.holds` is false, and then the remarks."""
    for reason, remedy in _list_failures(view):
        yield VerifyFinding(severity="failed", reason=reason, remedy=remedy)
    for assertion in view.assertions:
        if assertion.status == "holds":
            yield VerifyFinding(
                severity="holds", reason=_describe_assertion(assertion), remedy=assertion.description
            )
    for unknown in view.unknowns:
        if unknown.kind == "limit":
            yield VerifyFinding(
                severity="unproven", reason=f"Not proven: {unknown.reason}.", remedy=unknown.remedy
            )
    for reason in view.proof.unproven:
        yield VerifyFinding(severity="unproven", reason=reason)
    for fault in view.other_faults:
        yield VerifyFinding(severity="warning", reason=fault.reason, remedy=fault.remedy)
    for check in view.isolation:
        if check.status != "holds" and not _fails(check):
            yield VerifyFinding(severity=check.status, reason=_describe_isolation(check))
    for assumption in view.assumptions:
        yield VerifyFinding(severity="assumed", reason=assumption.text, remedy=", ".join(assumption.entities))


def _list_failures(view: VerifyView) -> Iterator[tuple[str, str]]:
    for assertion in view.assertions:
        if assertion.status != "holds":
            yield _describe_assertion(assertion), assertion.remedy
    for found in view.differences:
        verb = "allows" if found.expected else "forbids"
        reason = f"{found.source} → {found.to} ({found.traffic}): {found.found}"
        yield reason, f"The topology {verb} this traffic: {found.reason}{_cite(found.line)}"
    for check in view.isolation:
        if _fails(check):
            yield _describe_isolation(check), ""
    for unknown in view.unknowns:
        if unknown.kind != "limit":
            yield f"Not proven: {unknown.reason}.", unknown.remedy
    for blocked in view.blocked:
        yield (
            f"A fault blocks {counted(len(blocked.pairs), 'pair')}: {blocked.fault.reason}",
            blocked.fault.remedy,
        )
    for protection in view.protections.failed:
        yield protection.reason, protection.remedy
    for port in view.mirror_ports:
        yield f"A mirror that vswitchctl does not manage sends packets to {port}.", ""
    if view.proof.beyond:
        yield f"{counted(view.proof.beyond, 'packet')} could not be traced to the end.", ""


def _fails(check: IsolationView) -> bool:
    return check.status == "false" or (check.status == "unproven" and bool(check.lost))


def _cite(line: str | None) -> str:
    return f" ({line})" if line else ""


def _describe_assertion(assertion: AssertionView) -> str:
    title = f'The assertion "{assertion.text}"{_cite(assertion.line)}'
    if assertion.assumption:
        return f"{title} holds, assuming that {assertion.assumption}."
    if assertion.status == "holds":
        return f"{title} holds."
    return (
        f"{title} {'is broken' if assertion.status == 'broken' else 'cannot be decided'}: {assertion.reason}"
    )


def _describe_isolation(check: IsolationView) -> str:
    if check.counterexample and check.status == "false":
        return f"Tenant {check.tenant} reaches tenant {check.other}: {check.counterexample.sentence}"
    if check.status == "unproven":
        reason = f": {check.reason}" if check.reason else ""
        return f"The isolation of tenant {check.tenant} from tenant {check.other} is not proven{reason}."
    connections = "; ".join([*(f"router {router}" for router in check.routers), *check.mirrors])
    return f"The topology connects tenant {check.tenant} to tenant {check.other}: {connections}"
