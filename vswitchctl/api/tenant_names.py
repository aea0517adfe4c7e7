"""Look up objects by name on behalf of a tenant, ignoring the objects of other tenants."""

from vswitchctl.model.state.intent import Intent
from vswitchctl.topology.queries.tenants import TenantPart
from vswitchctl.topology.resolved.lookup import intent_of, match_endpoints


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


def own_intent(ownership: dict[str, TenantPart]) -> Intent:
    """Return the part of each topology in which the tenant's endpoints are looked up."""
    return intent_of(*(owned.document for owned in ownership.values()))


def own_name(ownership: dict[str, TenantPart], text: str) -> str:
    """Return a name for the tenant's endpoints that fits no other tenant's, or else the text itself."""
    matches = match_endpoints(own_intent(ownership), text)
    if len(matches) == 1:
        return matches[0].full_name
    nodes = {match.full_node_name for match in matches}
    return nodes.pop() if len(nodes) == 1 else text
