"""Define the contract of a host setting, such as the MTU of a TAP device or the WireGuard device.

Settings are applied outside the reconcile pass, because they may block. See docs/design/reconcile.md.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from vswitchctl.model.concerns import Concern
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import DesiredState, ObservedNetlink, Owner
from vswitchctl.reconcile.passes import Pass, PassChanges


@dataclass(frozen=True)
class SettingInputs:
    """The topologies of this host, and the state in which a reconcile pass has left the host."""

    host: str
    intent: Intent
    desired: DesiredState
    netlink: ObservedNetlink
    domains: ObservedDomains = field(default_factory=ObservedDomains)

    def datapaths(self) -> Iterator[tuple[str, Owner]]:
        """Yield each datapath type that a topology uses on this host, with one of the topology's bridges."""
        seen = set[tuple[str, str]]()
        for bridge in self.desired.ovs.bridges.values():
            use = bridge.datapath_type, bridge.owner.topology
            if not bridge.far and bridge.owner.topology in self.intent and use not in seen:
                seen.add(use)
                yield bridge.datapath_type, bridge.owner


ProblemStatus = Literal["waiting", "failed", "pending", "in-sync"]
"""How a problem affects the sync status.

A topology is not in sync while an item is `waiting` or has `failed`. The other two values are only shown as
the status of the item's owner, so use `warning` unless a health check reports the problem.
"""


class SettingWarning(NamedTuple):
    """The fields of the `Fault` with which `status` and `doctor` warn of a problem."""

    check: str
    reason: str
    remedy: str
    concern: Concern


class Problem(NamedTuple):
    status: ProblemStatus
    reason: str
    warning: SettingWarning | None = None


def warning(check: str, reason: str, remedy: str, concern: Concern) -> Problem:
    """Return a problem that leaves the topology in sync, and that `status` and `doctor` show as a warning."""
    return Problem("in-sync", f"{reason}; {remedy}", SettingWarning(check, reason, remedy, concern))


@dataclass(frozen=True, slots=True)
class Wanted[Value]:
    """The value that one item of a setting should have. The topology of `owner` waits for it."""

    value: Value
    owner: Owner | None
    obstacle: Problem | None = None
    """A problem that is known without an attempt. It is reported even while the setting is blocked.

    It needs a health check, because only the problem monitor logs it, and only if it lasts.
    """


class Attempt(NamedTuple):
    """The items of a setting that the runner has last tried to apply, and the problems that remain."""

    wanted: Mapping[Any, Wanted[Any]]
    problems: Mapping[Any, Problem]

    def covers(self, key: object, wanted: Wanted[Any]) -> bool:
        return self.wanted.get(key) == wanted


NO_ATTEMPT = Attempt({}, {})


class HostSetting[Key, Value](ABC):
    """A setting of the host, which consists of items that each have a key and a value.

    `desired` and `may_have_drifted` may run in any thread. The other methods never run at the same time. They
    may raise Unreachable, which leaves the status as it is. Any other error is a problem of all items.
    """

    name: str
    """A noun phrase for messages, such as 'the MTUs of VM devices'."""

    check_interval: float = math.inf
    """The seconds after which the items are read again, for a setting that can change without an event."""

    failure_status: ProblemStatus = "failed"
    """The status of the items after an exception."""

    awaits_removal: bool = False
    """True if a topology counts as destroyed only when its items are gone, because they affect the host."""

    needs_only_bridges: bool = False
    """True if the items can be applied while a pass is still adding the ports that they are for."""

    @abstractmethod
    def desired(self, inputs: SettingInputs) -> Mapping[Key, Wanted[Value]]:
        """Return the items that the host should have. Perform no I/O, because a reconcile pass may wait."""

    def read(self, wanted: Mapping[Key, Value], inputs: SettingInputs) -> Mapping[Key, Value] | None:
        """Return the values that the host has for the wanted keys, and for leftovers of vswitchctl.

        Return None if the driver compares while it applies. `apply` then receives all wanted items.
        """
        return None

    @abstractmethod
    def apply(self, difference: Mapping[Key, Value | None], inputs: SettingInputs) -> Mapping[Key, Problem]:
        """Give the items their values, remove those whose value is None, and return what has not worked."""

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """Check whether a reconcile pass has seen or made a change after which the items must be read."""
        return False

    def poll(self) -> float:
        """Look cheaply whether the items must be applied again, and return the seconds until the next look.

        The result 0 asks the runner to apply them at once.
        """
        return math.inf

    def peek(self) -> float:
        """Do the work of `poll` if it cannot block, which saves a thread. Return 0 to have `poll` called."""
        return 0.0

    def describe_waiting(self, value: Value) -> str:
        """Return why a topology is not in sync before an item has been applied."""
        return f"the daemon has not updated {self.name} yet"

    def leave(self, inputs: SettingInputs) -> None:  # noqa: B027 - Most settings need no preparation.
        """Prepare the setting for a time without the daemon."""
