"""Stable sequence numbers of ACL rules, of which priorities and cookies of flows are made."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from vswitchctl.model.document.acl import Rule

Acls = Mapping[str, Sequence[Rule]]

Places = Mapping[str, Sequence[int]]
"""ACL -> the place of each of its rules, ascending. An ACL that is not in it has places without gaps."""

NO_PLACES: Places = {}


def places_in(acls: Acls, places: Places, acl: str) -> Sequence[int]:
    """The places of an ACL's rules."""
    return places.get(acl) or range(1, len(acls[acl]) + 1)
