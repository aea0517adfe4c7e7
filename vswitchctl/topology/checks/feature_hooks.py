"""Define the hooks through which a feature, such as NAT, adds checks to topology validation.

`vswitchctl/feature.py` describes features in general.
"""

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

The function receives the topology and the 'file:line' of each declaration. The function must have no side
effects.
"""


@dataclass(frozen=True, kw_only=True)
class CheckHooks(Hooks):
    """The validation checks that one feature, such as NAT, runs on a topology.

    The checks apply both to whole files and to changes of a single ACL, group or node. Each check must work
    regardless of the order in which the checks run. The results are sorted by line number.
    """

    module: ClassVar[str] = "checks"

    layout: tuple[Check, ...] = ()
    """Checks that do not read ACLs or ACL groups. They are skipped if only ACLs or groups change."""

    policy: tuple[Check, ...] = ()
    """Validation checks that read ACLs or ACL groups.

    These checks should iterate over `Subject.acls` and `Subject.groups`. After a small change, those
    properties contain only the affected entries, which keeps validation fast.
    """

    tightened: tuple[Check, ...] = ()
    """Validation checks that are stricter than in an earlier release.

    An invalid value that is already in a stored topology causes only a warning, so that rollbacks keep
    working. These checks must not read ACLs or groups.
    """

    notes: tuple[FindNotes, ...] = ()
    """Functions that find declarations which have no effect, such as an unused ACL.

    Only `vswitchctl validate` and the corresponding API routes call these functions.
    """
