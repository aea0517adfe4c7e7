"""Report the findings of a change's validation, and place an error where the user can edit it."""

from vswitchctl.changes.requests import Merged
from vswitchctl.model.views.warnings import VALIDATION, WarningView
from vswitchctl.topology.checks.subject import Issue
from vswitchctl.topology.document import Finding
from vswitchctl.topology.loading.marked_data import place_in
from vswitchctl.topology.resolved.endpoints import End, resolve_end
from vswitchctl.topology.validate import finding_at

_REMOVAL_REMEDY = (
    "remove the node with 'vswitchctl node remove' and try again, because it was added with a command or "
    "the API, and is not in the topology file"
)


def as_warning(finding: Finding, code: str = VALIDATION) -> WarningView:
    """Return a finding as a warning of a plan, which has no file and no line."""
    return WarningView(
        code=code,
        entity=finding.path,
        message=finding.message,
        remedy=finding.remedy,
        concern=finding.concern,
    )


def locate(issue: Issue, merged: Merged) -> Finding:
    """Add the file and the line to an issue, and adapt it to what the user has submitted."""
    topology = merged.topology
    ends: list[End] = []
    match issue.path:
        case ("links", int(number), *_):
            ends = [resolve_end(topology, end) for end in topology.links[number].ends]
        case ("nodes", str(name), *_):
            ends = [resolve_end(topology, name)]
    for end in ends:
        # The file of a single node need not contain its links, because they can be generated.
        if end.node_name == merged.node and issue.path[0] == "links":
            exists = topology.interface(end.name) is not None
            issue = issue._replace(path=end.path if exists else ("nodes", end.node_name))
    if merged.node and merged.node not in topology.nodes:
        issue = issue._replace(remedy=f"remove this reference before you remove node '{merged.node}'")
    elif any(end.node_name in merged.kept for end in ends):
        remedy = f"{issue.remedy} (or {_REMOVAL_REMEDY})" if issue.remedy else _REMOVAL_REMEDY
        issue = issue._replace(remedy=remedy)
    return finding_at(issue, place_in(merged.sources, topology, issue.path))
