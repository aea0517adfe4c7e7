"""Validate the topologies that clients send. The daemon does not rely on a client's own checks."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import Final

from vswitchctl.api.host import Host
from vswitchctl.compiler.flow_limits import LAYOUT_LIMITS, POLICY_LIMITS, entity_errors, limit_errors
from vswitchctl.errors import InvalidTopology, NotFound
from vswitchctl.features.acl.flow_budget import acl_costs, check_acl_costs
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.entities import AclCostView, DocumentFindingView, Draft, ValidationView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.document import Finding
from vswitchctl.topology.loading.marked_data import Path, Place, place_in, place_of_source
from vswitchctl.topology.loading.plain_data import load_data
from vswitchctl.topology.notes import policy_notes
from vswitchctl.topology.object_reuse import shares_layout
from vswitchctl.topology.standalone_nodes import select_node_sources, standalone_nodes, with_standalone_nodes
from vswitchctl.topology.validate import new_value_errors, policy_subject, validate_edit


def known(host: Host, name: str) -> Stored | None:
    """Return the stored topology with this name, or None if there is no such topology."""
    try:
        return host.inventory.stored(name)
    except NotFound:
        return None


def validation(draft: Draft) -> ValidationView:
    """Validate a topology, and return its errors, its warnings and the flow count of each ACL."""

    def place(path: Path) -> Place:
        return place_of_source(draft.sources.get("/".join(map(str, path[:2])), ""))

    document = load_data(draft.topology, draft.sources)
    costs = acl_costs(document.topology) if document.topology is not None else ()
    too_large = limit_errors(document.topology, draft.sources) if document.topology is not None else ()
    findings = (*document.findings, *check_acl_costs(costs, place), *too_large)
    is_valid = not any(finding.severity == "error" for finding in findings)
    notes = policy_notes(dataclasses.replace(document, sources=draft.sources)) if is_valid else ()
    return ValidationView(
        valid=is_valid,
        notes=tuple(DocumentFindingView(**dataclasses.asdict(note)) for note in notes),
        findings=tuple(DocumentFindingView(**dataclasses.asdict(finding)) for finding in findings),
        acls=tuple(AclCostView(acl=cost.name, rules=cost.rules, flows=cost.flows) for cost in costs),
    )


def _add_removal_remedy(error: Finding, topology: Topology, kept: Collection[str]) -> Finding:
    """Suggest `vswitchctl node remove` in a validation error about one of the nodes in `kept`.

    These nodes were added through the CLI or API, so the user cannot fix them by editing the topology file.
    """
    link = re.match(r"links\[(\d+)\]", error.path)
    is_about_node = any(f"{error.path}.".startswith(f"nodes.{name}.") for name in kept)
    if not is_about_node and (link is None or int(link[1]) < len(topology.links)):
        return error
    removal = (
        "remove the node with 'vswitchctl node remove' and try again (the node was added with a command or "
        "the API, and is not in the topology file)"
    )
    separator = " Or " if error.remedy.endswith("?") else "; or "
    return dataclasses.replace(
        error, remedy=f"{error.remedy}{separator}{removal}" if error.remedy else removal
    )


def check_on_host(host: Host, document: TopologyDocument) -> Stored | None:
    """Validate an uploaded topology, and return the stored topology of the same name, if any."""
    name = document.topology.name
    stored = known(host, name)
    # Let a rollback restore old values, even if newer validation rules would reject them.
    if document.exact:
        check(document, stored, partial(_past_versions, host, name))
    else:
        _check_cached(document, stored)
    return stored


def _past_versions(host: Host, name: str) -> Iterator[Topology]:
    """Yield the stored versions of a topology, newest first. Skip unreadable versions."""
    try:
        generations = host.inventory.history(name)
    except NotFound:
        return
    for view in reversed(generations):
        with suppress(NotFound, InvalidTopology):
            yield host.inventory.past(name, view.generation).topology


def check(
    document: TopologyDocument, known: Stored | None = None, past: Callable[[], Iterable[Topology]] = tuple
) -> None:
    """Validate a topology, and raise InvalidTopology with all errors.

    For backward compatibility, newer validation rules do not reject values that the topology has used before.
    `known` is the topology's stored version, and `past()` returns its older versions.
    """
    topology, sources = document.topology, document.sources

    def stored_versions() -> Iterable[Topology]:
        return chain([known.declared] if known is not None else [], past())

    if known is not None and shares_layout(topology, known.declared):
        errors = _find_errors_cached(document, known)
    else:
        errors = (
            tuple(limit_errors(topology, sources, stored_versions, LAYOUT_LIMITS))
            or _find_errors_cached(document, known)
            or new_value_errors(topology, partial(place_in, sources, topology), stored_versions)
            or tuple(limit_errors(topology, sources, stored_versions, POLICY_LIMITS))
        )
    if errors:
        raise InvalidTopology(errors)


def _find_errors(document: TopologyDocument, known: Stored | None) -> tuple[Finding, ...]:
    former = known.declared if known is not None and not document.exact else None
    topology, sources = document.topology, document.sources
    if former is not None and shares_layout(topology, former):
        return _find_policy_errors(document, former)
    kept = standalone_nodes(topology, former)
    topology = with_standalone_nodes(topology, former)
    if known is not None and kept:
        sources = {**select_node_sources(frozenset(kept), known.sources), **sources}

    def place(path: Path) -> Place:
        return place_in(sources, topology, path)

    errors = validate_edit(topology, former, place)
    errors = tuple(_add_removal_remedy(error, document.topology, kept) for error in errors)
    # Check the ACLs' flow limits last, because flows can be counted only in a valid topology.
    return errors or tuple(check_acl_costs(acl_costs(document.topology), place))


def _find_policy_errors(document: TopologyDocument, former: Topology) -> tuple[Finding, ...]:
    """Validate only the edited ACLs and groups of a topology.

    The caller must ensure that nothing else was edited, and that the topology was valid before the edit.
    """
    topology = document.topology

    def place(path: Path) -> Place:
        return place_in(document.sources, topology, path)

    return validate_edit(topology, former, place) or tuple(
        entity_errors(topology, "acls", policy_subject(topology, former).acls, place)
    )


_check_cached: Final = Latest(check)
"""Calls `check`, unless the same document passed `check` in the previous call."""

_find_errors_cached: Final = Latest(_find_errors)
"""Validates a topology and caches the last result.

Clients usually send the same topology twice: first to preview the changes, and then to apply them.
"""
