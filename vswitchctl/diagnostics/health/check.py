"""Define `Check`, through which every part of the product says what is wrong."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from vswitchctl.model.faults import Fault
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.reconcile.passes import Pass
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.infrastructure import infrastructure

PROBE_TIMEOUT: Final = scaled(1.0)
"""A health check repeats its probe packets for up to this many seconds until they get a reply."""


@dataclass(frozen=True, slots=True)
class HealthSnapshot:
    """The input of a health check: this host's topologies and the result of the last reconcile pass."""

    host: str
    intent: Intent
    last_pass: Pass
    facts: HostFacts = field(default_factory=HostFacts)
    """The configuration of the host. It is slow to read, so it is empty in the checks of parts."""

    @property
    def topologies(self) -> list[Stored]:
        """Return the topologies in the order of their names."""
        return [stored for _, stored in sorted(self.intent.items())]


class Needs(IntEnum):
    """The services that a check needs. Each value includes the previous ones."""

    HOST = 0
    DAEMON = 1
    SWITCH = 2
    """ovs-vswitchd replies, and the reconcile loop does not hang."""


@dataclass(frozen=True, slots=True)
class Check:
    """A check of one subject, such as the uplinks of this host or its certificates.

    A check with `kinds` reports on each part of those kinds. It runs in a separate thread, one call at a
    time, may raise VswitchctlError or OSError, and must avoid I/O if there is nothing to check.

    A check without `kinds` reports on the host's configuration, and is skipped if it raises RetryableError.
    """

    run: Callable[[HealthSnapshot], Iterable[Fault]]
    kinds: tuple[PartKind, ...] = ()
    needs: Needs = Needs.DAEMON
    is_continuous: bool = True
    """If false, the check runs only on request. It may then only warn, as the log would miss an error."""
    is_cached: bool = True
    order: int = 1000
    """`order` is the position of this check in the reports. Lower values come first."""
    subject: Callable[[HealthSnapshot], object] = lambda _: None
    """Returns all of the configuration on which the result depends, or None if any change may affect it.

    `apply` does not repeat a slow check if its change has left the subject as it was.
    """


def check_facts(
    judge: Callable[[HostFacts], Iterable[Fault]], order: int, is_continuous: bool = True
) -> Check:
    """Return a check that is a pure function of the host's facts, and so needs no daemon."""
    return Check(
        lambda snapshot: judge(snapshot.facts), needs=Needs.HOST, is_continuous=is_continuous, order=order
    )


def check_on_request(run: Callable[[HealthSnapshot], Iterable[Fault]], order: int = 1000) -> Check:
    """Return a slow check that queries the running host, and can only warn."""
    return Check(run, needs=Needs.SWITCH, is_continuous=False, order=order)


def infrastructure_subject(snapshot: HealthSnapshot) -> object:
    """Return the subject of a check that depends on no VM, namespace or ACL."""
    subject = []
    for stored in snapshot.topologies:
        if not is_applied(stored.topology.name, snapshot.intent, snapshot.last_pass):
            return None
        if snapshot.last_pass.outcomes[stored.topology.name].failures:
            return None
        subject.append((infrastructure(stored.topology), stored.home, stored.failed))
    return subject


def is_applied(topology: str, intent: Intent, last_pass: Pass) -> bool:
    """Check whether the last reconcile pass processed the current version of the topology."""
    stored = intent.get(topology)
    outcome = last_pass.outcomes.get(topology)
    return stored is not None and outcome is not None and outcome.generation == stored.generation
