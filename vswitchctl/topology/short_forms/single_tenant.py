"""Adds the `tenant` keys that a file with one tenant may leave out."""

from typing import Final

from vswitchctl.topology.loading.empty_values import is_empty
from vswitchctl.topology.loading.marked_data import MarkedDict, mark
from vswitchctl.topology.short_forms.expansion import ENDPOINT_KINDS, Expansion, copy_of, is_name

_PLACEHOLDER: Final = "unnamed"
"""The placeholder for an invalid tenant name, which lets validation continue."""


def imply_tenant(expansion: Expansion, *, partial: bool) -> None:
    """Fill in the missing `tenant` keys if the file has only one tenant.

    A file without tenants gets a tenant that is named after the topology. This does not apply to a fragment
    (`partial=True`), which has no topology name.
    """
    owned = []
    for section in ("networks", "nodes", "routers"):
        for name, entry in expansion.entries(section):
            if section != "nodes" or entry.get("kind") in ENDPOINT_KINDS:
                owned.append((section, name, entry))
    without_tenant = [
        (section, name, entry) for section, name, entry in owned if is_empty(entry.get("tenant"))
    ]
    if not without_tenant:
        return
    tenant = _only_tenant(expansion, may_add=not partial and len(without_tenant) == len(owned))
    if tenant is None:
        return
    for section, name, entry in without_tenant:
        complete = copy_of(entry)
        complete.put("tenant", tenant, expansion.data[section].places[name])
        expansion.replace(section, name, complete)
        expansion.origins[section, name, "tenant"] = (section, name)


def _only_tenant(expansion: Expansion, *, may_add: bool) -> str | None:
    """Return the name of the file's only tenant, or None if the file does not have exactly one tenant.

    If the file has no tenants and `may_add` is true, first create a tenant with the topology's name.
    """
    data = expansion.data
    tenants = data.get("tenants")
    if "tenants/*" in expansion.broken or not isinstance(tenants, MarkedDict | None):
        name = None
    elif tenants:
        if len(tenants) > 1:
            return None
        name = next(iter(tenants))
    elif not may_add:
        return None
    else:
        name = data.get("name")
        if is_name(name):
            data.put("tenants", mark({name: {}}, data.places["name"]), data.places["name"])
            expansion.origins["tenants", name] = ("name",)
    if is_name(name):
        return name
    expansion.broken.add("tenants/*")
    return _PLACEHOLDER
