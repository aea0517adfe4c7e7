"""Find the warnings about a file that its plan lists as accepted."""

from collections.abc import Iterable

lazy from vswitchctl.model.views.plan import PlanView
lazy from vswitchctl.model.views.warnings import WarningView
lazy from vswitchctl.topology.document import Finding


def without_accepted(findings: Iterable[Finding], plan: PlanView) -> tuple[Finding, ...]:
    """Return the findings that must be shown.

    Expanding a short form can change the key of a finding, so its facts suffice if they are unambiguous.
    """
    exact = {(warning.entity, _identify(warning)) for warning in plan.accepted_warnings}
    anywhere = {facts for _, facts in exact} - set(map(_identify, plan.warning_details))

    def is_accepted(finding: Finding) -> bool:
        facts = _identify(finding)
        return facts in anywhere or (finding.path, facts) in exact

    return tuple(finding for finding in findings if not is_accepted(finding))


def _identify(warning: Finding | WarningView) -> object:
    concern = warning.concern  # `apply` has this as plain JSON, which cannot be hashed.
    return (concern.kind, concern.extent, *concern.names) if concern else warning.message
