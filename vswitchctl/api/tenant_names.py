"""Look up objects by name on behalf of a tenant, ignoring the objects of other tenants."""

from vswitchctl.errors import NotFound, UserError
from vswitchctl.topology.queries.tenants import TenantPart
from vswitchctl.topology.queries.vm_references import named_ends


def has_entity(ownership: dict[str, TenantPart], text: str, kinds: tuple[str, ...]) -> bool:
    """Return whether the tenant owns an object with the given name, such as 'web1' or 'shop/web1'.

    `kinds` lists the object types to search, such as 'nodes' or 'networks'. The type '' means that `text`
    already includes its type, as in 'nodes/web1'. `ownership` holds the tenant's objects in each topology.
    """
    for topology, owned in ownership.items():
        for kind in kinds:
            prefix = f"{kind}/" if kind else ""
            if (
                prefix + text in owned.entities
                or prefix + text.removeprefix(f"{topology}/") in owned.entities
            ):
                return True
    return False


def own_endpoint(ownership: dict[str, TenantPart], text: str) -> str:
    """Look up one of the tenant's endpoints, and return its full name 'TOPOLOGY/ENDPOINT'.

    The short name alone could also match another tenant's endpoint.
    """
    topologies = [
        name for name in ownership if has_entity({name: ownership[name]}, text, ("interfaces", "nodes"))
    ]
    if not topologies:
        return _vm_endpoint(ownership, text)
    if len(topologies) > 1:
        raise UserError(
            f"endpoint '{text}' exists in several topologies: {', '.join(topologies)}",
            f"write the endpoint as TOPOLOGY/ENDPOINT, for example {topologies[0]}/{text}",
        )
    prefix = f"{topologies[0]}/"
    return prefix + text.removeprefix(prefix)


def _vm_endpoint(ownership: dict[str, TenantPart], text: str) -> str:
    """Find the interface of a tenant's VM from a name of the form '[TOPOLOGY/]NETWORK/VM'.

    Raise NotFound if no interface matches, and UserError if several interfaces match.
    """
    endpoints = []
    for topology, owned in ownership.items():
        spellings = dict.fromkeys((text, text.removeprefix(f"{topology}/")))
        for name in spellings:
            if "/" in name:
                endpoints += [f"{topology}/{endpoint}" for endpoint in named_ends(owned.document, name)]
    if not endpoints:
        raise NotFound(f"unknown endpoint '{text}'")
    if len(endpoints) > 1:
        raise UserError(
            f"the name '{text}' matches several endpoints",
            f"use one of these endpoint names: {', '.join(endpoints)}",
        )
    return endpoints[0]
