"""Select, order and accept the warnings among the results of `doctor`."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.model.state.acceptances import Acceptances, WarningKey, accepted_reason
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.status import StatusView
from vswitchctl.model.views.warnings import VALIDATION, WarningView, merge_warnings
from vswitchctl.model.warning_kinds import rank
from vswitchctl.topology.validate import tolerated_findings


def is_warning(finding: FindingView) -> bool:
    """Check whether a result is only a warning. One with a cause describes a faulty part."""
    return finding.level == "warning" and not finding.cause


def key_of(finding: FindingView) -> WarningKey:
    """Return the code and the object of a result. That of a VM stays the same when the VM migrates."""
    code = finding.code or re.sub(r"[^a-z0-9]+", "-", finding.check.lower())
    if finding.topology:
        return WarningKey(code, finding.topology, finding.entity)
    return WarningKey(code, host=finding.host)


def mark_accepted(finding: FindingView, acceptances: Acceptances) -> FindingView:
    if not is_warning(finding):
        return finding
    key = key_of(finding)
    reason = accepted_reason(acceptances, key, as_warning(finding))
    return finding.model_copy(update={"code": key.code, "accepted": reason})


def is_planned(finding: FindingView, hosts: Mapping[str, StoredHost], maintenance: Collection[str]) -> bool:
    """Check whether a result only says that the database lacks members whose hosts are in maintenance."""
    addresses = (host.address for name, host in hosts.items() if name in maintenance and host.address)
    planned = {split_socket_address(address).host for address in addresses}
    without_protocol = (address.partition(":")[2] for address in finding.members)
    missing = {split_socket_address(address).host for address in without_protocol}
    return bool(missing) and missing <= planned


def find_outdated_declarations(topologies: Iterable[Stored]) -> Iterator[FindingView]:
    """Yield a warning for each hazard that keeps running only because an earlier release has stored it."""
    for stored in topologies:
        for finding in tolerated_findings(stored.declared):
            yield FindingView(
                area="paths",
                check=VALIDATION,
                code=VALIDATION,
                level="warning",
                found=finding.message,
                remedy=finding.remedy,
                topology=stored.topology.name,
                entity=finding.path,
                concern=finding.concern,
            )


def with_warnings(
    status: StatusView, findings: Iterable[FindingView], acceptances: Acceptances
) -> StatusView:
    """Add the warnings among `findings` to a status, with the most serious first."""
    marked = [mark_accepted(finding, acceptances) for finding in findings if is_warning(finding)]
    marked.sort(key=lambda finding: (rank(finding.code), finding.code))
    shown = [finding for finding in marked if not finding.accepted]
    hosts = defaultdict[str, set[str]](set)
    for finding in shown:
        hosts[finding.check].add(finding.host)
    update = {
        "warnings": len(shown),
        "warning_checks": {check: tuple(sorted(hosts[check] - {""})) for check in sorted(hosts)},
        "warning_details": merge_warnings(map(as_warning, shown)),
        "accepted_warnings": merge_warnings(as_warning(finding) for finding in marked if finding.accepted),
    }
    return status.model_copy(update=update)


def as_warning(finding: FindingView) -> WarningView:
    return WarningView(
        code=finding.code,
        entity=key_of(finding).object if finding.topology else "",
        hosts=(finding.host,) if finding.host else (),
        message=finding.found,
        remedy=finding.remedy,
        accepted=finding.accepted,
        concern=finding.concern,
    )
