"""Report a host that uses its saved topologies, or that cannot save them."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot
from vswitchctl.hosts.recovery.saved_intent import SAVED_STATE, describe_restored
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle


def _observe_saved_intent(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    host = snapshot.host
    state = loop.snapshot().fact(SAVED_STATE)
    fault = partial(Fault, kind="host", name="", severity=Health.DEGRADED, cause=f"saved-intent:{host}")
    if state.restored_from is not None:
        yield fault(
            reason=describe_restored(host, state.restored_from),
            remedy="Start a majority of the database members, or repair the connection to them. The host "
            "then catches up automatically.",
        )
    elif state.error:
        yield fault(
            reason=f"host {host} cannot boot without the intent database: {state.error}",
            remedy=f"Check the disk of host {host}.",
        )


def create_saved_intent_check(loop: LoopHandle) -> Check:
    return Check(partial(_observe_saved_intent, loop), ("host",))
