"""The cookie of a flow names the entity and rule it came from.

64 bits: 0x76 ('v') | 40 bits of BLAKE2b (RFC 7693) of the owner's text | 16 bits of rule. The rule of an ACL
is its place there, which stays when others are inserted before it (`model.rule_places`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from hashlib import blake2b
from typing import NamedTuple

from vswitchctl.errors import InternalError
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.nat import place_in_list
from vswitchctl.model.state.intent import Places, places_in
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Topology, entities

__all__ = [
    "LEARNED_RULE",
    "MAGIC",
    "MASK",
    "RULE_BITS",
    "AclCookie",
    "beginning",
    "cookie",
    "is_learned",
    "is_ours",
    "owners_of",
    "resolve",
    "rule_number",
    "rules_of",
    "shown_rule",
    "without_rule",
]

MAGIC = 0x76 << 56
MASK = 0xFF << 56
RULE_BITS = 16

LEARNED_RULE = 0xFFFF
"""The rule number of flows that the switch makes itself by `learn`: ours, but never desired nor stale."""


def _hashed(owner: Owner) -> int:
    digest = blake2b(owner.text.encode(), digest_size=5).digest()
    return MAGIC | int.from_bytes(digest, "big") << RULE_BITS


_base = lru_cache(maxsize=65536)(_hashed)
"""Of owners that have flows, which many entities do not."""


def cookie(owner: Owner, rule: int = 0) -> int:
    """The cookie of an owner's rule. Raises InternalError where the number exceeds 16 bits."""
    if rule >> RULE_BITS:
        raise InternalError(
            f"cannot build a flow cookie for the object '{owner.text}': rule number {rule} does not fit "
            f"into the {RULE_BITS} bits that are available"
        )
    return _base(owner) | rule


def is_ours(value: int) -> bool:
    return value & MASK == MAGIC


def rule_number(value: int) -> int:
    return value & ((1 << RULE_BITS) - 1)


def without_rule(value: int) -> int:
    """The cookie of the owner alone: the key of `DesiredState.cookies`."""
    return value >> RULE_BITS << RULE_BITS


def beginning(owner: Owner) -> bytes:
    """The first bytes of the cookies of all flows of an owner, as a `FlowValue` has them."""
    return cookie(owner).to_bytes(8, "big")[: -RULE_BITS // 8]


def is_learned(value: int) -> bool:
    return is_ours(value) and rule_number(value) == LEARNED_RULE


class AclCookie(NamedTuple):
    """A rule of an ACL, by its number there from 1, and the cookie of its flows."""

    acl: str
    number: int
    rule: Rule
    cookie: int


def rules_of(topology: Topology, places: Places) -> Iterator[AclCookie]:
    """Every rule of every ACL, in the order of the file."""
    for name, rules in topology.acls.items():
        owner = Owner(topology.name, f"acls/{name}")
        for number, (rule, place) in enumerate(
            zip(rules, places_in(topology.acls, places, name), strict=True), 1
        ):
            yield AclCookie(name, number, rule, cookie(owner, place))


def owners_of(topology: Topology, places: Places) -> dict[int, Owner]:
    """Cookie without its rule -> owner, of every entity; and cookie -> 'acls/NAME/NUMBER' of every rule."""
    owners = (Owner(topology.name, entity) for entity in entities(topology))
    rules = {
        rule.cookie: Owner(topology.name, f"acls/{rule.acl}/{rule.number}")
        for rule in rules_of(topology, places)
    }
    return {_hashed(owner): owner for owner in owners} | rules


def resolve(value: int, owners: Mapping[int, Owner]) -> tuple[Owner, int] | None:
    """(owner, number of its rule or 0), or None where the cookie is not ours or its owner is gone.

    owners: as `owners_of` gives them.
    """
    owner = owners.get(without_rule(value)) if is_ours(value) else None
    if owner is None:
        return None
    rule = owners.get(value, owner)
    return owner, rule_number(value) if rule is owner else int(rule.entity.rpartition("/")[2])


def shown_rule(owner: Owner | None, rule: int) -> int:
    """The number of a rule as views have it: of a router that in its list of the file."""
    return place_in_list(rule) if owner is not None and owner.entity.startswith("routers/") else rule
