"""A retry that is no longer needed does not keep the reconcile loop awake."""

import time

from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.backoff import MAX_RETRY_INTERVAL, BackOff


def test_an_entity_that_stops_failing_without_a_retry_is_no_longer_due() -> None:
    backoff = BackOff()
    backoff.failed(Owner("red", "nodes/br0"), time.monotonic() - MAX_RETRY_INTERVAL)
    backoff.note(failures=set(), tried=set(), overtaken=set())
    assert backoff.next_due() is None
