"""Gives a topology the objects of another one wherever both are equal.

Results are memoized by the identity of a topology's parts (`memo.py`); a document that was parsed just now
has none in common with the stored one, however little differs.
"""

from __future__ import annotations

from typing import Any, Final

from vswitchctl.model.topology import Topology

POLICY_SECTIONS: Final = ("groups", "acls")
"""The sections of a topology that can change without an effect on its devices and addresses."""

LAYOUT: Final = tuple(name for name in Topology.model_fields if name not in POLICY_SECTIONS)
"""The fields of a topology but its groups and ACLs."""


def shares_layout(topology: Topology, known: Topology) -> bool:
    """Whether all but groups and ACLs are the same objects."""
    return all(getattr(topology, name) is getattr(known, name) for name in LAYOUT)


def sharing(new: Topology, old: Topology) -> Topology:
    """The new topology, with the old one's object for each part that is equal."""
    parts = {name: _shared(getattr(new, name), getattr(old, name)) for name in Topology.model_fields}
    if all(parts[name] is getattr(old, name) for name in parts):
        return old
    if all(parts[name] is getattr(new, name) for name in parts):
        return new
    return new.model_copy(update=parts)


def _shared(new: Any, old: Any) -> Any:
    if new is old:
        return old
    if isinstance(new, dict) and isinstance(old, dict):
        found: Any = {name: _equal(value, old.get(name)) for name, value in new.items()}
        pairs = zip(found.items(), old.items(), strict=False)
        same = len(found) == len(old) and all(a == b and x is y for (a, x), (b, y) in pairs)
    elif isinstance(new, tuple) and isinstance(old, tuple):
        known = {one: one for one in old}
        found = tuple(known.get(one, one) for one in new)
        same = len(found) == len(old) and all(x is y for x, y in zip(found, old, strict=True))
    else:
        return _equal(new, old)
    return old if same else found


def _equal(new: Any, old: Any) -> Any:
    return old if alike(new, old) else new


def alike(new: Any, old: Any) -> bool:
    """Whether two entities, or sections of them, are equal and have their names in the same order.

    Equality of dictionaries leaves the order out, and a namespace's default route is by the first interface
    that has a gateway.
    """
    if new is old or new != old:
        return new is old
    if isinstance(new, dict):
        return list(new) == list(old) and all(alike(one, old[name]) for name, one in new.items())
    return tuple(getattr(new, "interfaces", ())) == tuple(getattr(old, "interfaces", ()))
