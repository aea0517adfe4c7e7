"""Find the references of the form `NETWORK/DOMAIN` that do not match any VM yet."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.plan import NameUse, UnmatchedName
from vswitchctl.topology.queries.vm_references import (
    VmReference,
    claimants,
    named_ends,
    parse_reference,
    split_reference_port,
    vm_references,
)
from vswitchctl.topology.similar_names import nearest

MIN_SIMILARITY: Final = 0.7
"""The minimum similarity for suggesting a domain's name. 'wbe1' and 'web1' have a similarity of 0.75."""

MAX_SUGGESTIONS: Final = 50
"""Only this many names get a suggestion, because each name is compared with all VMs."""


def unmatched_names(stored: Stored) -> Iterator[UnmatchedName]:
    """Yield the names that match no VM, each with the entities that use it."""
    references = vm_references(stored.declared, stored.members)
    yield from _missing_nics(stored, references)
    unmatched = [reference for reference in references if reference.member is None]
    if not unmatched:
        return
    # A VM that the file already names is never suggested, because the user probably means another VM.
    named = {(reference.network, reference.domain_name) for reference in references}
    candidates = defaultdict[str, list[str]](list)
    for network, domain_name in claimants(stored.members, stored.declared.hosts):
        if (network, domain_name) not in named:
            candidates[network].append(domain_name)
    for number, reference in enumerate(unmatched):
        yield UnmatchedName(
            name=reference.name,
            used_by=_uses(stored, reference.used_by),
            suggestion=_suggestion(stored, reference, candidates) if number < MAX_SUGGESTIONS else None,
        )


def _missing_nics(stored: Stored, references: Iterable[VmReference]) -> Iterator[UnmatchedName]:
    """Yield each `NETWORK/DOMAIN:MAC` whose VM exists but has no such NIC in the network."""
    joined = {reference.name: reference for reference in references if reference.member is not None}
    paths_by_text = defaultdict[str, list[str]](list)
    for path in dict.fromkeys(path for reference in joined.values() for path in reference.used_by):
        for text in _references_at(stored.declared, path):
            name = parse_reference(text)
            is_nic = name is not None and name.mac and f"{name.network}/{name.domain_name}" in joined
            if is_nic and not named_ends(stored.topology, text):
                paths_by_text[text].append(path)
    for text, paths in paths_by_text.items():
        yield UnmatchedName(name=text, used_by=_uses(stored, paths))


def _references_at(document: Topology, path: str) -> Sequence[str]:
    """Return the endpoint references in the group, ACL rule or NAT entry at `path`, without port numbers."""
    section, name, *place = path.split("/")
    if section == "groups":
        return document.groups[name].members
    index = int(place[-1]) - 1
    if section == "acls":
        return [document.acls[name][index].peer.interface or ""]
    router = document.routers[name]
    if place[0] == "floating":
        return [list(router.floating.values())[index]]
    return [text for text, _ in filter(None, map(split_reference_port, router.forwards[index].to))]


def _uses(stored: Stored, paths: Iterable[str]) -> tuple[NameUse, ...]:
    return tuple(NameUse(entity=path, source=stored.sources.get(path)) for path in paths)


def _suggestion(
    stored: Stored, reference: VmReference, candidates: Mapping[str, Sequence[str]]
) -> str | None:
    """Return a VM of the same name in another network of the tenant, or else a VM with a similar name."""
    networks = stored.declared.networks
    tenant = networks[reference.network].tenant
    for network, names in candidates.items():
        if reference.domain_name in names and network in networks and networks[network].tenant == tenant:
            return f"{network}/{reference.domain_name}"
    similar = nearest(reference.domain_name, candidates.get(reference.network, ()), MIN_SIMILARITY)
    return similar and f"{reference.network}/{similar}"
