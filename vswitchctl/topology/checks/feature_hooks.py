"""The interface through which a feature validates topologies. See `vswitchctl/feature.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import ClassVar

from vswitchctl.feature import Hooks
from vswitchctl.model.topology import Topology
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.document import Finding

Check = Callable[[Subject], Iterator[Issue]]
"""A pure function that yields errors and warnings. The topology may be invalid in other ways, too."""

FindNotes = Callable[[Topology, Mapping[str, str]], Iterator[Finding]]
"""A pure function that receives a valid topology and the source lines of its entities, and yields notes."""


@dataclass(frozen=True, kw_only=True)
class CheckHooks(Hooks):
    """The checks of one feature.

    A check that is listed here applies to whole files and to changes of a single ACL, group or node. The
    results are sorted by line, so a check must not depend on the order of the checks.
    """

    module: ClassVar[str] = "checks"

    layout: tuple[Check, ...] = ()
    """Checks that read no ACL and no group. They are skipped if only ACLs and groups change."""

    policy: tuple[Check, ...] = ()
    """Checks that read ACLs or groups.

    Iterate over `Subject.acls` and `Subject.groups`, so that a small change is checked quickly.
    """

    tightened: tuple[Check, ...] = ()
    """Layout checks for values that an earlier release accepted.

    If a stored topology already has such a value, the daemon only warns. Rollbacks therefore keep working.
    """

    notes: tuple[FindNotes, ...] = ()
    """Searches for declarations that have no effect. Only `vswitchctl validate` and its routes run them."""
