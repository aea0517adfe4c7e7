"""Validation of a document: its shape, then its meaning, by every check over the whole of it. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from hashlib import sha256
from itertools import chain
from typing import Final

from vswitchctl.feature import load_hooks
from vswitchctl.memo import Latest
from vswitchctl.model.topology import Router, Topology, link_name, split_end
from vswitchctl.topology.addresses.automatic import NoAddressLeft, with_chosen_addresses
from vswitchctl.topology.checks import (
    addresses,
    automatic_addresses,
    hosts,
    links,
    references,
    remote_switches,
    reserved_macs,
    tuns,
    vlan_interfaces,
    vms,
)
from vswitchctl.topology.checks import names as check_names
from vswitchctl.topology.checks.feature_hooks import Check, CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.document import MAX_FINDINGS, TOO_MANY_ERRORS, Document, Finding, in_order
from vswitchctl.topology.layout_and_policy import LayoutSplitter
from vswitchctl.topology.loading.marked_data import MarkedDict, Path, Place, Source, path_text
from vswitchctl.topology.loading.model_validation import check_shape
from vswitchctl.topology.loading.source_lines import Placing
from vswitchctl.topology.object_reuse import LAYOUT, POLICY_SECTIONS, shares_layout
from vswitchctl.topology.short_forms import expand
from vswitchctl.topology.standalone_nodes import with_standalone_nodes


def assemble(source: Source) -> Document:
    """The Document of a source. Where reading failed, its findings alone. Never raises."""
    if source.data is None:
        if not source.findings:
            source.error(
                0, (), "the document is empty", "write at least the topology's name, as in 'name: my-network'"
            )
        return Document(None, {}, in_order(source.findings))
    if not isinstance(source.data, MarkedDict):
        return Document(
            None, {}, in_order(_with_new(source, check_shape(source.data, source.place).findings))
        )
    expansion = expand(source.data)
    if expansion.too_large:
        return Document(None, {}, in_order(_with_new(source, expansion.findings)))
    shape = check_shape(expansion.data, source.place)
    findings = _with_new(source, expansion.findings + shape.findings)
    if shape.topology is None:
        return Document(None, {}, in_order(findings))
    placing = Placing(expansion, shape, source.place)
    findings += placing.findings(issues(shape.topology, shape.broken | expansion.broken))
    failed = any(finding.severity == "error" for finding in findings)
    topology = None if failed else shape.topology
    return Document(topology, entity_sources(shape.topology, placing.place), in_order(findings))


def _with_new(source: Source, findings: Iterable[Finding]) -> list[Finding]:
    """Return the errors and warnings from reading the file, followed by `findings`.

    An entry of `findings` is omitted if the reader has already reported the same line and path.
    """
    reported = {(finding.line, finding.path) for finding in source.findings}
    return source.findings + [finding for finding in findings if (finding.line, finding.path) not in reported]


def _router_rules(name: str, router: Router) -> Iterator[tuple[str, Path]]:
    """(entity path, path in the document) of each route, floating address and port forward."""
    for index in range(len(router.routes)):
        yield f"routers/{name}/{index + 1}", ("routers", name, "routes", index)
    for number, address in enumerate(router.floating, 1):
        yield f"routers/{name}/floating/{number}", ("routers", name, "floating", address)
    for index in range(len(router.forwards)):
        yield f"routers/{name}/forwards/{index + 1}", ("routers", name, "forwards", index)


def entity_sources(topology: Topology, place: Callable[[Path], Place]) -> dict[str, str]:
    """Entity ('nodes/web1', 'interfaces/web1:eth0', 'links/a--b', 'topology') -> 'file:line'.

    A rule of an ACL and a route of a router is an entity's path and its number, from 1: 'acls/web/3'; a port
    group its network's path and its name: 'networks/web/db'.
    """
    sources = {"topology": str(place(("name",)))}
    for section in ("hosts", "tenants", "networks", "nodes"):
        for name in getattr(topology, section):
            sources[f"{section}/{name}"] = str(place((section, name)))
    groups = ((name, group) for name, one in topology.networks.items() for group in one.portgroups)
    for name, group in groups:
        sources[f"networks/{name}/{group}"] = str(place(("networks", name, "portgroups", group)))
    for end in topology.endpoints():
        node, interface = split_end(end)
        sources[f"interfaces/{end}"] = str(place(("nodes", node, "interfaces", interface)))
    for section in ("qos", "groups", "acls", "routers"):
        for name in getattr(topology, section):
            sources[f"{section}/{name}"] = str(place((section, name)))
    for name, rules in topology.acls.items():
        for index in range(len(rules)):
            sources[f"acls/{name}/{index + 1}"] = str(place(("acls", name, index)))
    for name, router in topology.routers.items():
        sources |= {path: str(place(at)) for path, at in _router_rules(name, router)}
    for number, link in enumerate(topology.links):
        sources[f"links/{link_name(link)}"] = str(place(("links", number)))
    return sources


BASE_CHECKS: Final = CheckHooks(
    layout=(
        check_names.device_names,
        check_names.uplink_devices,
        check_names.descriptions,
        references.tenants_exist,
        references.networks_exist,
        references.tenants_match,
        references.vlan_tags,
        references.uplink_networks,
        references.expectations,
        references.endpoints_exist,
        links.ends_exist,
        links.kinds_possible,
        vlan_interfaces.linked,
        vlan_interfaces.no_links_of_their_own,
        vlan_interfaces.trunks,
        links.no_duplicates,
        links.endpoints_linked_once,
        links.everything_linked,
        links.linux_bridges_match,
        links.linux_bridge_loops,
        links.networks_whole,
        addresses.unique_macs,
        addresses.interface_addresses,
        automatic_addresses.ranges,
        automatic_addresses.choosable,
        automatic_addresses.clear_of_machines,
        addresses.subnets_disjoint,
        addresses.subnets_usable,
        addresses.routes,
        addresses.mtus,
        addresses.ipv6_mtus,
        reserved_macs.unused,
        hosts.hosts_exist,
        hosts.nodes_placed,
        hosts.links_between_hosts,
        hosts.tunnels_apart,
        hosts.addresses,
        remote_switches.reached,
        remote_switches.managed,
        remote_switches.links,
        remote_switches.tunnels,
        tuns.devices,
        tuns.sources,
        vms.nics,
        vms.keys,
    ),
    policy=(check_names.policy_descriptions,),
)
"""The checks that belong to no feature."""


@cache
def all_checks() -> CheckHooks:
    """Return the base checks together with the checks of all features."""
    all_hooks = (BASE_CHECKS, *load_hooks(CheckHooks).values())
    return CheckHooks(
        layout=tuple(check for hooks in all_hooks for check in hooks.layout),
        policy=tuple(check for hooks in all_hooks for check in hooks.policy),
        tightened=tuple(check for hooks in all_hooks for check in hooks.tightened),
    )


def issues(topology: Topology, broken: frozenset[str] = frozenset()) -> Iterator[Issue]:
    """Every issue, by check. broken: entities that are missing in `topology` because they are malformed."""
    try:
        topology = with_chosen_addresses(topology)
    except NoAddressLeft as error:
        yield _without_address(error)
    checks = all_checks()
    yield from _found((*checks.layout, *checks.tightened, *checks.policy), Subject(topology, broken))


def _found(checks: Iterable[Check], subject: Subject) -> Iterator[Issue]:
    """Yield the issues from the checks, and stop after MAX_FINDINGS errors.

    At most MAX_FINDINGS warnings are yielded. Additional warnings are only counted.
    """
    counts = Counter[str]()
    for issue in chain.from_iterable(check(subject) for check in checks):
        counts[issue.severity] += 1
        if counts[issue.severity] <= MAX_FINDINGS:
            yield issue
        elif issue.severity == "error":
            yield Issue((), *TOO_MANY_ERRORS)
            return
    if counts["warning"] > MAX_FINDINGS:
        message = (
            f"the document has {counts['warning']:,} warnings, but only the first {MAX_FINDINGS:,} are listed"
        )
        yield Issue(
            (),
            message,
            "correct the listed warnings, and then run the command again to see the remaining warnings",
            "warning",
        )


def _without_address(error: NoAddressLeft) -> Issue:
    node, interface = split_end(error.end)
    return Issue(("nodes", node, "interfaces", interface, "ip"), error.message, error.remedy)


def validate(
    topology: Topology,
    place: Callable[[Path], Place] = lambda _: Place("topology"),
    broken: frozenset[str] = frozenset(),
) -> tuple[Finding, ...]:
    """Every semantic finding of a topology. place: where a path of the topology was written."""
    return in_order(finding_at(issue, place(issue.path)) for issue in issues(topology, broken))


class _Submitted:
    """As `validate`, of topologies that are sent one after another: only what changed is checked again.

    A plan needs the errors and then the warnings of a document, and mostly an apply of the same follows.
    Where groups and ACLs alone differ from the last one, so do only the issues of the policy checks.
    The tightened checks yield only warnings here. `new_value_errors` refuses new values.
    """

    def __init__(self) -> None:
        self._halves = LayoutSplitter()
        self._contents = Latest(_content), Latest(_content)
        self._last: tuple[tuple[bytes, bytes], tuple[Issue, ...]] = (b"", b""), ()
        self._of_layout: tuple[bytes, tuple[Issue, ...]] = b"", ()

    def __call__(
        self, topology: Topology, place: Callable[[Path], Place] = lambda _: Place("topology")
    ) -> tuple[Finding, ...]:
        """Equal content that was parsed again is not checked again either."""
        layout, policy = (of(half) for of, half in zip(self._contents, self._halves(topology), strict=True))
        last = self._last
        if last[0] != (layout, policy):
            self._last = last = (layout, policy), tuple(self._found(topology, layout))
        return in_order(finding_at(issue, place(issue.path)) for issue in last[1])

    def _found(self, topology: Topology, layout: bytes) -> Iterator[Issue]:
        try:
            complete = with_chosen_addresses(topology)
        except NoAddressLeft:
            yield from issues(topology)
            return
        subject = Subject(complete)
        if complete is not topology:  # by what groups and ACLs name, too
            layout = _content(self._halves.layout(complete))
        known = self._of_layout
        if known[0] != layout:
            self._of_layout = known = (
                layout,
                tuple(_found((*all_checks().layout, _tightened_warnings), subject)),
            )
        yield from known[1]
        yield from _found(all_checks().policy, subject)


def _content(half: Topology) -> bytes:
    return sha256(half.model_dump_json(exclude_unset=True).encode()).digest()


validate_submitted: Final = _Submitted()


def validate_policy(subject: Subject, place: Callable[[Path], Place]) -> tuple[Finding, ...]:
    """Return the errors and warnings of the checks that read ACLs and groups."""
    return in_order(finding_at(issue, place(issue.path)) for issue in _found(all_checks().policy, subject))


def validate_edit(
    topology: Topology, known: Topology | None, place: Callable[[Path], Place] = lambda _: Place("topology")
) -> tuple[Finding, ...]:
    """Errors of a topology that replaces a valid one, without warnings.

    Where nothing but ACLs and groups differs from `known`, only issues that these can have caused are
    checked.
    """
    if known is None or not shares_layout(topology, known):
        topology = with_standalone_nodes(topology, known)
        try:
            topology = with_chosen_addresses(topology, known)
        except NoAddressLeft as error:
            issue = _without_address(error)
            return (finding_at(issue, place(issue.path)),)
    if known is None or not _same_layout(topology, known):
        found = validate_submitted(topology, place)
        lost = automatic_addresses.taken_over(topology, known) if known is not None else ()
        found = in_order((*found, *(finding_at(issue, place(issue.path)) for issue in lost)))
    else:
        found = validate_policy(policy_subject(topology, known), place)
    return tuple(finding for finding in found if finding.severity == "error")


def new_value_errors(
    topology: Topology, place: Callable[[Path], Place], stored_versions: Callable[[], Iterable[Topology]]
) -> tuple[Finding, ...]:
    """Return the errors of the tightened checks that no stored version of the topology has."""
    errors = [issue for issue in _tightened_issues(Subject(topology)) if issue.severity == "error"]
    for stored in stored_versions() if errors else ():
        accepted = set(_tightened_issues(Subject(stored)))
        errors = [issue for issue in errors if issue not in accepted]
        if not errors:
            break
    return in_order(finding_at(issue, place(issue.path)) for issue in errors[:MAX_FINDINGS])


def _tightened_issues(subject: Subject) -> Iterator[Issue]:
    return chain.from_iterable(check(subject) for check in all_checks().tightened)


def _tightened_warnings(subject: Subject) -> Iterator[Issue]:
    return (issue._replace(severity="warning") for issue in _tightened_issues(subject))


def _same_layout(topology: Topology, known: Topology) -> bool:
    return all(getattr(topology, name) == getattr(known, name) for name in LAYOUT)


def policy_subject(topology: Topology, stored: Topology) -> Subject:
    """Return a subject that limits the checks to the ACLs and groups that differ from the stored topology."""
    changed = set[tuple[str, str]]()
    for section in POLICY_SECTIONS:
        new, old = getattr(topology, section), getattr(stored, section)
        changed.update((section, name) for name in new.keys() | old.keys() if new.get(name) != old.get(name))
    return Subject(topology, changed_policy=frozenset(changed))


def finding_at(issue: Issue, at: Place) -> Finding:
    """Return an issue together with its file and line."""
    return Finding(issue.severity, at.file, at.line, path_text(issue.path), issue.message, issue.remedy)
