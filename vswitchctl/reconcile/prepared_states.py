"""Keep the desired states that were compiled ahead of a migration's switch-over.

While a VM's memory is being copied, each host compiles its topologies as if the VM had already moved. At the
switch-over, the host then only has to send the flows that differ. Nothing is installed before that.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from vswitchctl.memo import same
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import DesiredState, Facts


class _Prepared(NamedTuple):
    intent: Intent
    facts: Facts
    desired: DesiredState


class PreparedStates:
    """A cache of compiler results. The caller must hold the lock of the reconcile loop.

    The compiler is pure, so a result is valid for exactly the topologies and facts that produced it.
    """

    def __init__(self) -> None:
        self._entries: list[_Prepared] = []

    def find(self, intent: Intent, facts: Facts) -> DesiredState | None:
        """Return the prepared state for these topologies and facts, or None if there is none."""
        for entry in self._entries:
            if same(tuple(entry.intent.values()), tuple(intent.values())) and entry.facts == facts:
                return entry.desired
        return None

    def prepare(
        self, intents: Sequence[Intent], facts: Facts, compile_intent: Callable[[Intent], DesiredState]
    ) -> None:
        """Compile each version of the topologies that is not prepared yet, and forget all other versions."""
        entries = []
        for intent in intents:
            desired = self.find(intent, facts) or compile_intent(intent)
            if desired.faults:  # The result of a failed compilation also depends on the existing devices.
                break
            entries.append(_Prepared(intent, facts, desired))
        self._entries = entries

    def clear(self) -> None:
        self._entries = []
