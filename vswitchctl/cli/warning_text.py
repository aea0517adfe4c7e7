"""Turn warnings into lines, with one line for each kind unless the output is verbose.

`apply` gets its plan as plain JSON, so this module uses only the fields of a view, and not its methods.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from vswitchctl.model.warning_kinds import NOTE_CODES, group_by_kind, one_line, rank, warning_line
lazy from vswitchctl.model.views.document_findings import DocumentFindingView
lazy from vswitchctl.model.views.plan import PlanView
lazy from vswitchctl.model.views.status import StatusView
lazy from vswitchctl.model.views.warnings import WarningView, WithWarnings
lazy from vswitchctl.topology.document import Finding


def new_warnings(view: WithWarnings, document: object = None, *, verbose: bool = False) -> list[str]:
    """Return a plan's warnings, except those that were printed while the file (`document`) was loaded."""
    texts = []
    for warning in view.warning_details:
        if warning.code in NOTE_CODES:
            continue
        if document is None or not warning.in_document:
            texts.append((warning, warning_line(warning, warning.hosts)))
    return _lines(texts, lambda warning: (warning.code, _kind(warning)), verbose)


def plan_notes(view: WithWarnings) -> list[str]:
    return [warning.message for warning in view.warning_details if warning.code in NOTE_CODES]


def status_warnings(view: StatusView, *, verbose: bool) -> list[str]:
    texts = [
        (one, f"{one.code.replace('-', ' ')}{_on(one.hosts)}: {one.text}") for one in view.warning_details
    ]
    return _lines(texts, lambda warning: warning.code, verbose)


def accepted_lines(view: PlanView | StatusView) -> Iterator[str]:
    for warning in view.accepted_warnings:
        text = f"{warning.entity}: {warning.message}" if warning.entity else warning.message
        yield f"Accepted: {warning.code}{_on(warning.hosts)}: {text} (because: {warning.accepted})"


def finding_lines(
    texts: Iterable[str], details: Sequence[Finding | DocumentFindingView], *, verbose: bool
) -> list[str]:
    """Return the lines for the warnings about a file, given the text and the fields of each."""
    if verbose:
        return list(texts)
    groups = group_by_kind(zip(details, texts, strict=True), lambda pair: _kind(pair[0]))
    return [one_line(text, [_place(other) for other, _ in others]) for (_, text), *others in groups]


def _lines(
    texts: list[tuple[WarningView, str]], kind_of: Callable[[WarningView], object], verbose: bool
) -> list[str]:
    ordered = sorted(texts, key=lambda pair: rank(pair[0].code))
    if verbose:
        return [text for _, text in ordered]
    groups = group_by_kind(ordered, lambda pair: kind_of(pair[0]))
    return [one_line(text, [_subject(other) for other, _ in others]) for (_, text), *others in groups]


def _kind(warning: WarningView | Finding | DocumentFindingView) -> object:
    """Return what merged warnings have in common. One without facts merges only with its repetitions."""
    return warning.concern.kind if warning.concern else (warning.message, warning.remedy)


def _place(finding: Finding | DocumentFindingView) -> str:
    return f"{finding.file}:{finding.line}" if finding.line else finding.file


def _subject(warning: WarningView) -> str:
    names = warning.concern.names if warning.concern else ()
    return warning.entity or ", ".join(names[:1] or warning.hosts)


def _on(hosts: Iterable[str]) -> str:
    return f" on {', '.join(hosts)}" if hosts else ""
