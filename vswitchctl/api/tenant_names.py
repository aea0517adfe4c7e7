"""Look up the names in a tenant's request among the tenant's own entities."""

from __future__ import annotations

from vswitchctl.errors import NotFound, UserError
from vswitchctl.topology.queries.tenants import Own
from vswitchctl.topology.queries.vm_references import named_ends


def has_entity(known: dict[str, Own], text: str, kinds: tuple[str, ...]) -> bool:
    """Return whether the tenant has an entity of one of the kinds with the name '[TOPOLOGY/]NAME'."""
    for topology, mine in known.items():
        for kind in kinds:
            before = f"{kind}/" if kind else ""
            if before + text in mine.entities or before + text.removeprefix(f"{topology}/") in mine.entities:
                return True
    return False


def own_endpoint(known: dict[str, Own], text: str) -> str:
    """Return 'TOPOLOGY/ENDPOINT' for a name in a request, because other tenants may use the same name.

    Raise NotFound if the tenant has no such endpoint, and UserError if the tenant has several.
    """
    found = [name for name in known if has_entity({name: known[name]}, text, ("interfaces", "nodes"))]
    if not found:
        return _vm_endpoint(known, text)
    if len(found) > 1:
        raise UserError(
            f"endpoint '{text}' exists in several topologies: {', '.join(found)}",
            f"write the endpoint as TOPOLOGY/ENDPOINT, for example {found[0]}/{text}",
        )
    return f"{found[0]}/{text.removeprefix(f'{found[0]}/')}"


def _vm_endpoint(known: dict[str, Own], text: str) -> str:
    """Return the tenant's endpoint for '[TOPOLOGY/]NETWORK/DOMAIN'. Raise NotFound or UserError."""
    ends = [
        f"{topology}/{end}"
        for topology, mine in known.items()
        for name in dict.fromkeys((text, text.removeprefix(f"{topology}/")))
        if "/" in name
        for end in named_ends(mine.document, name)
    ]
    if not ends:
        raise NotFound(f"unknown endpoint '{text}'")
    if len(ends) > 1:
        raise UserError(
            f"the name '{text}' matches several endpoints",
            f"use one of these endpoint names: {', '.join(ends)}",
        )
    return ends[0]
