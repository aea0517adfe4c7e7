"""Cache the network configuration that this host will need when a VM's live migration completes.

While the VM's memory is being copied, each host compiles its topologies as if the VM had already moved. The
host does not install the result yet. When the VM moves, the host only has to send the changed flows to the
switch.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import DesiredState, Facts
from vswitchctl.runtime.memo import same


class _Prepared(NamedTuple):
    intent: Intent
    facts: Facts
    desired: DesiredState


class SwitchOver(NamedTuple):
    """The desired states before and after a migration, which were compiled from the same facts."""

    before: DesiredState
    after: DesiredState


class PreparedStates:
    """A cache of compiler results. The caller must hold the lock of the reconcile loop.

    A result depends only on the topologies (`intent`) and on the observed state of the host (`facts`). The
    result stays valid while both are unchanged. The latest result is kept too, because a pass asks for the
    desired state several times.
    """

    def __init__(self) -> None:
        self._entries: list[_Prepared] = []
        """The state before the running migrations, followed by the state after each of them."""
        self._latest: list[_Prepared] = []

    def find(self, intent: Intent, facts: Facts) -> DesiredState | None:
        """Return the cached configuration for these topologies and this host state, or None."""
        for entry in (*self._latest, *self._entries):
            if _is_same(entry.intent, intent) and entry.facts == facts:
                return entry.desired
        return None

    def find_switch_over(self, intent: Intent) -> SwitchOver | None:
        """Return the prepared migration that leads to these topologies, or None."""
        for entry in self._entries[1:]:
            if _is_same(entry.intent, intent):
                return SwitchOver(self._entries[0].desired, entry.desired)
        return None

    def remember(self, intent: Intent, facts: Facts, desired: DesiredState) -> None:
        self._latest = [] if desired.faults else [_Prepared(intent, facts, desired)]

    def prepare(
        self, intents: Sequence[Intent], facts: Facts, compile_intent: Callable[[Intent], DesiredState]
    ) -> None:
        """Compile and cache the current topologies, which come first, and each expected version of them."""
        entries = []
        for intent in intents:
            desired = self.find(intent, facts) or compile_intent(intent)
            if desired.faults:  # The result of a failed compilation also depends on the existing devices.
                break
            entries.append(_Prepared(intent, facts, desired))
        self._entries = entries

    def forget_unless_current(self, intent: Intent) -> None:
        """Forget the prepared states, unless they start from these topologies.

        A prediction ends with the handover, which may be newer than the topologies of a running pass. The
        next pass then still needs its state.
        """
        if self._entries and not _is_same(self._entries[0].intent, intent):
            self._entries = []


def _is_same(intent: Intent, other: Intent) -> bool:
    return same(tuple(intent.values()), tuple(other.values()))
