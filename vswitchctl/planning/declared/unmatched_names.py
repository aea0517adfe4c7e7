"""The names of the form `NETWORK/DOMAIN` that match no VM yet. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from vswitchctl.model.intent import Stored
from vswitchctl.model.plan_views import NameUse, UnmatchedName
from vswitchctl.topology.nearest import nearest
from vswitchctl.topology.vm_references import VmReference, claimants, vm_references

MIN_SIMILARITY: Final = 0.7
"""The similarity from which a domain's name is suggested. 'wbe1' and 'web1' have a similarity of 0.75."""

MAX_SUGGESTIONS: Final = 50
"""Only this many names get a suggestion, because each name is compared with all VMs."""


def unmatched_names(stored: Stored) -> Iterator[UnmatchedName]:
    """Yield the names that match no VM, each with the entities that use it."""
    references = vm_references(stored.declared, stored.members)
    unmatched = [reference for reference in references if reference.member is None]
    if not unmatched:
        return
    # A VM that the file already names is probably not meant: web/web2 is no misspelling of web/web1.
    named = {(reference.network, reference.domain_name) for reference in references}
    candidates = defaultdict[str, list[str]](list)
    for network, domain_name in claimants(stored.members, stored.declared.hosts):
        if (network, domain_name) not in named:
            candidates[network].append(domain_name)
    for number, reference in enumerate(unmatched):
        yield UnmatchedName(
            name=reference.name,
            used_by=tuple(
                NameUse(entity=path, source=stored.sources.get(path)) for path in reference.used_by
            ),
            suggestion=_suggestion(stored, reference, candidates) if number < MAX_SUGGESTIONS else None,
        )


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
