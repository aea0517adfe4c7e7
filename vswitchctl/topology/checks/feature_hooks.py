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
"""The type of a check: a function without side effects that yields errors and warnings.

A check must not assume that the topology has passed the other checks.
"""

FindNotes = Callable[[Topology, Mapping[str, str]], Iterator[Finding]]
"""The type of a function that yields informational notes about a valid topology.

The function receives the topology and the source lines of its entities, and must have no side effects.
"""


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
    """Checks that reject values which an earlier release accepted.

    These checks must not read ACLs or groups. If a stored topology already has such a value, the daemon only
    warns, so that rollbacks keep working.
    """

    notes: tuple[FindNotes, ...] = ()
    """Functions that find declarations which have no effect, such as an unused ACL.

    Only `vswitchctl validate` and the corresponding API routes call these functions.
    """
