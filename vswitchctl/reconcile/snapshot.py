"""The read-only snapshot of a host, and the facts that background workers submit to the reconcile loop."""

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
    """The key of a value that a background worker observes and that the reconcile loop needs.

    Only one worker may submit each fact. The worker must not modify a value after submitting it.
    """

    description: str
    default: Value

    def value_in(self, facts: SubmittedFacts) -> Value:
        """Return the submitted value of this fact, or its default."""
        return cast(Value, facts.get(self, self.default))


SubmittedFacts = Mapping[Fact[Any], object]

TRANSFERRED_ZONES: Final = Fact("conntrack zones with connections from another host", frozenset[int]())
IGNORED_HEARTBEATS: Final = Fact("heartbeats of hosts whose daemon is stopped", frozenset[int]())


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of a host's reconcile loop at one moment. Any thread may keep and read a snapshot."""

    last_pass: Pass = field(default_factory=Pass)
    """This field holds the last finished pass, which is marked as stale while the loop hangs."""
    step: PassStep = field(default_factory=PassStep)
    """This field shows the progress of the running reconcile pass."""
    facts: SubmittedFacts = field(default_factory=dict)
    failed_ports: frozenset[PortKey] = frozenset()
    """These tunnels and uplinks were down in the last pass, excluding new ports that are starting up."""
    zone_users: Mapping[int, int] = field(default_factory=dict)
    """This field maps each conntrack zone to the flow cookie of the interface that uses the zone."""
    dirty_bridges: int = 0
    """This field counts the bridges whose flows must be read again."""
    hang: Activity | None = None
    """This field holds the step in which the loop hangs, or None if the loop makes progress."""

    def fact(self, fact: Fact[Value]) -> Value:
        """Return the last submitted value of a fact, or its default."""
        return fact.value_in(self.facts)

    def has_zone(self, zone: int, interface: Owner) -> bool:
        """Check whether a conntrack zone has been flushed and given to an interface."""
        return self.zone_users.get(zone) == cookie(interface)
