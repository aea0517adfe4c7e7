"""Define the data that the reconcile loop exchanges with other threads.

Other threads read the loop's state from a `Snapshot`. Background threads can also send values to the loop. A
`Fact` is the key that identifies one of these values.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Generic, TypeVar, cast

from vswitchctl.model.state.resources import Owner, PortKey
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.reconcile.passes import Pass, PassStep
from vswitchctl.reconcile.watchdog import Activity

Value = TypeVar("Value")


@dataclass(frozen=True, eq=False)
class Fact(Generic[Value]):
    """A typed key for a value that a background thread sends to the reconcile loop.

    For example, the key TRANSFERRED_ZONES identifies a set of conntrack zones. Only one thread may send
    values for each key. The thread must not modify a value after sending it.
    """

    description: str
    default: Value

    def value_in(self, facts: SubmittedFacts) -> Value:
        """Return the value that a background worker submitted under this key, or the default."""
        return cast(Value, facts.get(self, self.default))


SubmittedFacts = Mapping[Fact[Any], object]

TRANSFERRED_ZONES: Final = Fact("conntrack zones with connections from another host", frozenset[int]())
IGNORED_HEARTBEATS: Final = Fact("heartbeats of hosts whose daemon is stopped", frozenset[int]())


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of a host's reconcile loop at one moment. Any thread may keep and read a snapshot."""

    last_pass: Pass = field(default_factory=Pass)
    """The result of the last completed reconcile pass. It is marked as stale if the loop is stuck."""
    step: PassStep = field(default_factory=PassStep)
    """This field shows the progress of the running reconcile pass."""
    facts: SubmittedFacts = field(default_factory=dict)
    failed_ports: frozenset[PortKey] = frozenset()
    """The tunnels and uplinks that were down in the last reconcile pass.

    New ports that are still starting up are not included.
    """
    zone_users: Mapping[int, int] = field(default_factory=dict)
    """This field maps each conntrack zone to the flow cookie of the interface that uses the zone."""
    dirty_bridges: int = 0
    """The number of bridges whose OpenFlow flows must be read from the switch again."""
    hang: Activity | None = None
    """The step in which the reconcile loop is stuck, or None if the loop is making progress."""

    def fact(self, fact: Fact[Value]) -> Value:
        """Return the last value that a background worker submitted for a key, or the key's default."""
        return fact.value_in(self.facts)

    def has_zone(self, zone: int, interface: Owner) -> bool:
        """Check whether a conntrack zone has been flushed and given to an interface."""
        return self.zone_users.get(zone) == cookie(interface)
