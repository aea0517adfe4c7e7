"""Define a kind of harm, and the change in which it is looked for."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.object_reuse import shares_layout


@dataclass(frozen=True)
class PlannedChange:
    """A valid change that is not stored yet, as one host sees it."""

    before: Stored | None
    """The stored topology with its joined and migrated VMs, or None if the topology is new."""
    declared: Stored
    """The topology as it would be stored."""
    predict: Callable[[], Stored]
    loop: LoopHandle

    @cached_property
    def after(self) -> Stored:
        """Return the topology with its joined VMs and their future addresses. This can be slow."""
        return self.predict()

    @property
    def keeps_layout(self) -> bool:
        """Check whether at most ACLs and groups change."""
        return self.before is not None and shares_layout(self.declared.topology, self.before.declared)

    def read_domains(self) -> ObservedDomains:
        return ObservedDomains() if self.loop.domains is None else self.loop.domains.read()


class Risk(NamedTuple):
    """An object that a change may harm, although only `host` can tell."""

    host: str
    entity: str
    name: str = ""
    """One of the names in the warning's `concern`, if the entity alone would be too wide."""
    assumed: WarningView | None = None
    """The warning that counts if the host cannot tell."""


@dataclass(frozen=True)
class Harm:
    """One way in which a change can harm something that it does not name.

    Every write runs `list_risks`, or else `find`, so these must be quick for an ordinary change.
    """

    code: str
    find: Callable[[PlannedChange], Iterable[WarningView]]
    """Yield warnings with `code`. Their `entity` and the names of their `concern` are what is accepted."""
    list_risks: Callable[[PlannedChange], Iterable[Risk]] | None = None
    """Leave this out if `find` reads only the topologies. Otherwise `find` runs on the hosts of the risks,
    and only its warnings about them need consent."""
