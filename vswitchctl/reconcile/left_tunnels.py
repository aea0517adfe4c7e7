"""Tell the reconcile loop which working tunnels a host in maintenance reports as failed."""

from typing import Final

from vswitchctl.model.state.intent import Intent
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Fact, SubmittedFacts

LEFT_TUNNELS: Final = Fact[frozenset[tuple[str, str, str]] | None](
    "the tunnels that this host has left to hand over its relays", None
)


def read_left_tunnels(
    facts: SubmittedFacts, host: str, intent: Intent, done: Pass
) -> frozenset[tuple[str, str, str]]:
    """Return the tunnels that the host has left, each as its topology and its two bridges.

    Until the handover has published them, the stored reports count, so that a restart moves no traffic.
    """
    published = LEFT_TUNNELS.value_in(facts)
    if published is not None:
        return published
    left = set()
    for port, (topology, a, b) in done.desired.tunnels.items():
        stored = intent.get(topology)
        is_working = done.ovs is not None and port not in done.ovs.down
        if stored is not None and host in stored.maintenance and (a, b) in stored.failed and is_working:
            left.add((topology, a, b))
    return frozenset(left)
